//! Reports that this node and a peer refuse each other because they belong to different clusters or lineages, or because one is
//! too old.
//!
//! Both sides retry, some several times a second. So every refusal is counted, but each peer is logged only now and then.

use std::{
    collections::BTreeMap,
    fmt::Display,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::metrics::CLUSTER_REFUSALS;

/// The time between two log lines about the same peer.
const LOG_INTERVAL: Duration = Duration::from_mins(10);
/// The most peers that are logged within that time.
const MAX_PEERS: usize = 256;

static LOGGED: Mutex<LoggedPeers> = Mutex::new(LoggedPeers(BTreeMap::new()));
/// The latest refusal with each peer of another cluster or lineage.
static LATEST: Mutex<BTreeMap<String, Refusal>> = Mutex::new(BTreeMap::new());

/// A refused contact with another cluster or lineage.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// Its address, usually with the port.
    pub peer: String,
    pub reason: String,
    pub at: Instant,
}

/// The protocol of a refused message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// An exchange of member tables.
    Gossip = 0,
    /// A vote, log entries or a snapshot, or the admission of a server.
    Raft = 1,
    /// A request or a stream to a server.
    Rpc = 2,
}

/// The labels of [`Protocol`].
pub(crate) const PROTOCOLS: [&str; 3] = ["gossip", "raft", "rpc"];

/// Counts a refusal by this node or by the peer, and logs it unless the peer was logged recently.
pub fn report(protocol: Protocol, peer: impl Display, reason: impl Display) {
    CLUSTER_REFUSALS.count(protocol as usize);
    let peer = peer.to_string();
    if LOGGED.lock().add(protocol, &peer, Instant::now()) {
        let protocol = PROTOCOLS[protocol as usize];
        tracing::warn!(protocol, peer, %reason, "contact with another cluster refused");
    }

    let mut latest = LATEST.lock();
    if latest.len() >= MAX_PEERS {
        // Peers that still try return with their next attempt.
        latest.clear();
    }
    latest.insert(peer.clone(), Refusal { peer, reason: reason.to_string(), at: Instant::now() });
}

/// The latest [reported](report) refusal with each peer, sorted by peer.
pub fn latest() -> Vec<Refusal> {
    LATEST.lock().values().cloned().collect()
}

/// Logs that this server or its peer is below the level of their common cluster, unless the peer was logged recently.
pub fn report_too_old(peer: &str, reason: impl Display) {
    if LOGGED.lock().add(Protocol::Raft, peer, Instant::now()) {
        tracing::warn!(peer, %reason, "server refused: its release is too old");
    }
}

/// When each peer was last logged.
struct LoggedPeers(BTreeMap<(Protocol, String), Instant>);

impl LoggedPeers {
    /// Returns whether the peer is to be logged now.
    fn add(&mut self, protocol: Protocol, peer: &str, now: Instant) -> bool {
        self.0.retain(|_, logged| now.saturating_duration_since(*logged) < LOG_INTERVAL);
        let key = (protocol, peer.to_owned());
        self.0.len() < MAX_PEERS && !self.0.contains_key(&key) && self.0.insert(key, now).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_is_logged_once_in_an_interval() {
        let mut logged = LoggedPeers(BTreeMap::new());
        let start = Instant::now();
        let attempts = [("a", 0), ("a", 1), ("b", 1), ("a", 599), ("a", 600), ("b", 600)];
        let lines =
            attempts.map(|(peer, second)| logged.add(Protocol::Raft, peer, start + Duration::from_secs(second)));
        assert_eq!(lines, [true, false, true, false, true, false]);
        let lines = (0..1000).filter(|peer| logged.add(Protocol::Rpc, &peer.to_string(), start + LOG_INTERVAL));
        assert_eq!(lines.count(), MAX_PEERS - 2);
    }
}
