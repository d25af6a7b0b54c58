//! The events of a console and the controls of a service, as signals.

use std::{io, pin::Pin, task::Context};

use tokio::{
    signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close},
    sync::{Notify, futures::Notified},
};

use super::Signal;
use crate::service::{RELOAD, STOP};

pub(super) enum Source {
    Hangup(Control),
    Interrupt(CtrlC, CtrlBreak, Control),
    Terminate(CtrlClose),
    Never,
}

impl Source {
    pub fn open(signal: Signal) -> io::Result<Self> {
        Ok(match signal {
            Signal::Hangup => Self::Hangup(Control::new(&RELOAD)),
            Signal::Interrupt => Self::Interrupt(ctrl_c()?, ctrl_break()?, Control::new(&STOP)),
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

/// A control of the service. One that arrives before the process listens is kept.
pub(super) struct Control {
    sender: &'static Notify,
    next: Pin<Box<Notified<'static>>>,
}

impl Control {
    fn new(sender: &'static Notify) -> Self {
        Self { sender, next: Box::pin(sender.notified()) }
    }

    fn has_received(&mut self, cx: &mut Context<'_>) -> bool {
        let has_received = self.next.as_mut().poll(cx).is_ready();
        if has_received {
            self.next.set(self.sender.notified());
        }
        has_received
    }
}
