//! When a sidecar asks the servers for new credentials: soon after it has a reason, and ever more rarely while that remains.

use std::time::Duration;

use lictor_base::backoff::Backoff;
use tokio::time::Instant;

use super::{FIRST_PAUSE, MAX_PAUSE};

/// Sidecars spread their requests over this time when all of them have the same reason. An election is shorter than half of it.
const SPREAD: Duration = Duration::from_secs(8);
/// The longest pause after an attempt that has not failed and has not removed its reason, as during a loss of the quorum.
const MAX_USELESS_PAUSE: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The configuration was reloaded.
    Reload,
    /// Half of the certificate's life is over.
    Aged,
    /// The servers have other CAs than the node, or it has changed its cluster.
    Outdated,
    /// The node knows no leader, is refused, or is alone in gossip. Outdated credentials may be the cause.
    CutOff,
}

pub(super) struct Schedule {
    next: Option<(Reason, Instant)>,
    after_failure: Backoff,
    after_success: Backoff,
    /// Lengthens the pauses for [`Reason::CutOff`], which all hosts have simultaneously if the servers are overloaded.
    pub slowdown: u32,
}

impl Schedule {
    pub fn new() -> Self {
        Self {
            next: None,
            slowdown: 1,
            after_failure: Backoff::new(FIRST_PAUSE, MAX_PAUSE),
            after_success: Backoff::new(SPREAD, MAX_USELESS_PAUSE),
        }
    }

    /// Whether to ask now.
    pub fn is_due(&mut self, reason: Option<Reason>, now: Instant) -> bool {
        let Some(reason) = reason else {
            *self = Self::new();
            return false;
        };
        let due = match self.next {
            Some((planned, due)) if planned == reason && reason != Reason::Reload => due,
            Some((_, due)) => due.min(now + first_pause(reason, self.slowdown)),
            None => now + first_pause(reason, self.slowdown),
        };
        self.next = Some((reason, due));
        due <= now
    }

    /// Plans the request that follows this one if the reason remains.
    pub fn record_attempt(&mut self, has_succeeded: bool, now: Instant) {
        let backoff = if has_succeeded { &mut self.after_success } else { &mut self.after_failure };
        if let Some((reason, due)) = &mut self.next {
            let least = if *reason == Reason::CutOff { SPREAD * (self.slowdown - 1) } else { Duration::ZERO };
            *due = now + backoff.pause().max(least).mul_f64(rand::random_range(0.5..1.0));
        }
    }

    /// Ends a long pause, because other servers may answer differently.
    pub fn servers_changed(&mut self, now: Instant) {
        self.after_failure.reset();
        self.after_success.reset();
        if let Some((reason, due)) = &mut self.next {
            *due = (now + first_pause(*reason, self.slowdown)).min(*due);
        }
    }
}

fn first_pause(reason: Reason, slowdown: u32) -> Duration {
    match reason {
        Reason::Reload | Reason::Aged => Duration::ZERO,
        Reason::Outdated => SPREAD.mul_f64(rand::random_range(0.1..1.0)),
        Reason::CutOff => (SPREAD * slowdown).mul_f64(rand::random_range(0.5..1.0)),
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn a_large_pool_waits_longer_only_without_a_certain_reason() {
        for (reason, expected) in [(Reason::CutOff, false), (Reason::Outdated, true)] {
            let start = Instant::now();
            let mut schedule = Schedule { slowdown: 10, ..Schedule::new() };
            assert!(!schedule.is_due(Some(reason), start));
            assert_eq!(schedule.is_due(Some(reason), start + 4 * SPREAD), expected);
            assert!(schedule.is_due(Some(reason), start + 10 * SPREAD));

            schedule.record_attempt(false, start + 10 * SPREAD);
            assert_eq!(schedule.is_due(Some(reason), start + 14 * SPREAD), expected);
        }
    }

    /// The number of requests in these seconds after `start`.
    fn requests(schedule: &mut Schedule, reason: Reason, succeeds: bool, start: Instant, seconds: Range<u64>) -> usize {
        let times = seconds.map(|second| start + Duration::from_secs(second));
        let mut count = 0;
        for now in times {
            if schedule.is_due(Some(reason), now) {
                schedule.record_attempt(succeeds, now);
                count += 1;
            }
        }
        count
    }

    #[test]
    fn a_reason_that_remains_causes_no_flood() {
        for reason in [Reason::Aged, Reason::Outdated, Reason::CutOff] {
            let in_an_hour = |succeeds| requests(&mut Schedule::new(), reason, succeeds, Instant::now(), 0..3600);
            assert!((10..=20).contains(&in_an_hour(true)), "{reason:?}");
            assert!((120..=245).contains(&in_an_hour(false)), "{reason:?}");
        }
    }

    #[test]
    fn an_election_causes_no_request() {
        assert_eq!(requests(&mut Schedule::new(), Reason::CutOff, true, Instant::now(), 0..4), 0);
    }

    #[test]
    fn a_change_ends_a_long_pause() {
        type Change = fn(&mut Schedule, Instant);
        let changes: [(Change, Reason); 3] = [
            (Schedule::servers_changed, Reason::CutOff),
            (|schedule, now| assert!(!schedule.is_due(None, now)), Reason::CutOff),
            (|_, _| {}, Reason::Outdated),
        ];
        for (change, reason) in changes {
            let start = Instant::now();
            let mut schedule = Schedule::new();
            requests(&mut schedule, Reason::CutOff, true, start, 0..3600);
            change(&mut schedule, start + Duration::from_secs(3600));
            assert!(requests(&mut schedule, reason, true, start, 3600..3609) > 0, "{reason:?}");
        }
    }
}
