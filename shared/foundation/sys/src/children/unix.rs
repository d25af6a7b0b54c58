//! Child processes on Linux and macOS.

use std::{env, ffi::OsStr, fs, io};

use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, test_kill_process_group, waitid},
};
use tokio::{
    io::AsyncReadExt,
    net::unix::pipe,
    process::{Child, Command},
};

use super::process_table;
#[cfg(target_os = "linux")]
use super::tether::Tether;

/// The program and arguments that run a line in the user's shell.
pub fn shell(line: String) -> Vec<String> {
    let shell = env::var("SHELL").ok().filter(|shell| !shell.is_empty());
    vec![shell.unwrap_or_else(|| "/bin/sh".into()), "-c".into(), line]
}

/// A command whose program gets exactly these arguments.
pub fn command(program: impl AsRef<OsStr>, arguments: &[impl AsRef<OsStr>]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

/// Removes all environment variables that the system does not need.
pub fn clear_environment(command: &mut Command) {
    command.env_clear();
}

/// Keeps the terminal's Ctrl-C from the child.
pub fn ignore_terminal(command: &mut Command) {
    command.process_group(0);
}

/// A child and its descendants, except those that create their own group. Dropping it ends none of them. Until then, on Linux, they end with
/// this process.
///
/// The system may reuse its ID after the child has been waited for. From then on, do not stop or kill it.
#[derive(Debug)]
pub struct ProcessGroup {
    leader: Pid,
    has_own_id: bool,
    /// Without an own ID: the members at [`Self::stop`]. The end of their parents would hide them.
    stopped: Vec<Pid>,
    #[cfg(target_os = "linux")]
    _tether: Option<Tether>,
}

impl ProcessGroup {
    /// Starts a child that [ignores the terminal](ignore_terminal). If this process is killed during the call, the child may outlast it.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        ignore_terminal(command);
        let child = command.spawn()?;
        let leader = id_of(&child);
        let group = Self {
            leader,
            has_own_id: true,
            stopped: Vec::new(),
            // A sandbox may lack the means.
            #[cfg(target_os = "linux")]
            _tether: Tether::new().ok().filter(|tether| tether.hold(leader.as_raw_pid(), true).is_ok()),
        };
        Ok((child, group))
    }

    /// As [`Self::spawn`], without that gap. It takes time in proportion to this process's memory, so it is for commands, and not for agents.
    pub fn spawn_job(command: &mut Command) -> io::Result<(Child, Self)> {
        Self::start_job(command, true)
    }

    /// Starts a job that may read from the terminal. If this process has a terminal, the child's descendants are members only
    /// on Linux, and outlast this process.
    pub fn spawn_in_terminal(command: &mut Command) -> io::Result<(Child, Self)> {
        let has_terminal = fs::File::open("/dev/tty").is_ok();
        Self::start_job(command, !has_terminal)
    }

    fn start_job(command: &mut Command, has_own_id: bool) -> io::Result<(Child, Self)> {
        if has_own_id {
            ignore_terminal(command);
        }
        #[cfg(target_os = "linux")]
        let tether = Tether::new().ok().inspect(|tether| tether.hold_from_start(command.as_std_mut(), has_own_id));
        let child = command.spawn()?;
        let group = Self {
            leader: id_of(&child),
            has_own_id,
            stopped: Vec::new(),
            #[cfg(target_os = "linux")]
            _tether: tether,
        };
        Ok((child, group))
    }

    /// Asks the members to end.
    pub fn stop(&mut self) {
        if !self.has_own_id {
            self.stopped = self.descendants();
        }
        self.signal(Signal::TERM);
    }

    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        // Fails only if no member is left.
        if self.has_own_id {
            let _ = kill_process_group(self.leader, signal);
        } else {
            for member in [vec![self.leader], self.descendants()].concat() {
                let _ = kill_process(member, signal);
            }
        }
    }

    fn descendants(&self) -> Vec<Pid> {
        process_table::descendants_in_own_group(self.leader, &self.stopped)
    }

    /// Whether the child has ended. Unlike `Child::try_wait`, it keeps the group's ID.
    pub fn has_ended(&self, _child: &mut Child) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
        !matches!(waitid(WaitId::Pid(self.leader), options), Ok(None))
    }

    /// Whether members run. Ask when the child has ended.
    pub fn has_members(&self) -> bool {
        if !self.has_own_id {
            return !self.descendants().is_empty();
        }
        let probe = test_kill_process_group(self.leader);
        probe != Err(Errno::SRCH)
            && process_table::group(self.leader).map_or(probe.is_ok(), |members| !members.is_empty())
    }
}

fn id_of(child: &Child) -> Pid {
    child.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("a new child has an ID")
}

/// Receives the standard output and the standard error of a child, in the order of their writing.
#[derive(Debug)]
pub struct OutputPipe(pipe::Receiver);

impl OutputPipe {
    /// The pipe stays open until the command is dropped, too.
    pub fn attach(command: &mut Command) -> io::Result<Self> {
        let (sender, receiver) = pipe::pipe()?;
        let sender = sender.into_blocking_fd()?;
        command.stdout(sender.try_clone()?).stderr(sender);
        Ok(Self(receiver))
    }

    /// Returns 0 at the end. Cancel-safe.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).await
    }

    /// Fails with `WouldBlock` instead of waiting.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}
