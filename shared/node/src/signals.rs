//! Handles signals: SIGHUP reloads the configuration; SIGINT and SIGTERM stop the agent; SIGUSR2 stops it for a restart.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceivedSignal {
    /// SIGHUP.
    Reload,
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
    /// SIGUSR2, the `RestartKillSignal` of the unit.
    Restart,
}

/// The installed signal handlers.
pub struct Signals {
    hangup: Signal,
    interrupt: Signal,
    terminate: Signal,
    restart: Signal,
}

impl Signals {
    pub fn install() -> io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            restart: signal(SignalKind::user_defined2())?,
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) -> ReceivedSignal {
        tokio::select! {
            _ = self.hangup.recv() => ReceivedSignal::Reload,
            _ = self.interrupt.recv() => ReceivedSignal::Interrupt,
            _ = self.terminate.recv() => ReceivedSignal::Terminate,
            _ = self.restart.recv() => ReceivedSignal::Restart,
        }
    }
}
