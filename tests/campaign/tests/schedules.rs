//! The kept schedules and a few fixed seeds pass.

#![allow(clippy::unwrap_used, reason = "tests, also where they are not in test functions")]

use std::process::Command;

use lictor_tests::{binary, former, installed, namespaces, skips::skip};

/// The first of the fixed seeds, and their number.
const SEEDS: [&str; 4] = ["--seed", "7", "--runs", "2"];

fn campaign(arguments: &[&str]) {
    if let Err(reason) = namespaces::possible() {
        return skip("namespaces", &reason);
    }
    // Without the history, which is reported as a skip, an upgrade is only a restart.
    let previous = former::find().unwrap_or_else(|| binary::path("lictor"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_campaign"));
    command.args(arguments).args(["--shrink", "0", "--jobs", "2", "--previous"]).arg(previous);
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    // The line of a run ends with the number of records that its last workload has judged.
    let has_judged = |line: &str| line.ends_with(|last: char| last.is_ascii_digit());
    assert!(text.lines().filter(|line| line.starts_with("passed")).all(has_judged), "a run has judged nothing: {text}");
}

/// One test, so that the runs do not compete for processors.
#[test]
fn kept_schedules_and_fixed_seeds_pass() {
    campaign(&["replay", concat!(env!("CARGO_MANIFEST_DIR"), "/schedules")]);
    if installed::runs_long_scenario("the campaign's fixed seeds") && installed::find("faketime", "faketime").is_some()
    {
        campaign(&[&["run"], &SEEDS[..]].concat());
    }
}
