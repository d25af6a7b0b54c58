//! Runs each section in a separate process, so that a failed
//! section neither affects the others nor leaves anything behind.
//!
//! The child leads a process group that contains all agents and load generators it starts, and its temporary files are
//! in one directory. When it exits, fails or takes too long, the group is killed and the directory removed. If this
//! process exits for any reason, the child's stdin closes and the child cleans up itself.

use std::{
    env,
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::mpsc,
    thread,
    time::Instant,
};

use rustix::process::{Pid, Signal, getpid, kill_process_group};
use tempfile::TempDir;

use crate::{
    figure::Figure,
    sections::{COUNTS, Effort, Section},
};

/// Programs that sections need, and their Debian packages.
const PACKAGES: [(&str, &str); 12] = [
    ("dnsperf", "dnsperf"),
    ("wrk", "wrk"),
    ("unbound", "unbound"),
    ("haproxy", "haproxy"),
    ("strip", "binutils"),
    ("zkServer.sh", "zookeeper"),
    ("etcd", "etcd-server"),
    ("valgrind", "valgrind"),
    ("perf", "linux-perf"),
    ("cc", "gcc"),
    ("taskset", "util-linux"),
    ("ss", "iproute2"),
];
/// Directories for programs that are not in every user's `PATH`.
const OTHER_DIRECTORIES: [&str; 2] = ["/usr/sbin", "/usr/share/zookeeper/bin"];

const DIRECTORY_PREFIX: &str = "lictor-bench-";

/// Checks the requirements of these sections.
///
/// # Errors
/// The missing requirement, and how to fulfil it.
pub fn can_run(sections: &[&Section]) -> Result<(), String> {
    if cfg!(debug_assertions) && sections.iter().any(|section| section.name != COUNTS) {
        return Err("a debug build is too slow for measurements: cargo run --profile dist -p lictor-bench".into());
    }
    let needed = PACKAGES.iter().filter(|(name, _)| sections.iter().any(|section| section.programs.contains(name)));
    let missing: Vec<&str> = needed.filter(|(name, _)| program(name).is_none()).map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("not installed: {0}; on Debian: apt-get install {0}", missing.join(" ")))
}

/// The path of a program.
pub fn program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(OTHER_DIRECTORIES.map(PathBuf::from));
    directories.map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// Runs a section and passes each figure to `take`.
///
/// # Errors
/// The reason why the section did not complete.
pub fn run(section: &Section, effort: Effort, mut take: impl FnMut(Figure)) -> Result<(), String> {
    let directory = tempfile::Builder::new().prefix(DIRECTORY_PREFIX).tempdir();
    let directory = directory.map_err(|error| format!("a temporary directory: {error}"))?;
    let mut child = start(section, effort, directory.path()).map_err(|error| format!("{}: {error}", section.name))?;
    let (sender, lines) = mpsc::channel();
    if let Some(output) = child.stdout.take() {
        thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|l| sender.send(l)));
    }
    let deadline = Instant::now() + section.limit;
    let ended = loop {
        match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => match serde_json::from_str(&line) {
                Ok(figure) => take(figure),
                Err(error) => break Err(format!("{line:?} is no figure: {error}")),
            },
            Err(mpsc::RecvTimeoutError::Disconnected) => break Ok(()),
            Err(mpsc::RecvTimeoutError::Timeout) => break Err(format!("not done within {:?}", section.limit)),
        }
    };
    let status = end(&mut child, ended.is_ok());
    close(directory);
    ended?;
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("it failed ({status}); see its output above")),
        Err(error) => Err(error.to_string()),
    }
}

fn start(section: &Section, effort: Effort, directory: &Path) -> io::Result<Child> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["--section", section.name]).args(effort.is_quick.then_some("--quick"));
    if let Some(consul) = effort.consul {
        command.arg("--consul").arg(consul);
    }
    if let Some(counted) = effort.counted {
        command.arg("--counted").arg(counted);
    }
    command.env("TMPDIR", directory).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
}

/// Waits for a child that has finished, or kills it, then kills the rest of its process group.
fn end(child: &mut Child, has_ended: bool) -> io::Result<ExitStatus> {
    let group = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let kill = || group.map(|group| kill_process_group(group, Signal::KILL));
    if !has_ended {
        // Fails only if the process group is empty.
        let _ = kill();
    }
    let status = child.wait();
    // This cannot hit other processes: the group ID is not reused while the group has members.
    let _ = kill();
    status
}

fn close(directory: TempDir) {
    // An agent may still have written files while it was killed, so removal may need a second attempt.
    let path = directory.path().to_owned();
    if directory.close().is_err() {
        let _ = std::fs::remove_dir_all(path);
    }
}

/// Runs a section in this process, a child of [`run`].
///
/// # Panics
/// A requirement fails, so there is nothing to measure.
pub fn run_supervised(section: &Section, effort: Effort) {
    thread::spawn(end_with_parent);
    (section.run)(effort, &mut |figure| {
        let line = serde_json::to_string(&figure).unwrap_or_else(|error| panic!("{figure:?}: {error}"));
        let mut output = io::stdout().lock();
        let written = writeln!(output, "{line}").and_then(|()| output.flush());
        written.unwrap_or_else(|error| panic!("stdout: {error}"));
    });
}

/// Stdin closes when the parent exits. Then removes the temporary directory and kills this process's group.
fn end_with_parent() {
    // Any result of the read means that the parent has exited.
    let _ = io::stdin().read(&mut [0]);
    let directory = env::temp_dir();
    // Removes only a directory created by [`run`], even if someone started this process by hand.
    if directory.file_name().is_some_and(|name| name.to_string_lossy().starts_with(DIRECTORY_PREFIX)) {
        let _ = std::fs::remove_dir_all(directory);
    }
    let _ = kill_process_group(getpid(), Signal::KILL);
}
