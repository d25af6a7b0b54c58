//! Child processes that do not depend on the environment of the developer's shell.

use std::{env, ffi::OsStr, process::Command};

/// The variables that a child inherits: where programs and files are, and whether a panic prints its stack.
const INHERITED: [&str; 11] = [
    "CARGO_HOME",
    "DOCKER_HOST",
    "HOME",
    "LD_LIBRARY_PATH",
    "LICTOR_TARGET_DIR",
    "LLVM_PROFILE_FILE",
    "PATH",
    "RUSTUP_HOME",
    "RUSTUP_TOOLCHAIN",
    "RUST_BACKTRACE",
    "TMPDIR",
];

/// As [`Command::new`], but without tokens, addresses, proxies and locales from this process's environment.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(INHERITED.iter().filter_map(|name| Some((name, env::var_os(name)?))));
    command
}

/// Sends a signal such as `TERM`. It uses the shell, because small systems have no program `kill`.
///
/// # Panics
/// There is no such process or signal.
pub fn signal(process: u32, name: &str) {
    let script = format!("kill -s {name} {process}");
    let status = command("sh").args(["-c", &script]).status();
    assert!(status.as_ref().is_ok_and(|status| status.success()), "{script}: {status:?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_inherits_only_the_listed_variables() {
        assert!(env::vars_os().any(|(name, _)| !INHERITED.iter().any(|listed| name == *listed)));

        let output = String::from_utf8(command("env").output().unwrap().stdout).unwrap();
        let names: Vec<&str> = output.lines().filter_map(|line| line.split('=').next()).collect();
        assert!(names.contains(&"PATH") && names.iter().all(|name| INHERITED.contains(name)), "{names:?}");
    }
}
