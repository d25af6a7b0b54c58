//! The events of a console and the controls of a service, as signals.

use std::{io, task::Context};

use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use super::Signal;
use crate::service::control::{Listener, RELOAD, STOP};

pub(super) enum Source {
    Hangup(Listener),
    Interrupt(CtrlC, CtrlBreak, Listener),
    Terminate(CtrlClose),
    Never,
}

impl Source {
    pub fn open(signal: Signal) -> io::Result<Self> {
        Ok(match signal {
            Signal::Hangup => Self::Hangup(RELOAD.listen()),
            Signal::Interrupt => Self::Interrupt(ctrl_c()?, ctrl_break()?, STOP.listen()),
            Signal::Terminate => Self::Terminate(ctrl_close()?),
            Signal::Quit | Signal::Restart => Self::Never,
        })
    }

    pub fn has_received(&mut self, cx: &mut Context<'_>) -> bool {
        match self {
            Self::Hangup(reload) => reload.has_received(cx),
            Self::Interrupt(ctrl_c, ctrl_break, stop) => {
                ctrl_c.poll_recv(cx).is_ready() || ctrl_break.poll_recv(cx).is_ready() || stop.has_received(cx)
            }
            Self::Terminate(close) => close.poll_recv(cx).is_ready(),
            Self::Never => false,
        }
    }
}

/// A console cannot suspend a process.
pub fn ignore_suspension() {}

pub(super) fn ends_process(signal: Signal) -> bool {
    matches!(signal, Signal::Interrupt | Signal::Terminate)
}
