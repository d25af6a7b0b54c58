//! Passes a control of a Windows service to all of its listeners, as a signal reaches them on other systems.

use std::{
    mem,
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering},
    task::Context,
};

use tokio::sync::{Notify, futures::Notified};

pub(crate) static STOP: Control = Control::new();
pub(crate) static RELOAD: Control = Control::new();

pub(crate) struct Control {
    /// How often it was sent.
    count: AtomicU64,
    wakeup: Notify,
}

impl Control {
    const fn new() -> Self {
        Self { count: AtomicU64::new(0), wakeup: Notify::const_new() }
    }

    pub(super) fn send(&self) {
        self.count.fetch_add(1, Ordering::SeqCst);
        self.wakeup.notify_waiters();
    }

    /// The listener also receives a control that has arrived before.
    pub(crate) fn listen(&'static self) -> Listener {
        Listener { control: self, seen: 0, wakeup: Box::pin(self.wakeup.notified()) }
    }
}

pub(crate) struct Listener {
    control: &'static Control,
    seen: u64,
    wakeup: Pin<Box<Notified<'static>>>,
}

impl Listener {
    /// Takes the control, or lets the next one wake the task.
    pub(crate) fn has_received(&mut self, cx: &mut Context<'_>) -> bool {
        while self.wakeup.as_mut().poll(cx).is_ready() {
            self.wakeup.set(self.control.wakeup.notified());
        }
        let count = self.control.count.load(Ordering::SeqCst);
        mem::replace(&mut self.seen, count) != count
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn every_listener_receives_a_control_once() {
        static CONTROL: Control = Control::new();
        let cx = &mut Context::from_waker(Waker::noop());
        let mut waiting = CONTROL.listen();
        let unpolled = CONTROL.listen();
        assert!(!waiting.has_received(cx));

        CONTROL.send();
        for mut listener in [waiting, unpolled, CONTROL.listen()] {
            assert!(listener.has_received(cx));
            assert!(!listener.has_received(cx));
        }
    }
}
