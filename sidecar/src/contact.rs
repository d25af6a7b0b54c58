//! The content of the last heartbeat: the leader, the servers, and the age of the view.

use std::{net::SocketAddr, time::Duration};

use lictor_proto::internal::Heartbeat;
use lictor_registry::{level::ClusterLevel, view::Contact};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

/// The state according to the last heartbeat. It is kept when all servers are lost, and ages.
#[derive(Debug)]
pub struct ServerContact {
    heard: Mutex<HeartbeatState>,
    silence_limit: Duration,
    /// The leader's RPC address from the last heartbeat.
    leader: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct HeartbeatState {
    /// The time of the last contact with a leader, not counting `earlier`.
    leader_at: Instant,
    /// How long before the start of this process that contact was.
    earlier: Duration,
    /// The time of the last heartbeat, while a stream is open.
    at: Option<Instant>,
    /// The server of the current stream, once it has everything that the view has.
    server: Option<SocketAddr>,
    known_leader: bool,
    level: ClusterLevel,
    peers: Vec<String>,
}

/// The most server addresses accepted from one heartbeat.
const MAX_PEERS: usize = 64;

impl ServerContact {
    /// Creates an empty contact. After `silence_limit` without a heartbeat, no leader is known.
    pub fn new(silence_limit: Duration) -> Self {
        let leader_at = Instant::now();
        let at = None;
        let earlier = Duration::ZERO;
        let peers = Vec::new();
        let heard = HeartbeatState {
            leader_at,
            earlier,
            at,
            server: None,
            known_leader: false,
            level: ClusterLevel::V1,
            peers,
        };
        Self { heard: Mutex::new(heard), silence_limit, leader: watch::Sender::default() }
    }

    /// Sets the age of a view loaded from disk: the time since the last contact with a leader.
    #[must_use]
    pub fn of_earlier_life(self, age: Duration) -> Self {
        self.heard().earlier = age;
        self
    }

    /// Records that the server of the current stream has everything that the view has.
    pub fn follow(&self, server: SocketAddr) {
        self.heard().server = Some(server);
    }

    /// That server, if it knows a leader. Otherwise it may be cut off from the others.
    pub fn followed(&self) -> Option<SocketAddr> {
        let heard = self.heard();
        heard.server.filter(|_| heard.known_leader)
    }

    /// Stores a heartbeat.
    pub fn record(&self, heartbeat: Heartbeat) {
        let now = Instant::now();
        let mut heard = self.heard();
        heard.at = Some(now);
        heard.known_leader = heartbeat.known_leader;
        heard.level = heartbeat.cluster_level();
        let leader = Some(heartbeat.leader).filter(|leader| !leader.is_empty());
        self.leader.send_if_modified(|known| std::mem::replace(known, leader.clone()) != leader);
        heard.peers = heartbeat.servers;
        heard.peers.truncate(MAX_PEERS);
        if heartbeat.known_leader {
            let spoken = now.checked_sub(Duration::from_millis(heartbeat.leader_contact_ms)).unwrap_or(now);
            heard.leader_at = heard.leader_at.max(spoken);
            heard.earlier = Duration::ZERO;
        }
    }

    /// Records the end of the stream. No leader is known until another one is open.
    pub fn lose(&self) {
        let mut heard = self.heard();
        heard.at = None;
        heard.server = None;
    }

    /// Whether a leader is known, and the age of the view.
    pub fn contact(&self) -> Contact {
        let heard = self.heard();
        let lively = heard.at.is_some_and(|at| at.elapsed() < self.silence_limit);
        Contact {
            known_leader: lively && heard.known_leader,
            last: heard.leader_at.elapsed().saturating_add(heard.earlier),
        }
    }

    /// The leader's RPC address from the last heartbeat.
    pub fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Watches that address.
    pub fn leader_changes(&self) -> watch::Receiver<Option<String>> {
        self.leader.subscribe()
    }

    /// The cluster's level at the last heartbeat.
    pub fn level(&self) -> ClusterLevel {
        self.heard().level
    }

    /// The RPC addresses of the voters from the last heartbeat.
    pub fn peers(&self) -> Vec<String> {
        self.heard().peers.clone()
    }

    fn heard(&self) -> MutexGuard<'_, HeartbeatState> {
        self.heard.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heartbeat(leader: &str, leader_contact_ms: u64) -> Heartbeat {
        let servers = vec!["a".into(), "b".into()];
        let known_leader = !leader.is_empty();
        let leader = leader.into();
        Heartbeat {
            access: None,
            index: 1,
            leader,
            known_leader,
            servers,
            leader_contact_ms,
            server_ids: vec![1, 2],
            instances: Some(0),
            ..Heartbeat::default()
        }
    }

    #[test]
    fn age_is_the_time_since_the_last_leader_contact() {
        let contact = ServerContact::new(Duration::from_secs(60));
        assert!(!contact.contact().known_leader);
        contact.record(heartbeat("a", 0));
        assert!(contact.contact().known_leader && contact.contact().last < Duration::from_secs(30));
        assert_eq!((contact.leader(), contact.peers().len()), (Some("a".into()), 2));
        contact.record(heartbeat("", 0));
        assert_eq!((contact.leader(), contact.contact().known_leader), (None, false));
        contact.record(heartbeat("b", u64::MAX));
        assert!(contact.contact().known_leader);
        contact.lose();
        assert!(!contact.contact().known_leader);
        assert_eq!(contact.leader(), Some("b".into()), "whom to try first is remembered");
    }

    #[test]
    fn stored_age_counts_until_the_first_leader_contact() {
        let hour = Duration::from_secs(3600);
        let contact = ServerContact::new(Duration::from_secs(60)).of_earlier_life(hour);
        assert!(contact.contact().last >= hour);
        contact.record(heartbeat("", 0));
        assert!(contact.contact().last >= hour);
        contact.record(heartbeat("a", 0));
        assert!(contact.contact().last < hour);
    }

    #[test]
    fn server_is_followed_while_it_reports_a_leader() {
        let contact = ServerContact::new(Duration::from_secs(60));
        let server = "127.0.0.1:8300".parse().unwrap();
        contact.follow(server);
        assert_eq!(contact.followed(), None);
        for (leader, followed) in [("a", Some(server)), ("", None), ("a", Some(server))] {
            contact.record(heartbeat(leader, 0));
            assert_eq!(contact.followed(), followed);
        }
        contact.lose();
        assert_eq!(contact.followed(), None);
    }

    #[test]
    fn silence_is_no_leader() {
        let contact = ServerContact::new(Duration::ZERO);
        contact.record(heartbeat("a", 0));
        assert!(!contact.contact().known_leader);
    }
}
