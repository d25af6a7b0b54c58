//! The requests of a terminal or a service manager to this process.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::{future::poll_fn, io, task::Poll};

use self::system::Source;
pub use self::system::ignore_suspension;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGHUP. On Windows, the control `paramchange` of a service.
    Hangup,
    /// SIGINT. On Windows: Ctrl-C, Ctrl-Break and, as in Consul, the stop of a service.
    Interrupt,
    /// SIGTERM. On Windows, the closing of the console.
    Terminate,
    /// SIGQUIT. Windows has none.
    Quit,
    /// SIGUSR2, the `RestartKillSignal` of the systemd unit. Windows has none.
    Restart,
}

/// Receives signals, which then no longer end the process.
pub struct Signals(Vec<(Signal, Source)>);

impl Signals {
    pub fn listen(signals: &[Signal]) -> io::Result<Self> {
        let sources = signals.iter().map(|signal| Ok((*signal, Source::open(*signal)?)));
        sources.collect::<io::Result<_>>().map(Self)
    }

    /// Listens for the signals that ask a command to end. Under `nohup`, the end of the terminal does not, and children keep ignoring it too.
    pub fn termination() -> io::Result<Self> {
        let mut signals = vec![Signal::Interrupt, Signal::Terminate];
        signals.extend([Signal::Hangup, Signal::Quit].into_iter().filter(|signal| system::ends_process(*signal)));
        Self::listen(&signals)
    }

    /// Waits for the next signal. Cancel-safe.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|cx| {
            let received = self.0.iter_mut().position(|(_, source)| source.has_received(cx));
            received.map_or(Poll::Pending, |position| Poll::Ready(self.0[position].0))
        })
        .await
    }
}
