//! The cost of snapshots, restarts and a new server with a million keys: `large --keys 1000000`.
//!
//! Prints a table. Exits with 1 if data is lost, or if a write waits longer than the limit while a snapshot is built,
//! sent or installed. The figures are meaningful only in a release build on an otherwise idle machine.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command")]

use std::{process::ExitCode, time::Duration};

use clap::Parser;
use lictor_tests::large::steps::{self, Plan};

/// Fills three servers with keys and measures snapshots, restarts and a new server
#[derive(Parser)]
struct Arguments {
    /// Number of keys, of 100 bytes each
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    /// Number of Raft snapshots to wait for
    #[arg(long, default_value_t = 3)]
    builds: usize,
    /// Maximum duration of a write while a snapshot is created, sent or installed, in milliseconds
    #[arg(long, default_value_t = 200)]
    limit_ms: u64,
}

fn main() -> ExitCode {
    let Arguments { keys, builds, limit_ms } = Arguments::parse();
    lictor_tests::binary::build();
    match steps::run(Plan { keys, snapshots: None, builds }, &|line| println!("{line}")) {
        Ok(longest) if longest <= Duration::from_millis(limit_ms) => {
            println!("the longest pause with a snapshot: {longest:.1?}");
            ExitCode::SUCCESS
        }
        Ok(longest) => {
            eprintln!("a write waited {longest:.1?} because of a snapshot; the limit is {limit_ms} ms");
            ExitCode::FAILURE
        }
        Err(wrong) => {
            eprintln!("{wrong}");
            ExitCode::FAILURE
        }
    }
}
