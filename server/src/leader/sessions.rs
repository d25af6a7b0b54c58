//! Session expiry: the leader destroys sessions whose TTL has passed without a renewal.
//!
//! A renewal is not a write: it only moves a deadline in the leader's memory ([`SessionTimers`]). The
//! deadline is half a TTL later than the TTL requires, to allow for a renewal in flight. A new leader
//! knows of no renewals and starts all deadlines again. So a session outlives its last renewal by at
//! least its TTL, and by less than twice its TTL while the leader stays the same. Expiry is an
//! ordinary command, so the locks of a session are released at the same index on all servers.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_registry::{
    command::{Command, SessionCommand},
    model::{Index, Session},
    state::{State, Topic},
    view::Reader,
};
use lictor_telemetry::metrics::consul::SESSION_TTLS;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use super::{MAX_CONCURRENT_PROPOSALS, catch_up};
use crate::raft::RaftNode;

/// The time between two checks. Small compared to the shortest TTL, 10 s.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The deadlines of all sessions with a TTL, on the leader only.
pub struct SessionTimers {
    reader: Reader,
    /// `None` unless this server is the leader and has caught up.
    deadlines: Mutex<Option<Deadlines>>,
}

#[derive(Default)]
struct Deadlines {
    by_session: HashMap<Uuid, Instant>,
    /// The index at which the registry was last restored. A restore starts all deadlines again.
    restored: Index,
    /// The index of the sessions that `by_session` has.
    index: Index,
}

impl SessionTimers {
    /// Creates the timers for a server with this view.
    pub fn new(reader: Reader) -> Arc<Self> {
        Arc::new(Self { reader, deadlines: Mutex::default() })
    }

    fn deadlines(&self) -> MutexGuard<'_, Option<Deadlines>> {
        self.deadlines.lock()
    }

    /// Renews a session. Returns whether it exists, or `None` if this server does not keep the deadlines.
    pub fn renew(&self, id: Uuid) -> Option<bool> {
        let mut deadlines = self.deadlines();
        let deadlines = deadlines.as_mut()?;
        let state = self.reader.load_full();
        let session = state.session(id);
        if let Some(session) = session.filter(|session| !session.ttl.is_zero()) {
            deadlines.by_session.insert(id, deadline(session, Instant::now()));
        }
        Some(session.is_some())
    }

    /// Adds and removes deadlines to match the state. Returns the expired sessions.
    fn update(&self, state: &State, now: Instant) -> Vec<Uuid> {
        let mut deadlines = self.deadlines();
        let Deadlines { by_session: deadlines, restored, index } = deadlines.get_or_insert_default();
        if std::mem::replace(restored, state.restored()) != state.restored() {
            deadlines.clear();
        }
        let current_index = state.index_of(&Topic::Sessions);
        if std::mem::replace(index, current_index) != current_index {
            deadlines.retain(|id, _| state.session(*id).is_some());
            for session in state.sessions().filter(|session| !session.ttl.is_zero()) {
                deadlines.entry(session.id).or_insert_with(|| deadline(session, now));
            }
        }

        SESSION_TTLS.set(deadlines.len());
        let mut expired: Vec<Uuid> =
            deadlines.iter().filter(|(_, deadline)| **deadline <= now).map(|(id, _)| *id).collect();
        expired.sort_unstable();
        expired
    }

    /// Drops all deadlines, because this server is no longer the leader.
    fn clear(&self) {
        *self.deadlines() = None;
    }
}

fn deadline(session: &Session, now: Instant) -> Instant {
    now + session.ttl + session.ttl / 2
}

/// Starts the task that expires sessions while this server is the leader.
pub fn start(timers: Arc<SessionTimers>, raft: RaftNode, reader: Reader, tasks: &Tasks) {
    tasks.spawn_loop("session timers", async move { run(&timers, &raft, &reader).await });
}

async fn run(timers: &SessionTimers, raft: &RaftNode, reader: &Reader) {
    // A new leader first catches up, because a session that its view lacks could not be renewed.
    let mut has_caught_up = false;
    loop {
        if !raft.is_leader() {
            timers.clear();
            has_caught_up = false;
        } else if has_caught_up || catch_up(raft, reader).await.is_ok() {
            has_caught_up = true;
            destroy_expired(timers, raft, &reader.load_full()).await;
        }
        next_tick(CHECK_INTERVAL).await;
    }
}

async fn destroy_expired(timers: &SessionTimers, raft: &RaftNode, state: &State) {
    let expired = timers.update(state, Instant::now());
    let Some(first) = expired.first() else { return };
    tracing::info!(sessions = expired.len(), %first, "ending expired sessions");
    let ended = stream::iter(expired).for_each_concurrent(MAX_CONCURRENT_PROPOSALS, |id| async move {
        if let Err(error) = raft.propose(Command::Session(SessionCommand::Destroy(id))).await {
            tracing::debug!(%error, session = %id, "cannot end expired session; retrying");
        }
    });
    ended.await;
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        command::Registration,
        model::{Index, Node},
        view,
    };

    use super::*;

    fn with_session(id: u128, ttl: Duration) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        let node = Node { name: "n".into(), ..Node::default() };
        let register = Command::Register(Box::new(Registration { node, ..Registration::default() }));
        state.apply(Index(1), Time(0), &register);
        let session = Session { id: Uuid::from_u128(id), node: "n".into(), ttl, ..Session::default() };
        let create = Command::Session(SessionCommand::Create(Box::new(session)));
        assert!(state.apply(Index(2), Time(0), &create).outcome.is_done());
        state
    }

    #[test]
    fn a_session_ends_between_its_time_to_live_and_twice_that() {
        let ttl = Duration::from_secs(10);
        let state = with_session(1, ttl);
        let (mut writer, reader) = view::new();
        writer.replace(state.clone());
        let timers = SessionTimers::new(reader);
        let begun = Instant::now();
        assert_eq!(timers.renew(Uuid::from_u128(1)), None, "not the leader");
        assert!(timers.update(&state, begun).is_empty());
        assert!(timers.update(&state, begun + ttl).is_empty());
        assert_eq!(timers.update(&state, begun + 2 * ttl), [Uuid::from_u128(1)]);
        assert_eq!(timers.renew(Uuid::from_u128(2)), Some(false));
        assert_eq!(timers.renew(Uuid::from_u128(1)), Some(true));
        assert!(timers.update(&state, begun + ttl).is_empty());
        timers.clear();
        assert!(timers.update(&state, begun + 9 * ttl).is_empty(), "a new leader restarts all TTLs");
        assert!(timers.update(&StateWithKeys::default(), begun + 99 * ttl).is_empty());
    }

    #[test]
    fn without_a_time_to_live_a_session_stays() {
        let state = with_session(1, Duration::ZERO);
        let timers = SessionTimers::new(view::new().1);
        let begun = Instant::now();
        timers.update(&state, begun);
        assert!(timers.update(&state, begun + Duration::from_secs(1_000_000)).is_empty());
    }
}
