//! Load generators: well-known programs, and clients for loads that those do not support.
//!
//! - [`dnsperf`] and [`wrk`] are the programs; [`unbound`], [`zookeeper`] and [`etcd`] are servers to compare
//!   with, the last two as a [`store`];
//! - [`callers`] holds thousands of blocking HTTP queries on one thread; [`streams`] are the watch streams of hosts,
//!   and [`reports`] their usage reports.

pub mod callers;
pub mod dnsperf;
pub mod etcd;
pub mod reports;
pub mod store;
pub mod streams;
pub mod unbound;
pub mod wrk;
pub mod zookeeper;

use std::{process::Command, time::Duration};

use lictor_tests::{process::Process, wait};
use rustix::process::{Resource, getrlimit};

use crate::supervise;

/// Longest time until a program other than Lictor responds.
const START_LIMIT: Duration = Duration::from_secs(10);

/// Waits until a started program responds.
pub fn wait_for(what: &str, process: &mut Process, answers: impl Fn() -> bool) {
    wait::until(&format!("{what} answers"), START_LIMIT, || {
        if let Some(status) = process.exit_status() {
            panic!("{what} ended: {status}: {}", process.log());
        }
        wait::ensure(answers(), || process.log())
    });
}

/// The command of a program that [`supervise::can_run`] has found.
fn command(program: &str) -> Command {
    Command::new(supervise::program(program).unwrap_or_else(|| program.into()))
}

/// Runs a command to completion and returns its output.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{command:?}: {}: {text}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

/// `wanted`, or as many connections as this machine allows if an agent needs `descriptors_each` for one: it gives each port
/// a share of its descriptors, and each client a share of that (`lictor_net::limits`).
pub fn possible_connections(wanted: usize, descriptors_each: u64) -> usize {
    const RESERVE: u64 = 200;

    let descriptors = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let possible = descriptors.saturating_sub(RESERVE) / descriptors_each;
    usize::try_from(possible).unwrap_or(wanted).clamp(1, wanted)
}
