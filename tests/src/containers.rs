//! The machine's Docker Engine, used through the `docker` command. Tests
//! that need it skip themselves, with a message, if it is not available.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    binary,
    command::{attempt, succeeded},
    skips::skip,
    source,
};

/// Timeout for one `docker` command, in seconds: an engine whose
/// containerd has died accepts commands but never finishes them.
const COMMAND_LIMIT: &str = "60";

/// The `docker` command, killed after one minute.
pub fn docker() -> Command {
    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", COMMAND_LIMIT, "docker"]);
    command
}

fn image_archive() -> PathBuf {
    binary::target().join("tmp/container/image.tar")
}

/// Compiles `bin/in-container.rs` for [`program_image`].
///
/// # Errors
/// The program does not compile, or cannot be stored.
pub fn build_program() -> Result<(), String> {
    let directory = image_archive().with_file_name("root");
    let _lock = binary::lock(&directory)?;
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;

    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.args(["--edition=2024", "-Ctarget-feature=+crt-static", "-o"]).arg(directory.join("program"));
    attempt(rustc.arg(source::root().join("tests/src/bin/in-container.rs")))?;
    attempt(Command::new("tar").current_dir(directory).arg("-cf").arg(image_archive()).arg("program")).map(drop)
}

/// Creates the image `name` with `bin/in-container.rs` as `/program`. `changes` are instructions of a Dockerfile. If no
/// engine starts it, skips the test and returns false.
///
/// # Panics
/// The program has not been built.
pub fn program_image(name: &str, changes: &[&str]) -> bool {
    match attempt(docker().args(["version", "--format", "{{.Server.Version}}"])) {
        Ok(version) => eprintln!("Docker Engine {version}"),
        Err(error) => {
            skip("docker", &format!("no Docker Engine answers: {error}"));
            return false;
        }
    }
    let changes = changes.iter().flat_map(|change| ["--change", change]);
    let tried = attempt(docker().arg("import").args(changes).arg(binary::prepared(image_archive())).arg(name))
        .and_then(|_| attempt(docker().args(["run", "--rm", "--network=none", name, "/program", "0"])));
    if let Err(error) = &tried {
        // The image exists only if its container has failed.
        let _ = attempt(docker().args(["rmi", "-f", name]));
        skip("docker", &format!("the Docker Engine here starts no container: {error}"));
    }
    tried.is_ok()
}

/// Creates the build context of `examples/multi-dc/Dockerfile`: the binaries under test with their shared libraries.
///
/// # Panics
/// A file cannot be read or written.
pub fn image_context(directory: &Path, binaries: &[&str]) {
    let root = directory.join("root");
    let binaries: Vec<_> = binaries.iter().map(|name| binary::path(name)).collect();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/deploy/image.sh");
    succeeded(Command::new(script).arg(&root).args(&binaries));
    let mut libraries = BTreeSet::new();
    for binary in &binaries {
        let linked = succeeded(Command::new("ldd").arg(binary));
        libraries.extend(linked.split_whitespace().filter(|word| word.starts_with('/')).map(String::from));
    }
    for library in libraries {
        let place = root.join(library.trim_start_matches('/'));
        let copied = fs::create_dir_all(place.parent().unwrap_or(&root)).and_then(|()| fs::copy(&library, &place));
        copied.unwrap_or_else(|error| panic!("{library}: {error}"));
    }
}
