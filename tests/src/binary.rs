//! The binaries under test. Tests only find them: `tests/run` has built them. Commands such as the benchmarks and the
//! campaign call [`build`] first.

use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use serde::Deserialize;

use crate::{command::succeeded, source};

/// The binaries, each in the package of the same name.
const BINARIES: [&str; 4] = ["lictor", "lictor-sidecar", "hello", "hello-client"];
/// Variables that `cargo run` sets and that must not reach the build:
/// build scripts that watch them (that of aws-lc-sys does) would run again each time.
const VARIABLES_OF_CARGO: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "CARGO_CRATE_"];

/// Environment variable with Cargo's target directory. `tests/run` sets it, so that Cargo is asked once for all tests.
pub(crate) const TARGET: &str = "LICTOR_TARGET_DIR";

/// The directory of the binaries under test, such as `target/debug`.
///
/// A command such as the campaign lies beside the binaries of its profile. Tests use those of the profile `dev`.
pub fn directory() -> PathBuf {
    let own = env::current_exe().unwrap_or_else(|error| panic!("the path of this program: {error}"));
    match own.parent() {
        Some(profile) if profile.parent() == Some(target()) => profile.into(),
        _ => target().join("debug"),
    }
}

/// Cargo's target directory.
pub fn target() -> &'static Path {
    static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
        let directory = env::var_os(TARGET).map_or_else(ask_for_target, PathBuf::from);
        directory.canonicalize().unwrap_or(directory)
    });
    &DIRECTORY
}

fn ask_for_target() -> PathBuf {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }

    let metadata = succeeded(cargo().current_dir(source::root()).args(["metadata", "--no-deps", "--format-version=1"]));
    let metadata: Metadata = serde_json::from_str(&metadata).unwrap_or_else(|error| panic!("cargo metadata: {error}"));
    metadata.target_directory
}

/// Waits until no other thread or process prepares `directory`. The lock ends when the file is dropped.
pub(crate) fn lock(directory: &Path) -> Result<File, String> {
    let path = directory.with_extension("lock");
    let file = fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| File::create(&path));
    file.and_then(|file| file.lock().map(|()| file)).map_err(|error| format!("{}: {error}", path.display()))
}

/// The path of `name`: `lictor`, `lictor-sidecar`, `hello` or `hello-client`.
///
/// # Panics
/// It has not been built.
pub fn path(name: &str) -> PathBuf {
    prepared(directory().join(name))
}

/// As [`path`], in a profile for production. `tests/run release` builds these.
///
/// # Panics
/// It has not been built.
pub fn optimized(profile: &str, name: &str) -> PathBuf {
    prepared(target().join(profile).join(name))
}

/// Returns the path of something that `tests/run` makes before the tests, or panics if it is missing.
pub(crate) fn prepared(path: PathBuf) -> PathBuf {
    assert!(path.exists(), "{} is missing: run this test with `tests/run`, which prepares it", path.display());
    path
}

/// Builds the binaries in the profile of this program.
///
/// # Panics
/// The build fails.
pub fn build() {
    build_in(&directory(), &BINARIES);
}

/// Builds `lictor` as `cargo build --release -p lictor` does.
///
/// # Panics
/// The build fails.
pub fn build_release() {
    build_in(&target().join("release"), &["lictor"]);
}

/// Builds the slim sidecar as it is distributed.
///
/// # Panics
/// The build fails.
pub fn build_slim() {
    build_in(&target().join("slim"), &["lictor-sidecar"]);
}

/// The `cargo` command, without the variables that would make it rebuild dependencies.
pub fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (variable, _) in env::vars_os() {
        if VARIABLES_OF_CARGO.iter().any(|prefix| variable.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(variable);
        }
    }
    cargo
}

fn build_in(directory: &Path, binaries: &[&str]) {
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
        cargo.args(["--package", "lictor-features"]);
    }
    cargo.args(["--profile", profile]).arg("--target-dir").arg(target());
    succeeded(&mut cargo);
}
