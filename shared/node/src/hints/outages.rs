//! Decides when an outage begins, and when its recovery ends. A view that lags has an outage too. Pure: the caller passes the time.

use std::time::Duration;

use lictor_base::backoff::slowdown;
use lictor_registry::{model::Index, state::OutageIndexes, view::Contact};
use tokio::time::Instant;

/// A shorter time without a leader is an election, a change of the server, or the start of this process. It ends
/// before the first answers of a restarted node (`first_contact`).
const GRACE: Duration = Duration::from_millis(800);
/// A leader that has been silent for so long gets no [`GRACE`]: it is about to mark hosts as failed.
const SILENCE: Duration = Duration::from_secs(3);
/// The length of a recovery in a small pool. It grows with the [`slowdown`] of the hosts' return, up to ten times.
const RECOVERY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Outage,
    Recovery,
}

/// An outage whose recovery has not ended.
struct Outage {
    /// The index of the view at its start.
    index: Index,
    /// The value of [`Outages::time_with_leader`] then.
    start: Duration,
}

pub(super) struct Outages {
    /// The oldest first. There are several if the leader is lost again during a recovery.
    recent: Vec<Outage>,
    phase: Phase,
    /// The clock of recoveries, which stands still without a leader.
    time_with_leader: Duration,
    observed_at: Instant,
    lost_at: Option<Instant>,
    /// The last index of the view during an outage.
    last_index: Index,
}

impl Outages {
    pub fn new(now: Instant) -> Self {
        Self {
            recent: Vec::new(),
            phase: Phase::Recovery,
            time_with_leader: Duration::ZERO,
            observed_at: now,
            lost_at: None,
            last_index: Index(0),
        }
    }

    /// Returns `None` in normal operation. `index` is that of the view.
    pub fn observe(
        &mut self,
        contact: Contact,
        index: Index,
        members: usize,
        now: Instant,
    ) -> Option<(Phase, OutageIndexes)> {
        let elapsed = now - std::mem::replace(&mut self.observed_at, now);
        if contact.is_current() {
            self.lost_at = None;
            self.phase = Phase::Recovery;
            self.time_with_leader += elapsed;
            self.recent.retain(|outage| self.time_with_leader - outage.start < RECOVERY * slowdown(members));
        } else if self.is_outage(contact, now) {
            if self.phase != Phase::Outage {
                self.recent.push(Outage { index, start: self.time_with_leader });
            }
            self.phase = Phase::Outage;
            self.last_index = index;
        }

        if self.recent.is_empty() {
            return None;
        }
        let start = self.recent.iter().map(|outage| outage.index).find(|index| *index > Index(0));
        let end = (self.phase == Phase::Recovery).then_some(self.last_index);
        Some((self.phase, OutageIndexes { start, end }))
    }

    /// When an outage begins unless a leader is found. `None` while there is a leader.
    pub fn end_of_grace(&self) -> Option<Instant> {
        self.lost_at.map(|lost_at| lost_at + GRACE)
    }

    fn is_outage(&mut self, contact: Contact, now: Instant) -> bool {
        let lost_at = *self.lost_at.get_or_insert(now);
        let had_leader = !self.time_with_leader.is_zero();
        now - lost_at >= GRACE || (had_leader && contact.silence >= SILENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each event has its second, which is also the view's index, and the seconds of silence if no leader is known.
    fn after(events: &[(u64, Option<u64>)], members: usize) -> Option<(Phase, Option<u64>, Option<u64>)> {
        let start = Instant::now();
        let mut outages = Outages::new(start);
        let mut last = None;
        for (second, silence) in events {
            let contact = Contact::new(silence.is_none(), Duration::from_secs(silence.unwrap_or(0)));
            last = outages.observe(contact, Index(*second), members, start + Duration::from_secs(*second));
        }
        last.map(|(phase, indexes)| (phase, indexes.start.map(|index| index.0), indexes.end.map(|index| index.0)))
    }

    #[test]
    fn neither_an_election_nor_a_start_is_an_outage() {
        assert_eq!(after(&[(1, None), (2, Some(1)), (3, None)], 5), None);
        assert_eq!(after(&[(1, Some(3600))], 5), None);
        assert_eq!(after(&[(1, Some(3600)), (2, Some(3601))], 5), Some((Phase::Outage, Some(2), None)));
        assert_eq!(after(&[(1, None), (5, Some(4))], 5), Some((Phase::Outage, Some(5), None)));
    }

    #[test]
    fn a_view_that_lags_has_an_outage() {
        let start = Instant::now();
        let mut outages = Outages::new(start);
        for (second, age_s, expected) in
            [(1, 1, None), (2, 2, None), (9, 9, Some(Phase::Outage)), (10, 1, Some(Phase::Recovery))]
        {
            let contact = Contact::new(true, Duration::from_secs(age_s));
            let phase = outages.observe(contact, Index(1), 5, start + Duration::from_secs(second));
            assert_eq!(phase.map(|(phase, _)| phase), expected, "second {second}");
        }
    }

    #[test]
    fn a_recovery_ends_later_in_a_large_pool() {
        let at = |second, members| after(&[(1, None), (5, Some(4)), (900, Some(899)), (second, None)], members);
        let recovery = Some((Phase::Recovery, Some(5), Some(900)));
        assert_eq!([at(929, 5), at(930, 5), at(1199, 5000), at(1200, 5000)], [recovery, None, recovery, None]);
    }

    #[test]
    fn each_outage_has_its_own_recovery() {
        let at = |second| after(&[(1, None), (5, Some(4)), (25, None), (100, Some(75)), (second, None)], 5);
        assert_eq!(at(109), Some((Phase::Recovery, Some(5), Some(100))));
        assert_eq!(at(110), Some((Phase::Recovery, Some(100), Some(100))));
        assert_eq!(at(130), None);
    }
}
