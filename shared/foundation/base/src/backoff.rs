//! Pauses between attempts that double up to a limit.

use std::time::Duration;

/// The [`slowdown`] is the size of the pool divided by this.
const MEMBERS_PER_STEP: usize = 10;
/// The largest [`slowdown`].
const MAX_SLOWDOWN: usize = 10;

/// By how much each member of a pool slows down its attempts to reach a server, if they keep failing. 1 below 20 members.
pub fn slowdown(members: usize) -> u32 {
    (members / MEMBERS_PER_STEP).clamp(1, MAX_SLOWDOWN) as u32
}

/// The next pause of a loop that retries. Loops that many nodes run concurrently add jitter to it.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Starts with `first`. No pause exceeds `longest`.
    pub fn new(first: Duration, longest: Duration) -> Self {
        let first = first.min(longest);
        Self { first, longest, next: first }
    }

    /// For attempts that all `members` of a pool make at the same servers. The pauses grow by at most their [`slowdown`].
    pub fn in_pool(first: Duration, members: usize) -> Self {
        Self::new(first, first.saturating_mul(slowdown(members)))
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.longest);
        pause
    }

    /// The pause after this many failures in a row, for callers that count them.
    pub fn after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(self.longest)
    }

    /// As [`Backoff::after`], shortened by up to half, but not below the first pause. `random` is between 0 and 1.
    pub fn jittered(&self, failures: u32, random: f64) -> Duration {
        self.after(failures).mul_f64(1.0 - random / 2.0).max(self.first)
    }

    /// Starts again with the first pause, after an attempt has succeeded.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Whether the next pause is the first one.
    pub fn is_first(&self) -> bool {
        self.next == self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_pools_slow_down() {
        for (members, expected) in [(0, [1, 1, 1]), (19, [1, 1, 1]), (30, [1, 2, 3]), (5000, [1, 2, 10])] {
            let backoff = Backoff::in_pool(Duration::from_secs(1), members);
            assert_eq!([1, 2, 9].map(|failures| backoff.after(failures).as_secs()), expected);
        }
    }

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        for (first, longest, expected) in [(1, 5, [1, 2, 4, 5, 5]), (3, 2, [2; 5])] {
            let mut backoff = Backoff::new(Duration::from_secs(first), Duration::from_secs(longest));
            assert_eq!(expected.map(|_| backoff.pause().as_secs()), expected);
            assert_eq!([1, 2, 3, 4, u32::MAX].map(|failures| backoff.after(failures).as_secs()), expected);
            backoff.reset();
            assert!(backoff.is_first());
            assert_eq!(backoff.pause().as_secs(), expected[0]);
        }
    }
}
