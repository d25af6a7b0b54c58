//! Answers a heartbeat that brings nothing new without openraft's core. Each barrier causes one.
//!
//! The answer confirms that this server supports no later leader. The stored vote shows that, because a server stores a vote before
//! it grants it or acknowledges that leader's entries. So no read depends on [`RENEWAL`] or on a clock.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::{LogId, Vote};

/// After this time, the core gets the next heartbeat, and renews the leader's lease. It is small beside that lease.
const RENEWAL: Duration = Duration::from_millis(20);

/// What a follower knows after it has accepted a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Append {
    pub leader: Vote,
    pub last: Option<LogId>,
    pub committed: Option<LogId>,
}

/// The last request that the core has accepted, and its arrival.
#[derive(Default)]
pub(in crate::raft) struct LastAppend(Mutex<Option<(Append, Instant)>>);

impl LastAppend {
    pub(super) fn set(&self, accepted: Append, arrival: Instant) {
        *self.0.lock() = Some((accepted, arrival));
    }

    /// The caller must read `stored_vote` after the arrival of the request.
    pub(super) fn covers(&self, request: Append, arrival: Instant, stored_vote: Option<Vote>) -> bool {
        let is_repeated = self.0.lock().is_some_and(|(last, at)| last == request && arrival < at + RENEWAL);
        is_repeated && stored_vote == Some(request.leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quick_repetition_by_the_present_leader_is_covered() {
        let leader = Vote::new_committed(1, 1);
        let id = |index| Some(LogId::new(leader.leader_id, index));
        let accepted = Append { leader, last: id(5), committed: id(4) };
        let now = Instant::now();
        let last = LastAppend::default();
        assert!(!last.covers(accepted, now, Some(leader)));

        last.set(accepted, now);
        for (case, request, arrival, stored_vote, expected) in [
            ("the same", accepted, now, leader, true),
            ("a later vote", accepted, now, Vote::new(2, 3), false),
            ("a due renewal", accepted, now + RENEWAL, leader, false),
            ("a commit", Append { committed: id(5), ..accepted }, now, leader, false),
            ("an entry", Append { last: id(6), ..accepted }, now, leader, false),
        ] {
            assert_eq!(last.covers(request, arrival, Some(stored_vote)), expected, "{case}");
        }
    }
}
