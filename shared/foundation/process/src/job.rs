//! The program that a command runs for its user, such as that of `lictor lock`. It ends before its command does.

use std::{io, process::ExitStatus, time::Duration};

use lictor_sys::children::ProcessGroup;
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

/// Time for the child to exit after it was asked to.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Time between two checks whether the child has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A child with its descendants. Dropping it kills them, unless the child has ended by itself.
pub struct Job {
    pub(crate) child: Child,
    group: ProcessGroup,
}

impl Job {
    pub fn start(command: &mut Command) -> io::Result<Self> {
        ProcessGroup::spawn_job(command).map(|(child, group)| Self { child, group })
    }

    /// See [`ProcessGroup::spawn_in_terminal`].
    pub fn start_in_terminal(command: &mut Command) -> io::Result<Self> {
        ProcessGroup::spawn_in_terminal(command).map(|(child, group)| Self { child, group })
    }

    /// Waits until the child exits. Cancel-safe.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Asks all to end, and kills those that outlast the grace period.
    pub async fn terminate(&mut self) -> io::Result<()> {
        self.group.stop();
        let exited = async {
            while !self.group.has_ended(&mut self.child) || self.group.has_members() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(GRACE_PERIOD, exited).await;
        // The child has not been reaped yet, so its ID cannot have been reused.
        self.group.kill();
        self.child.wait().await.map(drop)
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // A child has an ID until it is reaped.
        if self.child.id().is_some() {
            self.group.kill();
        }
    }
}
