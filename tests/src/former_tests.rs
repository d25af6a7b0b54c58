//! Prepares the system tests and the manual of the previous release, which `tests/run former` runs against the current programs.
//!
//! The release's target directory gets the current `lictor` and `lictor-sidecar`. It keeps its examples, as clients that were not
//! upgraded. It also gets the tests, because those of 0.5.0 take the programs above their own folder `deps`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::{binary, command::attempt, former};

/// Returns a directory with the release's `source`, its `lictor`, and `tests.json`, the list of test programs for nextest.
///
/// # Errors
/// The repository does not have the release, or a build or an installation fails.
pub fn prepare() -> Result<PathBuf, String> {
    let own_program = former::build()?;
    let directory = former::directory();
    let programs = former::output().join("debug");
    let _lock = binary::lock(&directory)?;

    eprintln!("Building the tests of the previous release. The first time, this takes minutes.");
    let targets = ["--locked", "--workspace", "--test=system", "--test=manual"];
    attempt(former::cargo()?.args(["build", "--quiet", "--bin=hello", "--bin=hello-client"]).args(targets))?;
    let list = ["nextest", "list", "--list-type=binaries-only", "--message-format=json"];
    let list = attempt(former::cargo()?.args(list).args(targets))?;
    let arranged = arrange(&list, &programs).and_then(|list| fs::write(directory.join("tests.json"), list));
    arranged.map_err(|error| format!("{}: {error}", directory.display()))?;

    let mut prepare = Command::new(programs.join("prepare"));
    attempt(prepare.arg("programs").env(former::OVERRIDE, own_program).env(binary::TARGET, former::output()))?;
    Ok(directory)
}

/// Puts the listed tests and the current programs into `programs`. Returns the list with the new paths.
fn arrange(list: &str, programs: &Path) -> io::Result<String> {
    for name in ["lictor", "lictor-sidecar"] {
        replace(&binary::path(name), &programs.join(name))?;
    }

    let mut list: Value = serde_json::from_str(list)?;
    let tests = list["rust-binaries"].as_object_mut().ok_or_else(|| io::Error::other("nextest has listed no tests"))?;
    fs::create_dir_all(programs.join("deps"))?;
    for test in tests.values_mut() {
        let built: PathBuf = serde_json::from_value(test["binary-path"].take())?;
        let copy = programs.join("deps").join(built.file_name().unwrap_or_default());
        replace(&built, &copy)?;
        test["binary-path"] = serde_json::to_value(copy)?;
    }
    Ok(list.to_string())
}

/// Never writes into the existing file, which may be a hard link to one of Cargo's.
fn replace(from: &Path, to: &Path) -> io::Result<()> {
    let unfinished = to.with_extension("unfinished");
    fs::copy(from, &unfinished)?;
    fs::rename(unfinished, to)
}
