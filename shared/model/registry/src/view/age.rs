//! The age of a view: the time since it last had everything that the leader had committed.
//!
//! A message proves nothing about the age by its arrival, because it may overtake the changes. It carries a [`Confirmation`],
//! which counts once the view has reached its index. Followers, sidecars and the leader's report all use an [`AgeTracker`] for that.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Waiting confirmations are at least this far apart.
const MIN_SPACING: Duration = Duration::from_millis(50);
/// Their distance also grows with the lag. So a view that lags for a year keeps some hundred of them, and its age is 3 % too high.
const SPACINGS_PER_LAG: u32 = 32;

/// The age of some data. Any known age is lower than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Age {
    Known(Duration),
    /// It is reported as unknown, but the data keeps answering as if it had this age.
    Assumed(Duration),
    Unknown,
}

impl Age {
    /// Stands for an unknown age where a format has only numbers: 100 years. Clients in Go overflow at 292.
    const UNKNOWN_AS_NUMBER: Duration = Duration::from_hours(36500 * 24);

    /// The age for a header, a message or a metric.
    pub fn reported(self) -> Duration {
        match self {
            Self::Known(age) => age,
            Self::Assumed(_) | Self::Unknown => Self::UNKNOWN_AS_NUMBER,
        }
    }

    pub fn reported_ms(self) -> u64 {
        u64::try_from(self.reported().as_millis()).unwrap_or(u64::MAX)
    }

    /// The inverse of [`Age::reported`].
    pub fn from_reported(age: Duration) -> Self {
        if age < Self::UNKNOWN_AS_NUMBER { Self::Known(age) } else { Self::Unknown }
    }

    /// The age for the node's own limits, such as `discovery_max_stale`.
    pub fn assumed(self) -> Duration {
        match self {
            Self::Known(age) | Self::Assumed(age) => age,
            Self::Unknown => Duration::MAX,
        }
    }

    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        match self {
            Self::Known(age) => Self::from_reported(age.saturating_add(elapsed)),
            Self::Assumed(age) => Self::Assumed(age.saturating_add(elapsed)),
            Self::Unknown => Self::Unknown,
        }
    }
}

/// States that a view with this index had this age at some moment.
#[derive(Clone, Copy, Debug)]
pub struct Confirmation {
    pub index: u64,
    pub at: Instant,
    pub age: Age,
}

impl Confirmation {
    fn age_at(&self, now: Instant) -> Age {
        self.age.after(now.saturating_duration_since(self.at))
    }
}

/// Derives the age of a view from confirmations. In all methods, `reached` is the present index of the view.
#[derive(Debug)]
pub struct AgeTracker {
    started: Instant,
    /// The youngest confirmation that the view has reached.
    best: Option<Confirmation>,
    /// Those with higher indexes, in ascending order.
    waiting: VecDeque<Confirmation>,
}

impl AgeTracker {
    pub fn new(now: Instant) -> Self {
        Self { started: now, best: None, waiting: VecDeque::new() }
    }

    pub fn confirm(&mut self, confirmation: Confirmation, reached: u64) {
        self.settle(reached);
        while self.waiting.back().is_some_and(|last| last.index >= confirmation.index) {
            self.waiting.pop_back();
        }

        if confirmation.index <= reached {
            self.accept(confirmation);
        } else if self.has_room_at(confirmation.at) {
            self.waiting.push_back(confirmation);
        }
    }

    /// Without any confirmation, the time counts from the creation of the tracker.
    pub fn age(&mut self, reached: u64, now: Instant) -> Age {
        self.settle(reached);
        match self.best {
            Some(best) => best.age_at(now),
            // An empty view answers nothing, so its age only tells how long the node has waited.
            None if reached == 0 => Age::Known(now - self.started),
            None => Age::Assumed(now - self.started),
        }
    }

    /// Drops the waiting confirmations, because their indexes belong to another lineage.
    pub fn forget_waiting(&mut self) {
        self.waiting.clear();
    }

    fn settle(&mut self, reached: u64) {
        while let Some(first) = self.waiting.pop_front_if(|first| first.index <= reached) {
            self.accept(first);
        }
    }

    fn accept(&mut self, confirmation: Confirmation) {
        let is_younger = |best: Confirmation| {
            let moment = best.at.max(confirmation.at);
            confirmation.age_at(moment) <= best.age_at(moment)
        };
        if self.best.is_none_or(is_younger) {
            self.best = Some(confirmation);
        }
    }

    fn has_room_at(&self, at: Instant) -> bool {
        let (Some(first), Some(last)) = (self.waiting.front(), self.waiting.back()) else { return true };
        let spacing = MIN_SPACING.max(at.saturating_duration_since(first.at) / SPACINGS_PER_LAG);
        at >= last.at + spacing
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn fresh(index: u64, at: Instant) -> Confirmation {
        Confirmation { index, at, age: Age::Known(Duration::ZERO) }
    }

    #[test]
    fn a_confirmation_counts_when_the_view_has_its_index() {
        let start = Instant::now();
        let mut tracker = AgeTracker::new(start);
        // Each second has the confirmed index, the view's index, and the view's age.
        let seconds = [
            (5, 0, Age::Known(SECOND)),
            (6, 4, Age::Assumed(2 * SECOND)),
            (7, 5, Age::Known(2 * SECOND)),
            (7, 5, Age::Known(3 * SECOND)),
            (9, 7, Age::Known(SECOND)),
            (9, 9, Age::Known(Duration::ZERO)),
            (9, 9, Age::Known(Duration::ZERO)),
        ];
        for (second, (confirmed, reached, age)) in (1..).zip(seconds) {
            let now = start + second * SECOND;
            tracker.confirm(fresh(confirmed, now), reached);
            assert_eq!(tracker.age(reached, now), age, "second {second}");
        }
    }

    #[test]
    fn a_long_lag_needs_little_memory() {
        let start = Instant::now();
        let mut tracker = AgeTracker::new(start);
        for second in 1..=1_000_000 {
            tracker.confirm(fresh(second.into(), start + second * SECOND), 0);
        }
        assert!(tracker.waiting.len() < 400, "{}", tracker.waiting.len());
    }

    proptest! {
        /// Each step takes some milliseconds, in which the leader commits some entries, and the view applies some.
        #[test]
        fn the_age_is_never_too_low(steps in prop::collection::vec((0..400_u64, 0..3_u64, 0..3_u64), 1..300)) {
            let mut now = Instant::now();
            let mut tracker = AgeTracker::new(now);
            let mut commits = Vec::new();
            let mut reached = 0;
            for (milliseconds, committed, applied) in steps {
                now += Duration::from_millis(milliseconds);
                commits.extend((0..committed).map(|_| now));
                reached = (reached + applied).min(commits.len() as u64);
                tracker.confirm(fresh(commits.len() as u64, now), reached);

                let lag = commits.get(reached as usize).map(|first_missing| now - *first_missing);
                let age = tracker.age(reached, now);
                match lag {
                    Some(lag) => prop_assert!(age.reported() >= lag, "{age:?} for {lag:?}"),
                    None => prop_assert_eq!(age, Age::Known(Duration::ZERO)),
                }
            }
        }
    }
}
