//! The delays after failed writes.

use std::time::Duration;

use lictor_base::backoff::Backoff;
use tokio::time::Instant;

/// The delay after the first failure; it doubles with each further one.
const RETRY_FIRST: Duration = Duration::from_millis(250);
/// Maximum delay while the servers cannot be reached: about the duration of an election.
pub(super) const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(2);
/// Maximum delay of a group that the registry rejects.
pub(super) const REFUSED_WAIT_MAX: Duration = Duration::from_secs(30);

/// A delay and the number of consecutive failures; 0: nothing failed.
#[derive(Clone, Copy)]
pub(super) struct RetryDelay {
    pub(super) failures: u32,
    pub(super) until: Instant,
}

impl RetryDelay {
    /// A delay without a failure.
    pub(super) fn pause_until(until: Instant) -> Self {
        Self { failures: 0, until }
    }

    pub(super) fn follows_failure(&self) -> bool {
        self.failures > 0
    }

    pub(super) fn after_failure(before: Option<Self>, longest: Duration) -> Self {
        let failures = before.map_or(0, |delay| delay.failures) + 1;
        Self { failures, until: Instant::now() + backoff(failures, longest) }
    }
}

/// Exponential backoff with jitter, so that agents that lost the same leader do not retry at the same time.
pub(super) fn backoff(failures: u32, longest: Duration) -> Duration {
    Backoff::new(RETRY_FIRST, longest).after(failures).mul_f64(rand::random_range(0.75..1.0))
}
