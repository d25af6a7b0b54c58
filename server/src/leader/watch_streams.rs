//! Confirms failures: a node that gossip reports as failed does not turn critical while any server has a watch or
//! subscription stream from it.
//!
//! While there are unconfirmed failures, the leader checks its own streams and sends one small request (`Watching`) to
//! every other live server. A server that does not answer in time is ignored. The stream of a host that disappeared
//! ends when sent data is not acknowledged (see `grpc`), which is before gossip reports the host as failed.
//!
//! [`FailureLimiter`] handles mass failures, which are more often caused by the network or by this server than by
//! all those nodes: only a share of the nodes may turn critical in each interval, and an error is logged.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use lictor_base::backoff::slowdown;
use lictor_proto::client::Client;
use lictor_registry::model::{Key, NodeName};
use lictor_telemetry::metrics::{CONNECTED_SUSPECTS, HELD_BACK_NODES};
use tokio::time::timeout;

use crate::grpc::Watchers;

/// The time limit for another server's answer. In a large pool it is longer, because that server may be overloaded.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);
const LONGEST_ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The interval of the limit for mass failures.
const INTERVAL: Duration = Duration::from_secs(10);
/// This many nodes may always turn critical in an interval, however small the share is.
const MIN_FAILURES_PER_INTERVAL: usize = 10;

/// Finds out which nodes hold watch streams.
pub struct WatchStreamMonitor {
    watchers: Arc<Watchers>,
    client: Client,
}

impl WatchStreamMonitor {
    /// Uses the streams of this server, and `client` for the other servers.
    pub fn new(watchers: Arc<Watchers>, client: Client) -> Self {
        Self { watchers, client }
    }

    /// Returns the `suspects` that have a watch stream on this server or on any of `servers` (`ip:port` of their RPC
    /// ports).
    pub async fn alive(&self, suspects: &[NodeName], servers: Vec<String>, pool_size: usize) -> HashSet<Key> {
        let limit = LONGEST_ANSWER_LIMIT.min(ANSWER_LIMIT * slowdown(pool_size));
        let here = suspects.iter().filter(|node| self.watchers.watching(node)).map(NodeName::key);
        let mut alive: HashSet<Key> = here.collect();
        let elsewhere = join_all(servers.iter().map(|server| self.ask(server, suspects, limit))).await;
        alive.extend(elsewhere.into_iter().flatten());
        alive
    }

    async fn ask(&self, server: &str, suspects: &[NodeName], limit: Duration) -> Vec<Key> {
        let names = suspects.iter().map(|node| node.as_str().to_owned()).collect();
        match timeout(limit, self.client.watching(server, names)).await {
            Ok(Ok(watching)) => watching.iter().map(|name| Key::new(name)).collect(),
            Ok(Err(error)) => {
                tracing::warn!(server, %error, "server did not report its watch streams; ignoring them");
                Vec::new()
            }
            Err(_) => {
                tracing::warn!(server, "server did not report its watch streams within {limit:?}; ignoring them");
                Vec::new()
            }
        }
    }
}

/// Limits how many nodes may turn critical in an interval.
#[derive(Debug, Default)]
pub struct FailureLimiter {
    interval_start: Option<Instant>,
    allowed_in_interval: usize,
    is_logged: bool,
}

impl FailureLimiter {
    /// How many of the failed nodes may turn critical now, if the pool has `nodes`
    /// members and `share` of them may turn critical in each interval. A share of 1 disables
    /// the limit. The result counts towards the interval.
    pub fn allow(&mut self, failures: usize, nodes: usize, share: f64, now: Instant) -> usize {
        if failures == 0 {
            HELD_BACK_NODES.set(0);
        }
        if self.interval_start.is_none_or(|interval_start| now.duration_since(interval_start) >= INTERVAL) {
            self.interval_start = Some(now);
            self.allowed_in_interval = 0;
            self.is_logged &= failures > 0;
        }

        let quota = if share >= 1.0 { usize::MAX } else { share_of(nodes, share).max(MIN_FAILURES_PER_INTERVAL) };
        let allowed = failures.min(quota.saturating_sub(self.allowed_in_interval));
        self.allowed_in_interval += allowed;

        let held_back = failures - allowed;
        HELD_BACK_NODES.set(held_back);
        if held_back > 0 && !std::mem::replace(&mut self.is_logged, true) {
            tracing::error!(
                failed = failures, nodes, held_back, interval = ?INTERVAL,
                "MASS FAILURE: many nodes failed at the same time; limiting how many turn critical in each interval \
                 (failing_nodes_share; 1 disables the limit). Check this server's network"
            );
        }
        allowed
    }
}

// The result is at most `nodes`, and not negative.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
fn share_of(nodes: usize, share: f64) -> usize {
    (nodes as f64 * share.clamp(0.0, 1.0)).floor() as usize
}

/// Resets the metrics, because only the leader maintains them.
pub fn reset_metrics() {
    CONNECTED_SUSPECTS.set(0);
    HELD_BACK_NODES.set(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_may_turn_critical_in_each_interval() {
        let mut brake = FailureLimiter::default();
        let start = Instant::now();
        let table = [(0, 300, 200), (1, 100, 0), (9, 100, 0), (10, 100, 100), (11, 150, 100), (12, 1, 0)];
        for (second, failures, allowed) in table {
            let now = start + Duration::from_secs(second);
            assert_eq!(brake.allow(failures, 1000, 0.2, now), allowed, "after {second} s");
        }
        assert_eq!(FailureLimiter::default().allow(900, 1000, 1.0, start), 900, "off");
        assert_eq!(FailureLimiter::default().allow(30, 20, 0.2, start), MIN_FAILURES_PER_INTERVAL, "a few always");
    }
}
