//! Each kept schedule is a test. The tier `release` has those that take several minutes, and also tries new seeds.

use std::{fs, path::Path, process::ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};
use lictor_tests::{binary, child, command::attempt, former, installed, namespaces, skips::skip, source};

fn main() -> ExitCode {
    let mut tests = vec![Trial::test("new_seeds__release", || campaign(&["run", "--runs", "4"], |_| true))];
    for file in source::files(&source::root().join("tests/campaign/schedules"), "schedule") {
        let is_long = file.parent().is_some_and(|folder| folder.ends_with("long"));
        let tier = if is_long { "release" } else { "cluster" };
        let name = format!("{}__{tier}", file.file_name().unwrap_or_default().display());
        tests.push(Trial::test(name, move || replay(&file)));
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

fn replay(file: &Path) -> Result<(), Failed> {
    let schedule = fs::read_to_string(file)?;
    campaign(&["replay", &file.to_string_lossy()], |feature| schedule.contains(feature))
}

/// Runs the campaign. `may_use` tells whether its schedules may have a feature.
fn campaign(arguments: &[&str], may_use: impl Fn(&str) -> bool) -> Result<(), Failed> {
    if let Err(reason) = namespaces::possible() {
        skip("namespaces", &reason);
        return Ok(());
    }
    if (may_use("fake-clocks") || may_use("init-files")) && installed::find("faketime", "faketime").is_none() {
        return Ok(());
    }

    let program = binary::path("lictor");
    let previous = if may_use("previous-release") { former::find() } else { Some(program.clone()) };
    let Some(previous) = previous else { return Ok(()) };
    let mut command = child::command(env!("CARGO_BIN_EXE_campaign"));
    command.args(arguments).args(["--shrink", "0", "--jobs", "2"]);
    let text = attempt(command.arg("--program").arg(program).arg("--previous").arg(previous))?;

    // The line of a run ends with the number of records that its last workload has judged.
    let runs: Vec<&str> = text.lines().filter(|line| line.starts_with("passed")).collect();
    let has_judged = |line: &&str| line.ends_with(|last: char| last.is_ascii_digit());
    assert!(!runs.is_empty() && runs.iter().all(has_judged), "a run has judged nothing: {text}");
    Ok(())
}
