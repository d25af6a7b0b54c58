//! The `lictor` program of the previous release, for tests of upgrades. It is built once from the Git history, into
//! `target/tmp`. `LICTOR_FORMER` names another program instead.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{binary, command::attempt, skips::skip, source};

/// The commit of the previous release, 0.3.0. `.ci/allowed-skips` reads this line.
pub const COMMIT: &str = "3a99e564fdbddafac1dabeebe6cbfd09316ca2de";
/// Environment variable with the path of a program to use instead.
const OVERRIDE: &str = "LICTOR_FORMER";
/// A file of Cargo's configuration, which overrides the release's manifest.
const PROFILES: &str = "profiles.toml";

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

fn directory() -> PathBuf {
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
    let found = attempt(git().args(["cat-file", "-e", COMMIT]));
    found.map(drop).map_err(|_| format!("Git does not find {COMMIT} (run `git fetch --unshallow`, or set {OVERRIDE})"))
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
        // Left over from an interrupted build.
        let _ = fs::remove_dir_all(&directory);
        let source = directory.join("source");
        let output = directory.join("output");
        extract(&source)?;
        adopt_profiles(&source).map_err(|error| format!("{}: {error}", source.display()))?;
        compile(&source, &output)?;
        let finished = fs::remove_dir_all(&source).and_then(|()| fs::rename(output.join("debug/lictor"), &program));
        finished.map_err(|error| format!("{}: {error}", directory.display()))?;
    }
    Ok(program)
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    git
}

fn extract(source: &Path) -> Result<(), String> {
    fs::create_dir_all(source).map_err(|error| format!("{}: {error}", source.display()))?;
    let archive = source.join("source.tar");
    attempt(git().args(["archive", COMMIT, "--output"]).arg(&archive))?;
    attempt(Command::new("tar").current_dir(source).arg("-xf").arg(&archive)).map(drop)
}

/// Gives the release the current profiles, which end the manifest. With its own, it would compile the dependencies again.
fn adopt_profiles(release: &Path) -> io::Result<()> {
    let manifest = fs::read_to_string(source::root().join("Cargo.toml"))?;
    let start = manifest.find("\n[profile.").unwrap_or(manifest.len());
    fs::write(release.join(PROFILES), &manifest[start..])
}

/// Compiles only the release's own crates: it shares the intermediate files of the current build.
fn compile(source: &Path, output: &Path) -> Result<(), String> {
    let mut cargo = binary::cargo();
    cargo.current_dir(source).args(["build", "--quiet", "--locked", "--bin=lictor", "--target-dir"]).arg(output);
    cargo.args(["--config", PROFILES]);
    // The whole workspace selects the features that the current build has given the dependencies.
    cargo.arg("--workspace").env("CARGO_BUILD_BUILD_DIR", binary::target()).env("CARGO_INCREMENTAL", "0");
    // A wrapper changes the file names of a workspace's own crates. Without one, they would replace the current ones.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "env");
    attempt(&mut cargo).map(drop)
}
