//! Runs the child processes of checks, watches and locks. The caller interprets the result.
//!
//! A process whose output is captured gets its own process group, so that cancelling
//! the run also kills its descendants. A [`Job`] shares the output of a command.

mod job;

use std::{
    collections::VecDeque,
    ffi::OsStr,
    io, path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use bytes::Bytes;
use lictor_base::reason::system_reason;
use lictor_sys::{
    blocking::blocking,
    children::{self, OutputPipe, ProcessGroup},
    timed_files,
};
use tokio::{
    io::AsyncWriteExt,
    process::{Child, ChildStdin, Command},
    time::{sleep, timeout},
};

pub use self::job::Job;

/// Size of the read buffer, in bytes.
const READ_SIZE: usize = 4096;
/// Number of reads after the process has ended. Without this limit, a descendant that keeps writing to
/// the pipe would block the run forever.
const LAST_READS_MAX: usize = 64;
/// How long to wait for a killed process to end.
const KILL_LIMIT: Duration = Duration::from_secs(1);
/// Interval at which to check whether the descendants have ended, too.
const KILL_PAUSE: Duration = Duration::from_millis(5);

/// The result of a process that has ended.
pub struct Finished {
    pub status: ExitStatus,
    /// The end of its standard output and standard error.
    pub output: String,
}

#[derive(Debug, Default)]
pub struct ProcessInput {
    /// The content of its standard input, which it need not read.
    pub input: Bytes,
    /// Environment variables, in addition to those of this process.
    pub variables: Vec<(&'static str, String)>,
}

/// A running process and its output so far. Dropping it kills the process and its descendants, except those
/// that created their own process group.
#[derive(Debug)]
pub struct Running {
    name: String,
    child: Child,
    group: ProcessGroup,
    /// From then on, the system may have reused the ID of the group.
    has_ended: bool,
    standard_input: Option<ChildStdin>,
    input: Bytes,
    /// The pipe for standard output and standard error; `None` once it is closed.
    output_pipe: Option<OutputPipe>,
    tail: Tail,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill_group();
    }
}

impl Running {
    /// Starts a command and keeps the last `limit` bytes of its output.
    ///
    /// # Errors
    /// The command cannot be started. The message has Go's wording: `fork/exec /bin/x: no such file or directory`.
    pub fn start(command: &[impl AsRef<OsStr>], given: ProcessInput, limit: usize) -> Result<Self, ProcessError> {
        let (name, mut command) = build_command(command, &given)?;
        let failed = |error: io::Error| ProcessError::new(&name, error);
        // A start waits until the program is loaded. A child that hangs before that would also keep all sockets of this process open.
        if name.contains(path::is_separator) {
            timed_files::check_responds(name.as_ref()).map_err(failed)?;
        }
        let output_pipe = OutputPipe::attach(&mut command).map_err(failed)?;
        let (mut child, group) = blocking(|| ProcessGroup::spawn(&mut command)).map_err(failed)?;
        // The command holds the write end of the pipe, which must close when the process ends.
        drop(command);

        let standard_input = child.stdin.take();

        Ok(Self {
            name,
            child,
            group,
            has_ended: false,
            standard_input,
            input: given.input,
            output_pipe: Some(output_pipe),
            tail: Tail::new(limit),
        })
    }

    /// Waits for the process to end. Cancel-safe: a later call continues where a dropped future stopped.
    ///
    /// # Errors
    /// The system does not report the exit status.
    pub async fn ended(&mut self) -> Result<ExitStatus, ProcessError> {
        let Self { name, child, standard_input, input, output_pipe, tail, .. } = self;
        let mut buffer = vec![0; READ_SIZE];
        let status = loop {
            tokio::select! {
                status = child.wait() => break status.map_err(|error| ProcessError::new(name, error))?,
                () = write_input(standard_input, input), if standard_input.is_some() => {}
                read = read(output_pipe, &mut buffer), if output_pipe.is_some() => match read {
                    Ok(0) | Err(_) => *output_pipe = None,
                    Ok(length) => tail.push(&buffer[..length]),
                },
            }
        };

        self.has_ended = true;
        self.read_rest(&mut buffer);
        Ok(status)
    }

    /// Kills the process and its descendants and waits at most 1 second for them to end: a process that is blocked on a
    /// disk or a network file system ends only when that responds. Returns whether all have ended.
    pub async fn kill(&mut self) -> bool {
        self.kill_group();
        let gone = async {
            // An error also means that the process has ended.
            let _ = self.ended().await;
            while !self.is_gone() {
                sleep(KILL_PAUSE).await;
            }
        };
        timeout(KILL_LIMIT, gone).await.is_ok()
    }

    /// Whether the process and its descendants have ended.
    pub fn is_gone(&mut self) -> bool {
        if matches!(self.child.try_wait(), Ok(None)) {
            return false;
        }
        self.has_ended = true;
        !self.group.has_members()
    }

    /// The output so far.
    pub fn output(&self) -> String {
        self.tail.report()
    }

    fn kill_group(&self) {
        if !self.has_ended {
            self.group.kill();
        }
    }

    /// Reads the data in the pipe without waiting for more.
    fn read_rest(&mut self, buffer: &mut [u8]) {
        let Some(output_pipe) = &self.output_pipe else { return };
        for _ in 0..LAST_READS_MAX {
            match output_pipe.try_read(buffer) {
                Ok(length) if length > 0 => self.tail.push(&buffer[..length]),
                _ => return,
            }
        }
    }
}

/// Runs a command until it ends and keeps the last `limit` bytes of its output. Dropping the future
/// kills the process, as with [`Running`].
///
/// # Errors
/// The command cannot be started.
pub async fn run(command: &[impl AsRef<OsStr>], given: ProcessInput, limit: usize) -> Result<Finished, ProcessError> {
    let mut running = Running::start(command, given, limit)?;
    let status = running.ended().await?;
    Ok(Finished { status, output: running.output() })
}

/// Runs a command as a [`Job`] that may use the terminal. Returns `None` if `stop` has resolved first, after the job has ended.
///
/// # Errors
/// The command cannot be started.
pub async fn run_in_terminal(
    command: &[impl AsRef<OsStr>],
    given: ProcessInput,
    stop: impl Future<Output = ()>,
) -> Result<Option<ExitStatus>, ProcessError> {
    let (name, mut command) = build_command(command, &given)?;
    let failed = |error| ProcessError::new(&name, error);
    let mut job = Job::start_in_terminal(&mut command).map_err(failed)?;
    let mut standard_input = job.child.stdin.take();
    let mut input = given.input;
    let ended = async {
        tokio::select! {
            status = job.wait() => status,
            () = write_input(&mut standard_input, &mut input) => job.wait().await,
        }
    };
    tokio::select! {
        status = ended => status.map(Some).map_err(failed),
        () = stop => job.terminate().await.map(|()| None).map_err(failed),
    }
}

/// Why a program has not run, in the wording of Go.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error("no command to run")]
    NoCommand,
    #[error("exec: {0:?}: executable file not found in $PATH")]
    NotInPath(String),
    #[error("fork/exec {program}: {}", system_reason(.cause))]
    System { program: String, cause: io::Error },
}

impl ProcessError {
    fn new(program: &str, cause: io::Error) -> Self {
        if cause.kind() == io::ErrorKind::NotFound && !program.contains(path::is_separator) {
            return Self::NotInPath(program.into());
        }
        Self::System { program: program.into(), cause }
    }
}

/// Returns the program's name and the command, ready to be started.
fn build_command(command: &[impl AsRef<OsStr>], given: &ProcessInput) -> Result<(String, Command), ProcessError> {
    let (program, arguments) = command.split_first().ok_or(ProcessError::NoCommand)?;
    let mut built = children::command(program, arguments);
    let input = if given.input.is_empty() { Stdio::null() } else { Stdio::piped() };
    built.stdin(input).kill_on_drop(true);
    built.envs(given.variables.iter().map(|(name, value)| (name, value)));
    Ok((program.as_ref().to_string_lossy().into_owned(), built))
}

/// Writes the input and closes the pipe. Errors are ignored, because a process need not read its input. Cancel-safe: a
/// later call continues where a dropped future stopped.
async fn write_input(standard_input: &mut Option<ChildStdin>, input: &mut Bytes) {
    if let Some(pipe) = standard_input {
        while !input.is_empty() && pipe.write_buf(input).await.is_ok() {}
    }
    *standard_input = None;
}

async fn read(output_pipe: &mut Option<OutputPipe>, buffer: &mut [u8]) -> io::Result<usize> {
    match output_pipe {
        Some(output_pipe) => output_pipe.read(buffer).await,
        None => Ok(0),
    }
}

/// Keeps the last bytes of a stream.
#[derive(Debug)]
pub struct Tail {
    bytes: VecDeque<u8>,
    limit: usize,
    /// Number of bytes received, kept or not.
    total: u64,
}

impl Tail {
    /// Creates an empty buffer of at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self { bytes: VecDeque::new(), limit, total: 0 }
    }

    /// Appends bytes and drops the oldest beyond the limit.
    pub fn push(&mut self, piece: &[u8]) {
        self.total += piece.len() as u64;
        let piece = &piece[piece.len().saturating_sub(self.limit)..];
        let excess = (self.bytes.len() + piece.len()).saturating_sub(self.limit);
        self.bytes.drain(..excess);
        self.bytes.extend(piece);
    }

    /// Number of bytes received, kept or not.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The bytes kept, as text. Invalid UTF-8 becomes U+FFFD.
    pub fn text(&self) -> String {
        let (first, second) = self.bytes.as_slices();
        String::from_utf8_lossy_owned([first, second].concat())
    }

    /// As [`Tail::text`]. If bytes were dropped, the first line reports how many were kept, in Consul's format.
    pub fn report(&self) -> String {
        let captured = self.bytes.len();
        if self.total == captured as u64 {
            return self.text();
        }
        format!("Captured {captured} of {} bytes\n...\n{}", self.total, self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_kept() {
        for (pieces, bytes, report) in [
            (&[][..], "", ""),
            (&["abc"], "abc", "abc"),
            (&["abcdef"], "cdef", "Captured 4 of 6 bytes\n...\ncdef"),
            (&["ab", "cd", "ef"], "cdef", "Captured 4 of 6 bytes\n...\ncdef"),
            (&["abc", ""], "abc", "abc"),
            (&["a", "bcdefghij"], "ghij", "Captured 4 of 10 bytes\n...\nghij"),
        ] {
            let mut tail = Tail::new(4);
            pieces.iter().for_each(|piece| tail.push(piece.as_bytes()));
            assert_eq!((tail.text().as_str(), tail.report().as_str()), (bytes, report), "{pieces:?}");
        }
    }

    #[tokio::test]
    async fn a_process_that_is_killed_leaves_what_it_has_written() {
        let script = "echo asked; sleep 1000 & sleep 1000";
        let mut running = Running::start(&["sh", "-c", script], ProcessInput::default(), 100).unwrap();
        while running.output().is_empty() {
            assert!(timeout(Duration::from_millis(10), running.ended()).await.is_err());
            assert!(!running.is_gone());
        }
        assert!(running.kill().await && running.is_gone());
        assert_eq!(running.output(), "asked\n");
    }

    #[tokio::test]
    async fn a_process_is_not_gone_before_its_family() {
        let mut running = Running::start(&["sh", "-c", "sleep 1000 &"], ProcessInput::default(), 1).unwrap();
        assert!(running.ended().await.unwrap().success());
        assert!(!running.is_gone());
        running.group.kill();
        let gone = async {
            while !running.is_gone() {
                sleep(KILL_PAUSE).await;
            }
        };
        timeout(Duration::from_secs(30), gone).await.unwrap();
    }

    #[tokio::test]
    async fn a_program_that_is_not_there_is_named_in_gos_words() {
        for (program, expected) in [
            ("/nonexistent/check", "fork/exec /nonexistent/check: no such file or directory"),
            ("lictor-no-such-program", "exec: \"lictor-no-such-program\": executable file not found in $PATH"),
            ("/dev/null", "fork/exec /dev/null: permission denied"),
        ] {
            assert_eq!(run(&[program], ProcessInput::default(), 1).await.err().unwrap().to_string(), expected);
        }
    }

    #[tokio::test]
    async fn a_process_gets_its_input_and_variables() {
        let given = ProcessInput { input: "in".into(), variables: vec![("A_NUMBER", "42".into())] };
        let finished = run(&["sh", "-c", "cat; echo $A_NUMBER; exit 3"], given, 100).await.unwrap();
        assert_eq!((finished.status.code(), finished.output.as_str()), (Some(3), "in42\n"));
        let none: [&str; 0] = [];
        assert!(run(&none, ProcessInput::default(), 1).await.is_err());
    }

    #[tokio::test]
    async fn a_process_need_not_read() {
        let given = || ProcessInput { input: vec![b'1'; 10_000_000].into(), ..ProcessInput::default() };
        assert!(run(&["true"], given(), 1).await.unwrap().status.success());
        assert!(run_in_terminal(&["true"], given(), std::future::pending()).await.unwrap().unwrap().success());
    }
}
