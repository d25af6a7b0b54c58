//! The `lictor` program of the previous release, for tests of upgrades. It is built once from the Git history, into
//! `target/tmp`. `LICTOR_FORMER` names another program instead.

use std::{env, fs, path::PathBuf, process::Command, time::Duration};

use crate::{agent::Agent, binary, command::attempt, skips::skip, wait};

/// The commit of the previous release, 0.5.0. `.ci/allowed-skips` reads this line.
pub const COMMIT: &str = "a3f08a564e2420ff2ec9b7e0b229685881d1d1ba";
/// Environment variable with the path of a program to use instead.
pub(crate) const OVERRIDE: &str = "LICTOR_FORMER";

/// The program's path, or `None` after a skip named `history` if the repository does not have [`COMMIT`].
///
/// # Panics
/// The program has not been built, or the skip is not allowed.
pub fn find() -> Option<PathBuf> {
    if let Err(reason) = check_available() {
        skip("history", &reason);
        return None;
    }
    Some(binary::prepared(path()))
}

/// Gives a new cluster of the previous release that release's level. Its servers keep their `upgrade.hold`.
///
/// # Panics
/// The level does not rise.
// COMPAT(0.5.0): under a hold, its new clusters get level 4, which this release refuses. Delete this function.
pub fn finish_upgrade(server: &Agent) {
    let finish = || server.http().require("POST", "/v1/lictor/upgrade/finish", b"");
    wait::until("the level of the previous release", Duration::from_secs(60), finish);
}

pub(crate) fn directory() -> PathBuf {
    binary::target().join(format!("tmp/former-{COMMIT}"))
}

fn path() -> PathBuf {
    env::var_os(OVERRIDE).map_or_else(|| directory().join("lictor"), PathBuf::from)
}

/// Checks that the program exists or can be built.
///
/// # Errors
/// The repository does not have [`COMMIT`].
pub fn check_available() -> Result<(), String> {
    if env::var_os(OVERRIDE).is_some() || path().is_file() {
        return Ok(());
    }
    check_history().map_err(|error| format!("{error}, or set {OVERRIDE}"))
}

fn check_history() -> Result<(), String> {
    let found = attempt(git().args(["cat-file", "-e", COMMIT]));
    found.map(drop).map_err(|_| format!("Git does not find {COMMIT}: run `git fetch --unshallow`"))
}

/// Builds the program unless it exists, and returns its path. Concurrent callers wait for one build.
///
/// # Errors
/// The repository does not have [`COMMIT`], or the build fails.
pub fn build() -> Result<PathBuf, String> {
    check_available()?;
    let directory = directory();
    let _lock = binary::lock(&directory)?;
    let program = path();
    if env::var_os(OVERRIDE).is_none() && !program.is_file() {
        eprintln!("Building the previous release, once. This takes minutes.");
        attempt(cargo()?.args(["build", "--quiet", "--locked", "--workspace", "--bin=lictor"]))?;
        let finished = fs::rename(output().join("debug/lictor"), &program);
        finished.map_err(|error| format!("{}: {error}", directory.display()))?;
    }
    Ok(program)
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    git
}

/// The release's target directory.
pub(crate) fn output() -> PathBuf {
    directory().join("output")
}

/// The release's files, which it extracts once.
fn source() -> Result<PathBuf, String> {
    let source = directory().join("source");
    if !source.is_dir() {
        check_history()?;
        let unfinished = source.with_extension("unfinished");
        let archive = source.with_extension("tar");
        fs::create_dir_all(&unfinished).map_err(|error| format!("{}: {error}", unfinished.display()))?;
        attempt(git().args(["archive", COMMIT, "--output"]).arg(&archive))?;
        attempt(Command::new("tar").current_dir(&unfinished).arg("-xf").arg(&archive))?;
        let finished = fs::remove_file(archive).and_then(|()| fs::rename(unfinished, &source));
        finished.map_err(|error| format!("{}: {error}", source.display()))?;
    }
    Ok(source)
}

/// Cargo for the release's source. With `--workspace`, it shares the dependencies that have not changed since with the current build.
pub(crate) fn cargo() -> Result<Command, String> {
    let mut cargo = binary::cargo();
    cargo.current_dir(source()?).env("CARGO_TARGET_DIR", output());
    cargo.env("CARGO_BUILD_BUILD_DIR", binary::target()).env("CARGO_INCREMENTAL", "0");
    // A wrapper changes the file names of a workspace's own crates. Without one, they would replace the current ones.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "env");
    Ok(cargo)
}
