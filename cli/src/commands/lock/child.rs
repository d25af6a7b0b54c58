//! The child process that runs while the lock is held.

use std::{
    process::{ExitStatus, Stdio},
    time::Duration,
};

use anyhow::Context;
use lictor_watch::shell;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

/// Time for the child to exit after SIGTERM.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Time between two checks whether the child has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A child process. It has its own process group, so that its
/// descendants are stopped with it, unless it reads from the terminal.
pub struct Child {
    child: tokio::process::Child,
    id: Option<Pid>,
    has_group: bool,
}

impl Child {
    /// Starts the child.
    pub fn start(words: &[String], with_shell: bool, pass_stdin: bool) -> anyhow::Result<Self> {
        let words = if with_shell { shell(words.join(" ")) } else { words.to_vec() };
        let (program, arguments) = words.split_first().context("no program given")?;
        let mut command = Command::new(program);
        command.args(arguments).env("CONSUL_LOCK_HELD", "true").kill_on_drop(true);
        if pass_stdin {
            command.stdin(Stdio::inherit());
        } else {
            command.stdin(Stdio::null()).process_group(0);
        }

        let child = command.spawn().with_context(|| format!("Error executing handler: {program}"))?;
        let id = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        Ok(Self { child, id, has_group: !pass_stdin })
    }

    /// Waits until the child exits.
    pub async fn wait(&mut self) -> anyhow::Result<ExitStatus> {
        Ok(self.child.wait().await?)
    }

    /// Stops the child and waits until it has exited.
    pub async fn terminate(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::TERM);
        let _ = timeout(GRACE_PERIOD, self.exited()).await;
        // This also kills descendants that have outlived the child. The
        // child has not been reaped yet, so its ID cannot have been reused.
        self.signal(Signal::KILL);
        self.child.wait().await?;
        Ok(())
    }

    /// Returns when the child has exited, without reaping it.
    async fn exited(&self) {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
        while let Some(id) = self.id
            && matches!(waitid(WaitId::Pid(id), options), Ok(None))
        {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails only if there is no process to signal.
    fn signal(&self, signal: Signal) {
        let Some(id) = self.id else { return };
        let _ = if self.has_group { kill_process_group(id, signal) } else { kill_process(id, signal) };
    }
}
