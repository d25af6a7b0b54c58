//! Spaces the TLS handshakes of a sidecar with a server at which they keep failing. A handshake costs a server as much as many
//! requests, so the retries of a large pool would keep it overloaded.

use std::{collections::HashMap, time::Duration};

use lictor_base::backoff::{Backoff, slowdown};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::PoolSize;

/// The pause after the second failure in a row.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Failures are forgotten this long after their pause.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// Shared by all clients of a sidecar.
pub struct HandshakeBackoff {
    pool_size: PoolSize,
    failing: Mutex<HashMap<String, Failures>>,
}

struct Failures {
    in_a_row: u32,
    paused_until: Instant,
}

impl HandshakeBackoff {
    pub fn new(pool_size: PoolSize) -> Self {
        Self { pool_size, failing: Mutex::default() }
    }

    /// The factor for the time limit of a handshake. In a large pool, many others may be ahead in the server's queue.
    pub fn slowdown(&self) -> u32 {
        slowdown(self.pool_size.get())
    }

    /// Whether a new connection to this server has to wait.
    pub fn is_paused(&self, server: &str) -> bool {
        self.failing.lock().get(server).is_some_and(|failures| Instant::now() < failures.paused_until)
    }

    /// Records the result of a handshake. A small pool never pauses.
    pub fn record(&self, server: &str, has_succeeded: bool) {
        let members = self.pool_size.get();
        let now = Instant::now();
        let mut failing = self.failing.lock();
        failing.retain(|_, failures| now < failures.paused_until + FORGET_AFTER);
        if has_succeeded || slowdown(members) == 1 {
            failing.remove(server);
            return;
        }

        let failures = failing.entry(server.to_owned()).or_insert(Failures { in_a_row: 0, paused_until: now });
        if failures.in_a_row > 0 {
            failures.paused_until =
                now + Backoff::in_pool(FIRST_PAUSE, members).jittered(failures.in_a_row, rand::random());
        }
        failures.in_a_row = failures.in_a_row.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_repeated_failures_in_a_large_pool_pause_a_server() {
        for (members, failures, seconds, is_paused) in [
            (5, 9, 0, false),
            (200, 1, 0, false),
            (200, 2, 1, true),
            (200, 2, 2, false),
            (200, 9, 9, true),
            (200, 9, 20, false),
        ] {
            let backoff = HandshakeBackoff::new(PoolSize::Fixed(members));
            (0..failures).for_each(|_| backoff.record("a", false));
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(backoff.is_paused("a"), is_paused, "{members} members, {failures} failures, {seconds} s");
            assert!(!backoff.is_paused("b"));

            backoff.record("a", true);
            assert!(!backoff.is_paused("a"));
        }
    }
}
