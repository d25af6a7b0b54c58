//! The binaries under test, built once per test process with the test's own profile,
//! so that `cargo test --workspace` is the only command needed on a clean clone.
//!
//! `cargo test --workspace` has compiled all libraries with the features that tests need.
//! In the same profile, the build here includes this package, which requests the same features,
//! so it only links. Optimized binaries have the features of a release, for benchmarks. Set
//! `LICTOR_TESTS_BUILT`, as `.ci/run` does, if the binaries are up to date.

use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

/// The binaries, each in the package of the same name.
const BINARIES: [&str; 4] = ["lictor", "lictor-sidecar", "hello", "hello-client"];
/// Variables that `cargo test` sets and that must not reach the build:
/// build scripts that watch them (ring's does) would run again each time.
const VARIABLES_OF_THE_TEST: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "CARGO_CRATE_"];

/// Environment variable that says that the binaries are built from the current source.
const BUILT: &str = "LICTOR_TESTS_BUILT";

/// The directory of this profile's binaries: `target/debug` or `target/release`.
#[must_use]
pub fn directory() -> PathBuf {
    let test = env::current_exe().unwrap_or_else(|error| panic!("the path of the test program: {error}"));
    // A test runs from target/PROFILE/deps, a binary of this package from target/PROFILE.
    let directory = test.parent().unwrap_or(Path::new("."));
    if directory.ends_with("deps") { directory.parent().unwrap_or(directory).into() } else { directory.into() }
}

/// The target directory.
pub(crate) fn target() -> PathBuf {
    directory().parent().map(Path::to_owned).unwrap_or_default()
}

/// Waits until no other thread or process prepares `directory`. The lock ends when the file is dropped.
pub(crate) fn lock(directory: &Path) -> Result<File, String> {
    let path = directory.with_extension("lock");
    let file = fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| File::create(&path));
    file.and_then(|file| file.lock().map(|()| file)).map_err(|error| format!("{}: {error}", path.display()))
}

/// The path of `name` (`lictor`, `lictor-sidecar`, `hello`, `hello-client`), built first if necessary.
///
/// # Panics
/// The build fails. The message contains the compiler's output.
#[must_use]
pub fn path(name: &str) -> PathBuf {
    static BUILD: OnceLock<Result<(), String>> = OnceLock::new();
    built(&BUILD, &directory(), &BINARIES, name)
}

/// The path of the slim sidecar as it is distributed: in a profile of its own, for its size.
///
/// # Panics
/// The build fails. The message contains the compiler's output.
#[must_use]
pub fn slim() -> PathBuf {
    static BUILD: OnceLock<Result<(), String>> = OnceLock::new();
    let sidecar = "lictor-sidecar";
    built(&BUILD, &directory().with_file_name("slim"), &[sidecar], sidecar)
}

/// Builds the binaries in `directory`, once, and returns the path of the one with this name.
fn built(once: &OnceLock<Result<(), String>>, directory: &Path, binaries: &[&str], name: &str) -> PathBuf {
    let built = || if env::var_os(BUILT).is_some() { Ok(()) } else { build(directory, binaries) };
    if let Err(messages) = once.get_or_init(built) {
        panic!("cargo build: {messages}");
    }
    let path = directory.join(name);
    assert!(path.is_file(), "{}: no build made it", path.display());
    path
}

/// The `cargo` command, without the variables that would make it rebuild dependencies.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (variable, _) in env::vars_os() {
        if VARIABLES_OF_THE_TEST.iter().any(|prefix| variable.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(variable);
        }
    }
    cargo
}

fn build(directory: &Path, binaries: &[&str]) -> Result<(), String> {
    let mut cargo = cargo();
    cargo.current_dir(env!("CARGO_MANIFEST_DIR")).args(["build", "--quiet"]);
    for binary in binaries {
        cargo.args(["--package", binary, "--bin", binary]);
    }
    let profile = match directory.file_name().and_then(|name| name.to_str()) {
        None | Some("debug") => "dev",
        Some(profile) => profile,
    };
    if profile == "dev" {
        cargo.args(["--package", env!("CARGO_PKG_NAME")]);
    }
    cargo.args(["--profile", profile]).arg("--target-dir").arg(directory.parent().unwrap_or(directory));
    let output = cargo.output().map_err(|error| error.to_string())?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}
