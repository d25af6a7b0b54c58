//! Decides when an outage begins, and when its recovery ends. A view that lags has an outage too. Pure: the caller passes the time.

use std::time::Duration;

use lictor_base::backoff::slowdown;
use lictor_registry::{model::Index, view::Contact};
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
    /// With the last index of the view in the outage.
    Recovery(Index),
}

impl Phase {
    pub fn outage_end(self) -> Option<Index> {
        match self {
            Self::Outage => None,
            Self::Recovery(index) => Some(index),
        }
    }
}

#[derive(Default)]
pub(super) struct Outages {
    phase: Option<Phase>,
    had_leader: bool,
    lost_at: Option<Instant>,
    /// The last moment of an outage whose recovery has not ended, and the index of the view then.
    last_outage: Option<(Instant, Index)>,
    /// The first index of a recovery that was read from a current view.
    caught_up: Option<Index>,
}

impl Outages {
    /// Returns `None` in normal operation. `index` is that of the view.
    pub fn observe(&mut self, contact: Contact, index: Index, members: usize, now: Instant) -> Option<Phase> {
        if contact.is_current() {
            // The index is read before the contact, so only a second observation proves that it is current.
            if self.phase != Some(Phase::Outage) {
                self.caught_up.get_or_insert(index);
            }
            self.had_leader = true;
            self.lost_at = None;
            self.last_outage.take_if(|(end, _)| now - *end >= RECOVERY * slowdown(members));
            self.phase = self.last_outage.map(|(_, index)| Phase::Recovery(index));
        } else if self.is_outage(contact, now) {
            self.last_outage = Some((now, index));
            self.phase = Some(Phase::Outage);
            self.caught_up = None;
        }
        self.phase
    }

    /// Whether the view has been current since the start of this process.
    pub fn had_leader(&self) -> bool {
        self.had_leader
    }

    pub fn caught_up(&self) -> Option<Index> {
        self.caught_up
    }

    /// When an outage begins unless a leader is found. `None` while there is a leader.
    pub fn end_of_grace(&self) -> Option<Instant> {
        self.lost_at.map(|lost_at| lost_at + GRACE)
    }

    fn is_outage(&mut self, contact: Contact, now: Instant) -> bool {
        let lost_at = *self.lost_at.get_or_insert(now);
        now - lost_at >= GRACE || (self.had_leader && contact.silence >= SILENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each event has its second, which is also the view's index, and the seconds of silence if no leader is known.
    fn after(events: &[(u64, Option<u64>)], members: usize) -> Option<Phase> {
        let start = Instant::now();
        let mut outages = Outages::default();
        let mut last = None;
        for (second, silence) in events {
            let contact = Contact::new(silence.is_none(), Duration::from_secs(silence.unwrap_or(0)));
            last = outages.observe(contact, Index(*second), members, start + Duration::from_secs(*second));
        }
        last
    }

    #[test]
    fn neither_an_election_nor_a_start_is_an_outage() {
        assert_eq!(after(&[(1, None), (2, Some(1)), (3, None)], 5), None);
        assert_eq!(after(&[(1, Some(3600))], 5), None);
        assert_eq!(after(&[(1, Some(3600)), (2, Some(3601))], 5), Some(Phase::Outage));
        assert_eq!(after(&[(1, None), (5, Some(4))], 5), Some(Phase::Outage));
    }

    #[test]
    fn a_view_that_lags_has_an_outage() {
        let start = Instant::now();
        let mut outages = Outages::default();
        for (second, age_s, expected) in
            [(1, 1, None), (2, 2, None), (9, 9, Some(Phase::Outage)), (10, 1, Some(Phase::Recovery(Index(1))))]
        {
            let contact = Contact::new(true, Duration::from_secs(age_s));
            let phase = outages.observe(contact, Index(1), 5, start + Duration::from_secs(second));
            assert_eq!(phase, expected, "second {second}");
        }
    }

    #[test]
    fn a_recovery_ends_later_in_a_large_pool() {
        let at = |second, members| after(&[(1, None), (5, Some(4)), (900, Some(899)), (second, None)], members);
        let recovery = Some(Phase::Recovery(Index(900)));
        assert_eq!([at(929, 5), at(930, 5), at(1199, 5000), at(1200, 5000)], [recovery, None, recovery, None]);
    }

    #[test]
    fn another_outage_begins_the_recovery_again() {
        let at = |second| after(&[(1, None), (5, Some(4)), (25, None), (100, Some(75)), (second, None)], 5);
        assert_eq!([at(129), at(130)], [Some(Phase::Recovery(Index(100))), None]);
    }
}
