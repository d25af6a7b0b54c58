//! The order in which a sidecar tries the servers. A *round* tries each of them once, in random order.

use std::{net::SocketAddr, time::Duration};

use rand::seq::SliceRandom;
use tokio::{sync::watch, time::timeout};

pub(crate) struct Round {
    servers: watch::Receiver<Vec<SocketAddr>>,
    /// The servers that are still to be tried, from back to front.
    remaining: Vec<SocketAddr>,
    /// Whether the last server of this round may be followed even if it has another lineage.
    pub may_end_in_other_lineage: bool,
}

impl Round {
    pub fn new(servers: watch::Receiver<Vec<SocketAddr>>) -> Self {
        Self { servers, remaining: Vec::new(), may_end_in_other_lineage: false }
    }

    /// Takes the next server, from a new round if necessary. Returns `None` if no server is known.
    pub fn next_server(&mut self) -> Option<SocketAddr> {
        if self.is_exhausted() {
            self.restart(None);
        }
        self.remaining.pop()
    }

    pub fn is_exhausted(&self) -> bool {
        self.remaining.is_empty()
    }

    /// Starts a new round, in which `last` is tried last.
    pub fn restart(&mut self, last: Option<SocketAddr>) {
        self.may_end_in_other_lineage = false;
        self.remaining = self.servers.borrow_and_update().clone();
        self.remaining.shuffle(&mut rand::rng());
        if let Some(position) = self.remaining.iter().position(|server| Some(*server) == last) {
            self.remaining.swap(0, position);
        }
    }

    pub fn try_next(&mut self, server: SocketAddr) {
        self.remaining.push(server);
    }

    pub fn restrict_to(&mut self, servers: &[SocketAddr]) {
        self.remaining.retain(|server| servers.contains(server));
    }

    /// Waits for `limit`. A change to the list of servers ends both the wait and the round.
    pub async fn pause(&mut self, limit: Duration) {
        let changed = async {
            if self.servers.changed().await.is_err() {
                // The sender is gone, so the list will not change any more.
                std::future::pending::<()>().await;
            }
        };
        if timeout(limit, changed).await.is_ok() {
            self.remaining.clear();
        }
    }
}
