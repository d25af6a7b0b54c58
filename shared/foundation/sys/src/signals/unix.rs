//! The signals of Linux and macOS.

use std::{io, mem, ptr, task::Context};

use tokio::signal::unix::{self, SignalKind};

use super::Signal;

pub(super) struct Source(unix::Signal);

impl Source {
    pub fn open(signal: Signal) -> io::Result<Self> {
        unix::signal(kind(signal)).map(Self)
    }

    /// Takes a signal, or lets the next one wake the task.
    pub fn has_received(&mut self, cx: &mut Context<'_>) -> bool {
        self.0.poll_recv(cx).is_ready()
    }
}

/// Whether the signal has a meaning for a command, and this process was not started to ignore it.
pub(super) fn ends_process(signal: Signal) -> bool {
    // SAFETY: zeros are a valid value, and without a new action the call only writes the current one.
    let action = unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(kind(signal).as_raw_value(), ptr::null(), &raw mut action);
        action
    };
    action.sa_sigaction != libc::SIG_IGN
}

/// Makes Ctrl-Z ineffective for this process and its later children.
pub fn ignore_suspension() {
    // SAFETY: no handler is installed.
    unsafe { libc::signal(libc::SIGTSTP, libc::SIG_IGN) };
}

fn kind(signal: Signal) -> SignalKind {
    match signal {
        Signal::Hangup => SignalKind::hangup(),
        Signal::Interrupt => SignalKind::interrupt(),
        Signal::Terminate => SignalKind::terminate(),
        Signal::Quit => SignalKind::quit(),
        Signal::Restart => SignalKind::user_defined2(),
    }
}
