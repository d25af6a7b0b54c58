//! Pauses between attempts that double up to a limit.

use std::time::Duration;

/// The next pause of a loop that retries. Loops that many nodes run at once add jitter to it.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// Starts with `first`. No pause exceeds `longest`.
    #[must_use]
    pub fn new(first: Duration, longest: Duration) -> Self {
        let first = first.min(longest);
        Self { first, longest, next: first }
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.longest);
        pause
    }

    /// The pause after this many failures in a row, for callers that count them.
    #[must_use]
    pub fn after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(self.longest)
    }

    /// Starts again with the first pause, after an attempt has succeeded.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Whether the next pause is the first one.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.next == self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
