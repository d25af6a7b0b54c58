//! One child process: its output files, signals and exit status.
//!
//! Dropping it kills the process. If a test is panicking, the last lines of its output and log are printed.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::wait;

/// Lines of each process's output and log that a failed test prints.
const TAIL_LINES: usize = 60;
/// A throttled process runs once in this time.
const THROTTLE_PERIOD: Duration = Duration::from_millis(200);

/// Holds processes to a tenth of a core together, for this time. `signal` sends a signal to all of them.
pub fn throttle(time: Duration, mut signal: impl FnMut(Signal)) {
    let processors = thread::available_parallelism().map_or(1, |count| count.get() as u32);
    let running = THROTTLE_PERIOD / 10 / processors;
    let end = Instant::now() + time;
    while Instant::now() < end {
        signal(Signal::STOP);
        thread::sleep(THROTTLE_PERIOD.saturating_sub(running));
        signal(Signal::CONT);
        thread::sleep(running);
    }
}

/// Memory of a process, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Current resident memory.
    pub resident: u64,
    /// Peak resident memory.
    pub peak: u64,
}

/// A child process, running or exited.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    output: PathBuf,
    log: PathBuf,
}

impl Process {
    /// Starts `command`; its stdout is appended to `directory/NAME.out`, its stderr to `directory/NAME.log`.
    ///
    /// # Panics
    /// The command cannot be started.
    pub fn start(name: &str, directory: &Path, command: &mut Command) -> Self {
        let output = directory.join(format!("{name}.out"));
        let log = directory.join(format!("{name}.log"));
        command.stdin(Stdio::null()).stdout(append(&output)).stderr(append(&log));
        let child = command.spawn().unwrap_or_else(|error| panic!("{name}: {command:?}: {error}"));
        Self { name: name.into(), child, output, log }
    }

    /// The process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The process's memory, or zeros if `/proc` has no entry for it.
    pub fn memory(&self) -> Memory {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id())).unwrap_or_default();
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            let kib = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
            kib.unwrap_or(0) << 10
        };
        Memory { resident: field("VmRSS:"), peak: field("VmHWM:") }
    }

    /// The number of open file descriptors.
    ///
    /// # Panics
    /// The process has exited.
    pub fn descriptors(&self) -> usize {
        let path = format!("/proc/{}/fd", self.id());
        fs::read_dir(&path).unwrap_or_else(|error| panic!("{path}: {error}")).count()
    }

    /// The process's stdout so far.
    pub fn output(&self) -> String {
        read(&self.output)
    }

    /// The process's stderr so far.
    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// Sends a signal, or does nothing if the process has exited.
    pub fn signal(&mut self, signal: Signal) {
        if let (None, Some(pid)) = (self.exit_status(), i32::try_from(self.child.id()).ok().and_then(Pid::from_raw)) {
            kill_process(pid, signal).unwrap_or_else(|error| panic!("{}: signal {signal:?}: {error}", self.name));
        }
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// The exit status, or `None` while the process is running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap_or_else(|error| panic!("{}: wait: {error}", self.name))
    }

    /// Waits until the process exits.
    ///
    /// # Panics
    /// The process is still running after `within`.
    pub fn wait(&mut self, within: Duration) -> ExitStatus {
        let name = self.name.clone();
        wait::until(&format!("the end of {name}"), within, || self.exit_status().ok_or("still running"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            for file in [&self.output, &self.log] {
                let text = read(file);
                let lines: Vec<&str> = text.lines().collect();
                let tail = lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n");
                if !tail.is_empty() {
                    eprintln!("--- {} (of {} lines)\n{tail}", file.display(), lines.len());
                }
            }
        }
    }
}

fn append(path: &Path) -> File {
    let file = File::options().create(true).append(true).open(path);
    file.unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn read(path: &Path) -> String {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}
