//! Closes a client's connections to servers that it no longer uses. Probes and changes of the server leave them behind.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};

/// Spare connections stay open for this time. Then their pings have cost as much as a new handshake.
const LINGER: Duration = Duration::from_secs(20);

/// The timer for the spare connections of a client. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SpareConnections {
    in_use: watch::Sender<Option<String>>,
}

impl SpareConnections {
    /// Names the server whose connections stay open, and restarts the timer.
    pub fn set_in_use(&self, server: String) {
        self.in_use.send_replace(Some(server));
    }

    pub(super) fn restart_timer(&self) {
        self.in_use.send_modify(|_| {});
    }

    /// Calls `close_all_except` with the server in use whenever the timer expires. Never returns.
    pub async fn run(&self, close_all_except: impl Fn(&str)) {
        let mut in_use = self.in_use.subscribe();
        let mut may_have_spares = in_use.borrow().is_some();
        loop {
            may_have_spares = tokio::select! {
                _ = in_use.changed() => true,
                () = sleep(LINGER), if may_have_spares => {
                    if let Some(server) = &*in_use.borrow() {
                        close_all_except(server);
                    }
                    false
                }
            };
        }
    }
}
