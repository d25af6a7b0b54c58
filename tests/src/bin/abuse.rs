//! The abuse test at full size, with a million names over DNS and HTTP: `abuse --names 1000000`.
//!
//! Prints the normal client's response times and the agent's memory and descriptors. Exits with 1 if there was a
//! problem. The figures are meaningful only in a release build on an otherwise idle machine.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command")]

use std::{process::ExitCode, time::Duration};

use clap::Parser;
use lictor_tests::abuse::{Plan, run};

/// Sends hostile traffic to an agent and checks that it still serves others
#[derive(Parser)]
struct Arguments {
    /// Number of unknown names to look up with DNS, and again with HTTP
    #[arg(long, default_value_t = 1_000_000)]
    names: u32,
    /// Maximum median response time of another client, in milliseconds
    #[arg(long, default_value_t = 20)]
    median_ms: u64,
    /// Maximum growth of memory, in MiB
    #[arg(long, default_value_t = 50)]
    growth_mib: u64,
}

fn main() -> ExitCode {
    let Arguments { names, median_ms, growth_mib } = Arguments::parse();
    lictor_tests::binary::build();
    let plan = Plan { names, median: Duration::from_millis(median_ms), growth: growth_mib << 20 };
    let wrong = run(plan, &|line| println!("{line}"));
    wrong.iter().for_each(|line| eprintln!("{line}"));
    if wrong.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
