//! This server's contact with a leader, and the age of its view. Heartbeats go on while a disk hangs or a link is full, so these differ.
//!
//! A follower's view is confirmed by the commit index in the leader's requests. A leader's view is confirmed by its majority.

use std::time::Duration;

use lictor_registry::view::{Age, AgeTracker, Confirmation, Reader, SenderClock};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{LogId, Vote, format::Stamp};

pub(super) struct LeaderContact {
    reader: Reader,
    started: Instant,
    lease: Duration,
    state: Mutex<State>,
}

struct State {
    /// The time of the last contact with a leader or, as the leader, with a majority.
    heard: Option<Instant>,
    /// Uses the indexes of the log.
    view: AgeTracker,
    /// The last leader, whose process has the clock.
    leader: Option<Vote>,
    clock: SenderClock,
}

impl LeaderContact {
    /// `lease` is the time for which a majority's confirmation excludes another leader.
    pub fn new(reader: Reader, lease: Duration) -> Self {
        let started = Instant::now();
        let state = State { heard: None, view: AgeTracker::new(started), leader: None, clock: SenderClock::default() };
        Self { reader, started, lease, state: Mutex::new(state) }
    }

    /// The time since the last contact; `None` before the first one.
    pub fn silence(&self) -> Option<Duration> {
        self.state.lock().heard.map(|at| at.elapsed())
    }

    pub fn is_within_lease(&self) -> bool {
        self.silence().is_some_and(|silence| silence < self.lease)
    }

    pub fn since_start(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn age(&self) -> Age {
        self.state.lock().view.age(self.reader.load().log_index(), Instant::now())
    }

    /// Records a message of a leader.
    pub fn record_message(&self) {
        self.state.lock().heard = Some(Instant::now());
    }

    /// Records that a majority has confirmed this server as the leader, `ago`. `has_every_commit` is about its view.
    pub fn record_majority(&self, ago: Duration, has_every_commit: bool) {
        let Some(at) = Instant::now().checked_sub(ago) else { return };
        let mut state = self.state.lock();
        state.heard = state.heard.max(Some(at));
        if has_every_commit {
            state.view.confirm(Confirmation { index: 0, at, age: Age::Known(Duration::ZERO) }, 0);
        }
    }

    /// Records that the view is at most this old.
    pub fn confirm_view(&self, age: Age) {
        self.state.lock().view.confirm(Confirmation { index: 0, at: Instant::now(), age }, 0);
    }

    /// Records a request of a leader that has just arrived.
    pub fn confirm_commit(&self, leader: Vote, committed: Option<LogId>, stamp: Stamp) {
        let mut state = self.state.lock();
        if state.leader.replace(leader) != Some(leader) {
            state.clock = SenderClock::default();
        }
        let at = state.clock.sent_at(stamp.clock_ms, Instant::now());

        // Until it has committed an entry of its own, a leader does not know what its predecessor has committed.
        let Some(committed) = committed.filter(|committed| committed.leader_id == leader.leader_id) else { return };
        let age = Age::from_reported(Duration::from_millis(stamp.age_ms));
        state.view.confirm(Confirmation { index: committed.index, at, age }, self.reader.load().log_index());
    }

    /// The stamp for a request. A leader that is cut off with a minority keeps sending heartbeats to that minority.
    pub fn stamp(&self) -> Stamp {
        let now = Instant::now();
        let silence = now - self.state.lock().heard.unwrap_or(self.started);
        let age = if silence <= self.lease { Duration::ZERO } else { silence };
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Stamp { clock_ms: milliseconds(now - self.started), age_ms: milliseconds(age) }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{model::Index, state::Loader, view};
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn only_a_confirmed_leader_with_a_reached_commit_renews_the_view() {
        let former = Vote::new_committed(1, 1);
        let leader = Vote::new_committed(2, 2);
        // The view has the index 5, and is a minute old.
        for (case, of_term, index, age_ms, expected_s) in [
            ("current", leader, 5, 0, 0),
            ("behind", leader, 6, 0, 60),
            ("a new leader", former, 5, 0, 60),
            ("a leader without a majority", leader, 5, 7000, 7),
        ] {
            let (mut writer, reader) = view::new();
            writer.replace(Loader::default().finish(Index(5)));
            let contact = LeaderContact::new(reader, SECOND);
            contact.confirm_view(Age::Known(60 * SECOND));

            let stamp = Stamp { clock_ms: 0, age_ms };
            contact.confirm_commit(leader, Some(LogId::new(of_term.leader_id, index)), stamp);
            assert_eq!(contact.age(), Age::Known(expected_s * SECOND), "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stamp_has_an_age_after_the_lease() {
        let contact = LeaderContact::new(view::new().1, SECOND);
        contact.record_majority(Duration::ZERO, true);
        for expected in [Stamp { clock_ms: 1000, age_ms: 0 }, Stamp { clock_ms: 2000, age_ms: 2000 }] {
            advance(SECOND).await;
            assert_eq!(contact.stamp(), expected);
        }
    }
}
