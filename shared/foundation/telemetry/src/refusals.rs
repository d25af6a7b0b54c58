//! Reports that this node and a peer refuse each other because they belong to different clusters or histories.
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
const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// The most peers that are logged within that time.
const MAX_PEERS: usize = 256;

static LOGGED: Mutex<LoggedPeers> = Mutex::new(LoggedPeers(BTreeMap::new()));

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
        let (mut logged, start) = (LoggedPeers(BTreeMap::new()), Instant::now());
        let attempts = [("a", 0), ("a", 1), ("b", 1), ("a", 599), ("a", 600), ("b", 600)];
        let lines =
            attempts.map(|(peer, second)| logged.add(Protocol::Raft, peer, start + Duration::from_secs(second)));
        assert_eq!(lines, [true, false, true, false, true, false]);
        let lines = (0..1000).filter(|peer| logged.add(Protocol::Rpc, &peer.to_string(), start + LOG_INTERVAL));
        assert_eq!(lines.count(), MAX_PEERS - 2);
    }
}
