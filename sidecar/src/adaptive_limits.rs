//! How long a sidecar waits for its server. After one failure it changes servers immediately. If that keeps happening
//! in a large pool, the servers are probably overloaded, and each new stream would add to their work.

use std::time::Duration;

use lictor_base::backoff::slowdown;
use tokio::time::Instant;

/// After this time without a change of the server, the usual limits apply again.
const RESET_AFTER: Duration = Duration::from_secs(30);
/// Limits grow to at most this many times their usual length.
const MAX_FACTOR: u32 = 8;

/// The factor by which recent changes of the server lengthen the time limits of a stream.
#[derive(Debug, Default)]
pub(crate) struct AdaptiveLimits {
    /// The time of the last change, and the factor since then.
    last_change: Option<(Instant, u32)>,
}

impl AdaptiveLimits {
    /// Records that the sidecar has given up on a server, in a pool with this many members.
    pub fn record_change(&mut self, members: usize) {
        let factor = self.recent_factor().map_or(1, |factor| factor * 2);
        self.last_change = Some((Instant::now(), factor.min(MAX_FACTOR).min(slowdown(members))));
    }

    /// The present length of a time limit.
    pub fn limit(&self, usual: Duration) -> Duration {
        usual * self.recent_factor().unwrap_or(1)
    }

    /// A wait that is usually zero: up to `step * (factor - 1)`, with jitter.
    pub fn delay(&self, step: Duration) -> Duration {
        self.limit(step).saturating_sub(step).mul_f64(rand::random_range(0.5..1.0))
    }

    fn recent_factor(&self) -> Option<u32> {
        self.last_change.filter(|(at, _)| at.elapsed() < RESET_AFTER).map(|(_, factor)| factor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn limits_grow_in_a_large_pool_until_it_is_calm() {
        for (members, factors) in [(5, [1; 5]), (30, [1, 2, 3, 3, 3]), (200, [1, 2, 4, 8, 8])] {
            let mut limits = AdaptiveLimits::default();
            for factor in factors {
                limits.record_change(members);
                assert_eq!(limits.limit(SECOND), SECOND * factor, "{members} members");
                assert_eq!(limits.delay(SECOND).is_zero(), factor == 1);
            }

            tokio::time::advance(RESET_AFTER).await;
            assert_eq!(limits.limit(SECOND), SECOND);
        }
    }
}
