//! The content of the last heartbeat: the leader, the servers, and the age of the view.

use std::time::Duration;

use lictor_backend::forward::BETTER_SERVER_AGE;
use lictor_proto::internal::Heartbeat;
use lictor_registry::view::{Age, AgeTracker, Confirmation, Contact, Reader, SenderClock};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

/// The state according to the last heartbeat. It is kept when all servers are lost, and ages.
pub struct ServerContact {
    state: Mutex<HeartbeatState>,
    reader: Reader,
    silence_limit: Duration,
    /// The leader's RPC address from the last heartbeat.
    leader: watch::Sender<Option<String>>,
}

struct HeartbeatState {
    /// The time of the last contact with a leader, not counting `initial_silence`.
    leader_at: Instant,
    /// How long before the start of this process that contact was.
    initial_silence: Duration,
    view: AgeTracker,
    stream: Stream,
    /// Whether the view has not kept up since the last move for a slow link. The slow link is then this host's own.
    has_moved_in_vain: bool,
    known_leader: bool,
    peers: Vec<String>,
}

/// What holds only for the current stream.
#[derive(Default)]
struct Stream {
    /// The time of its last heartbeat.
    heartbeat_at: Option<Instant>,
    clock: SenderClock,
    /// Whether its indexes belong to a state that has not replaced the view yet.
    has_other_lineage: bool,
    /// The index of the view at its first heartbeat.
    first_index: Option<u64>,
    /// Whether the view was young at one of its heartbeats.
    has_kept_up: bool,
}

/// The most server addresses accepted from one heartbeat.
const MAX_PEERS: usize = 64;

impl ServerContact {
    /// Creates an empty contact for this view. After `silence_limit` without a heartbeat, no leader is known.
    pub fn new(reader: Reader, silence_limit: Duration) -> Self {
        let state = HeartbeatState {
            leader_at: Instant::now(),
            initial_silence: Duration::ZERO,
            view: AgeTracker::new(Instant::now()),
            stream: Stream::default(),
            has_moved_in_vain: false,
            known_leader: false,
            peers: Vec::new(),
        };
        Self { state: Mutex::new(state), reader, silence_limit, leader: watch::Sender::default() }
    }

    /// Sets the age of a view loaded from disk.
    pub fn set_initial_age(&self, age: Age) {
        let mut state = self.state();
        state.initial_silence = age.assumed();
        state.view.confirm(Confirmation { index: 0, at: Instant::now(), age }, 0);
    }

    /// Records whether the indexes in the stream's heartbeats belong to another lineage than the view.
    pub fn expect_other_lineage(&self, is_other: bool) {
        let mut state = self.state();
        if is_other && !state.stream.has_other_lineage {
            state.view.forget_waiting();
        }
        state.stream.has_other_lineage = is_other;
    }

    /// Stores a heartbeat.
    pub fn record(&self, heartbeat: Heartbeat) {
        let now = Instant::now();
        let mut state = self.state();
        state.stream.heartbeat_at = Some(now);
        state.known_leader = heartbeat.known_leader;
        if heartbeat.known_leader {
            let leader_at = now.checked_sub(Duration::from_millis(heartbeat.leader_contact_ms)).unwrap_or(now);
            state.leader_at = state.leader_at.max(leader_at);
            state.initial_silence = Duration::ZERO;
        }

        // A server without a state, or one that refuses the stream, confirms nothing.
        if heartbeat.index > 0 {
            let at = state.stream.clock.sent_at(heartbeat.clock_ms, now);
            let reached = self.reached(&state);
            state.view.confirm(Confirmation { index: heartbeat.index, at, age: heartbeat.age() }, reached);
            state.stream.first_index.get_or_insert(reached);
            if reached > 0 && state.view.age(reached, now) < Age::Known(BETTER_SERVER_AGE) {
                state.stream.has_kept_up = true;
                state.has_moved_in_vain = false;
            }
        }

        let leader = Some(heartbeat.leader).filter(|leader| !leader.is_empty());
        self.leader.send_if_modified(|known| std::mem::replace(known, leader.clone()) != leader);
        state.peers = heartbeat.servers;
        state.peers.truncate(MAX_PEERS);
    }

    /// Records the end of the stream. No leader is known until another one is open.
    pub fn record_stream_end(&self) {
        let mut state = self.state();
        if std::mem::take(&mut state.stream).has_other_lineage {
            state.view.forget_waiting();
        }
    }

    /// Whether a leader is known, and the age of the view.
    pub fn contact(&self) -> Contact {
        let mut state = self.state();
        let now = Instant::now();
        let is_recent = state.stream.heartbeat_at.is_some_and(|heartbeat_at| now - heartbeat_at < self.silence_limit);
        let silence = (now - state.leader_at).saturating_add(state.initial_silence);
        let reached = self.reached(&state);
        // The servers answer in place of a withheld view.
        let age = if self.reader.is_withheld() { Age::Known(silence) } else { state.view.age(reached, now) };
        let known_leader = is_recent && state.known_leader;
        Contact { known_leader, has_server: is_recent, silence, age, has_undecided_writes: false }
    }

    /// Records that the stream moves, because its link seems slow.
    pub fn record_move(&self) {
        self.state().has_moved_in_vain = true;
    }

    /// The age of the view, as far as another server may reduce it.
    pub fn setback(&self) -> Duration {
        let state = self.state();
        // A whole state takes as long from any server, and changes the index only at its end.
        let has_advanced = state.stream.first_index.is_some_and(|first| self.reached(&state) > first);
        if state.has_moved_in_vain || !(state.stream.has_kept_up || has_advanced) {
            return Duration::ZERO;
        }
        drop(state);
        self.contact().age.assumed()
    }

    /// The index of the view, in the lineage of the stream.
    fn reached(&self, state: &HeartbeatState) -> u64 {
        if state.stream.has_other_lineage { 0 } else { self.reader.load().index().0 }
    }

    /// The leader's RPC address from the last heartbeat.
    pub fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Watches the leader's address.
    pub fn leader_changes(&self) -> watch::Receiver<Option<String>> {
        self.leader.subscribe()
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
    use lictor_registry::{
        model::Index,
        state::Loader,
        view::{self, Writer},
    };
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn known(seconds: u32) -> Age {
        Age::Known(seconds * SECOND)
    }

    fn reach(view: &mut Writer, index: u64) {
        view.replace(Loader::default().finish(Index(index)));
    }

    /// The view has the index 1.
    fn contact_with_limit(silence_limit: Duration) -> (ServerContact, Writer) {
        let (mut view, reader) = view::new();
        reach(&mut view, 1);
        (ServerContact::new(reader, silence_limit), view)
    }

    fn contact() -> (ServerContact, Writer) {
        contact_with_limit(60 * SECOND)
    }

    fn heartbeat(leader: &str, leader_contact_ms: u64) -> Heartbeat {
        let servers = vec!["a".into(), "b".into()];
        let known_leader = !leader.is_empty();
        Heartbeat { index: 1, leader: leader.into(), known_leader, servers, leader_contact_ms, ..Heartbeat::default() }
    }

    #[test]
    fn a_leader_is_known_while_the_stream_names_one() {
        let (contact, _view) = contact();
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
        let (contact, _view) = contact();
        contact.set_initial_age(Age::Known(hour));
        assert!(contact.contact().silence >= hour);
        contact.record(heartbeat("", 0));
        assert!(contact.contact().silence >= hour);
        contact.record(heartbeat("a", 0));
        assert!(contact.contact().silence < hour);
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_from_a_server_without_a_leader_has_the_age_of_that_server() {
        for (stored_s, server_ms, expected) in [
            (None, 500_000, known(500)),
            (None, Age::Unknown.reported_ms(), Age::Unknown),
            (Some(7), 500_000, known(7)),
            (Some(7), Age::Unknown.reported_ms(), known(7)),
            (Some(900), 500_000, known(500)),
        ] {
            let (contact, _view) = contact();
            stored_s.into_iter().for_each(|stored_s| contact.set_initial_age(known(stored_s)));
            contact.record(heartbeat("", server_ms));
            assert_eq!(contact.contact().age, expected, "{stored_s:?} {server_ms}");
            contact.record(heartbeat("a", 0));
            assert_eq!(contact.contact().age, known(0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_that_overtakes_changes_or_was_delayed_is_no_progress() {
        let (contact, mut view) = contact();
        let sent = |index, second: u64| Heartbeat { index, clock_ms: second * 1000, ..heartbeat("a", 0) };
        contact.record(sent(1, 0));

        advance(10 * SECOND).await;
        contact.record(sent(2, 10));
        assert_eq!((contact.contact().age, contact.setback()), (known(10), 10 * SECOND));
        assert!(contact.contact().lags());

        advance(10 * SECOND).await;
        reach(&mut view, 2);
        assert_eq!(contact.contact().age, known(10));
        contact.record(sent(2, 12));
        assert_eq!(contact.contact().age.reported().as_secs(), 7);

        contact.record_stream_end();
        assert_eq!(contact.setback(), Duration::ZERO, "the next server gets its time");
    }

    #[tokio::test(start_paused = true)]
    async fn a_view_that_starts_behind_moves_once() {
        let (contact, mut view) = contact();
        contact.set_initial_age(known(100));
        for (index, expected_s) in [(2, 100), (3, 0)] {
            contact.record(Heartbeat { index: 9, ..heartbeat("a", 0) });
            assert_eq!(contact.setback(), Duration::ZERO, "it may be loading a whole state");
            reach(&mut view, index);
            assert_eq!(contact.setback(), expected_s * SECOND);
            contact.record_move();
            contact.record_stream_end();
        }

        contact.record(Heartbeat { index: 3, ..heartbeat("a", 0) });
        advance(4 * SECOND).await;
        assert_eq!(contact.setback(), 4 * SECOND, "it has kept up in between");
    }

    #[tokio::test(start_paused = true)]
    async fn an_index_of_another_lineage_counts_when_its_state_has_arrived() {
        let (contact, _view) = contact();
        contact.set_initial_age(known(100));
        contact.expect_other_lineage(true);
        contact.record(heartbeat("a", 0));
        assert_eq!(contact.contact().age, known(100));
        contact.expect_other_lineage(false);
        assert_eq!(contact.contact().age, known(0));
    }

    #[test]
    fn silence_is_no_leader() {
        let (contact, _view) = contact_with_limit(Duration::ZERO);
        contact.record(heartbeat("a", 0));
        assert!(!contact.contact().known_leader);
    }
}
