//! Builds and installs what the tests of a tier need in addition to the workspace, below `target/tmp`. `tests/run` calls it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command")]

use std::process::ExitCode;

use clap::Parser;
use lictor_tests::{containers, debian, former, former_tests, python};

/// Builds and installs what the tests of a tier need
#[derive(Parser)]
enum Tier {
    /// The previous release
    Cluster,
    /// The previous release, Python packages, and the program for containers
    Programs,
    /// The previous release, and a Debian system
    Release,
    /// The previous release with its tests, and what those need. It prints their directory
    Former,
}

fn prepare(tier: &Tier) -> Result<(), String> {
    // Otherwise the tests that need it report a skip.
    if former::check_available().is_ok() {
        former::build()?;
    }
    match tier {
        Tier::Cluster => Ok(()),
        Tier::Programs => python::install().and_then(|()| containers::build_program()),
        Tier::Release => debian::install(),
        Tier::Former => former_tests::prepare().map(|directory| println!("{}", directory.display())),
    }
}

fn main() -> ExitCode {
    match prepare(&Tier::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot prepare the tests: {error}");
            ExitCode::FAILURE
        }
    }
}
