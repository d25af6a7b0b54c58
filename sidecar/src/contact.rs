//! The content of the last heartbeat: the leader, the servers, and the age of the view.

use std::{net::SocketAddr, time::Duration};

use lictor_proto::internal::Heartbeat;
use lictor_registry::{
    level::ClusterLevel,
    view::{Age, Contact},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

/// The state according to the last heartbeat. It is kept when all servers are lost, and ages.
#[derive(Debug)]
pub struct ServerContact {
    state: Mutex<HeartbeatState>,
    silence_limit: Duration,
    /// The leader's RPC address from the last heartbeat.
    leader: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct HeartbeatState {
    /// The time of the last contact with a leader, not counting `initial_age`.
    leader_at: Instant,
    /// How long before the start of this process that contact was.
    initial_age: Duration,
    /// A moment, and the age of the view at that moment. `None` before the first state.
    age: Option<(Instant, Age)>,
    /// The time of the last heartbeat, while a stream is open.
    heartbeat_at: Option<Instant>,
    /// The server of the current stream, once it has everything that the view has.
    server: Option<SocketAddr>,
    known_leader: bool,
    level: ClusterLevel,
    peers: Vec<String>,
}

impl HeartbeatState {
    fn age(&self, now: Instant) -> Option<Age> {
        self.age.map(|(at, age)| age.after(now - at))
    }
}

/// The most server addresses accepted from one heartbeat.
const MAX_PEERS: usize = 64;

impl ServerContact {
    /// Creates an empty contact. After `silence_limit` without a heartbeat, no leader is known.
    pub fn new(silence_limit: Duration) -> Self {
        let state = HeartbeatState {
            leader_at: Instant::now(),
            initial_age: Duration::ZERO,
            age: None,
            heartbeat_at: None,
            server: None,
            known_leader: false,
            level: ClusterLevel::V1,
            peers: Vec::new(),
        };
        Self { state: Mutex::new(state), silence_limit, leader: watch::Sender::default() }
    }

    /// Sets the age of a view loaded from disk: the time since the last contact with a leader.
    #[must_use]
    pub fn with_initial_age(self, age: Duration) -> Self {
        self.state().initial_age = age;
        self.state().age = Some((Instant::now(), Age::Known(age)));
        self
    }

    /// Records that the server of the current stream has everything that the view has.
    pub fn follow(&self, server: SocketAddr) {
        self.state().server = Some(server);
    }

    /// The server of the current stream, if it has reached the view and knows a leader. Otherwise it may be cut off
    /// from the others.
    pub fn followed(&self) -> Option<SocketAddr> {
        let state = self.state();
        state.server.filter(|_| state.known_leader)
    }

    /// Stores a heartbeat.
    pub fn record(&self, heartbeat: Heartbeat) {
        let now = Instant::now();
        let mut state = self.state();
        state.heartbeat_at = Some(now);
        state.known_leader = heartbeat.known_leader;
        state.level = heartbeat.cluster_level();

        let leader = Some(heartbeat.leader).filter(|leader| !leader.is_empty());
        self.leader.send_if_modified(|known| std::mem::replace(known, leader.clone()) != leader);
        state.peers = heartbeat.servers;
        state.peers.truncate(MAX_PEERS);

        if heartbeat.known_leader {
            let leader_at = now.checked_sub(Duration::from_millis(heartbeat.leader_contact_ms)).unwrap_or(now);
            state.leader_at = state.leader_at.max(leader_at);
            state.initial_age = Duration::ZERO;
        } else if heartbeat.index == 0 {
            return;
        }

        let of_server = match heartbeat.leader_contact_ms {
            // Servers up to 0.3.0 send this if they have had no leader since their start.
            0 if !heartbeat.known_leader => Age::Unknown,
            age_ms => Age::from_reported(Duration::from_millis(age_ms)),
        };
        // The view takes the server's state only if that is newer.
        state.age = Some((now, state.age(now).map_or(of_server, |own| own.min(of_server))));
    }

    /// Records the end of the stream. No leader is known until another one is open.
    pub fn record_stream_end(&self) {
        let mut state = self.state();
        state.heartbeat_at = None;
        state.server = None;
    }

    /// Whether a leader is known, and the age of the view.
    pub fn contact(&self) -> Contact {
        let state = self.state();
        let now = Instant::now();
        let is_recent = state.heartbeat_at.is_some_and(|heartbeat_at| now - heartbeat_at < self.silence_limit);
        let silence = (now - state.leader_at).saturating_add(state.initial_age);
        Contact {
            known_leader: is_recent && state.known_leader,
            silence,
            age: state.age(now).unwrap_or(Age::Known(silence)),
        }
    }

    /// The leader's RPC address from the last heartbeat.
    pub fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Watches the leader's address.
    pub fn leader_changes(&self) -> watch::Receiver<Option<String>> {
        self.leader.subscribe()
    }

    /// The cluster's level at the last heartbeat.
    pub fn level(&self) -> ClusterLevel {
        self.state().level
    }

    /// The RPC addresses of the voters from the last heartbeat.
    pub fn peers(&self) -> Vec<String> {
        self.state().peers.clone()
    }

    fn state(&self) -> MutexGuard<'_, HeartbeatState> {
        self.state.lock()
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
        assert!(contact.contact().known_leader && contact.contact().silence < Duration::from_secs(30));
        assert_eq!((contact.leader(), contact.peers().len()), (Some("a".into()), 2));
        contact.record(heartbeat("", 0));
        assert_eq!((contact.leader(), contact.contact().known_leader), (None, false));
        contact.record(heartbeat("b", u64::MAX));
        assert!(contact.contact().known_leader);
        contact.record_stream_end();
        assert!(!contact.contact().known_leader);
        assert_eq!(contact.leader(), Some("b".into()), "whom to try first is remembered");
    }

    #[test]
    fn stored_age_counts_until_the_first_leader_contact() {
        let hour = Duration::from_secs(3600);
        let contact = ServerContact::new(Duration::from_secs(60)).with_initial_age(hour);
        assert!(contact.contact().silence >= hour);
        contact.record(heartbeat("", 0));
        assert!(contact.contact().silence >= hour);
        contact.record(heartbeat("a", 0));
        assert!(contact.contact().silence < hour);
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_from_a_server_without_a_leader_has_the_age_of_that_server() {
        let known = |seconds| Age::Known(Duration::from_secs(seconds));
        for (stored_s, server_ms, expected) in [
            (None, 500_000, known(500)),
            (None, 0, Age::Unknown),
            (None, Age::Unknown.reported_ms(), Age::Unknown),
            (Some(7), 500_000, known(7)),
            (Some(7), 0, known(7)),
            (Some(900), 500_000, known(500)),
        ] {
            let mut contact = ServerContact::new(Duration::from_secs(60));
            if let Some(stored_s) = stored_s {
                contact = contact.with_initial_age(Duration::from_secs(stored_s));
            }
            contact.record(heartbeat("", server_ms));
            assert_eq!(contact.contact().age, expected, "{stored_s:?} {server_ms}");
            contact.record(heartbeat("a", 0));
            assert_eq!(contact.contact().age, known(0));
        }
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
        contact.record_stream_end();
        assert_eq!(contact.followed(), None);
    }

    #[test]
    fn silence_is_no_leader() {
        let contact = ServerContact::new(Duration::ZERO);
        contact.record(heartbeat("a", 0));
        assert!(!contact.contact().known_leader);
    }
}
