//! Confirms failures: a node that gossip reports as failed does not turn critical while any
//! server has a watch stream from it.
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
use lictor_telemetry::metrics::{HELD_BACK_NODES, WITNESSED_NODES};
use tokio::time::timeout;

use crate::grpc::Watchers;

/// The time limit for another server's answer. In a large pool it is longer, because that server may be overloaded.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);
const LONGEST_ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The interval of the limit for mass failures.
const INTERVAL: Duration = Duration::from_secs(10);
/// This many nodes may always turn critical in an interval, however small the share is.
const ALWAYS: usize = 10;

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

    /// Returns those of `doubted` that have a watch stream on this server or on one of
    /// `servers` (`ip:port` of their RPC ports).
    pub async fn alive(&self, doubted: &[NodeName], servers: Vec<String>, members: usize) -> HashSet<Key> {
        let limit = LONGEST_ANSWER_LIMIT.min(ANSWER_LIMIT * slowdown(members));
        let here = doubted.iter().filter(|node| self.watchers.watching(node)).map(NodeName::key);
        let mut alive: HashSet<Key> = here.collect();
        let elsewhere = join_all(servers.iter().map(|server| self.ask(server, doubted, limit))).await;
        alive.extend(elsewhere.into_iter().flatten());
        alive
    }

    async fn ask(&self, server: &str, doubted: &[NodeName], limit: Duration) -> Vec<Key> {
        let names = doubted.iter().map(|node| node.as_str().to_owned()).collect();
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
    since: Option<Instant>,
    turned: usize,
    reported: bool,
}

impl FailureLimiter {
    /// How many of the `wanting` failed nodes may turn critical now, if the pool has `nodes`
    /// members and `share` of them may turn critical in each interval. A share of 1 disables
    /// the limit. The result counts towards the interval.
    pub fn allow(&mut self, wanting: usize, nodes: usize, share: f64, now: Instant) -> usize {
        if wanting == 0 {
            HELD_BACK_NODES.set(0);
        }
        if self.since.is_none_or(|since| now.duration_since(since) >= INTERVAL) {
            self.since = Some(now);
            self.turned = 0;
            self.reported &= wanting > 0;
        }
        let most = if share >= 1.0 { usize::MAX } else { share_of(nodes, share).max(ALWAYS) };
        let allowed = wanting.min(most.saturating_sub(self.turned));
        self.turned += allowed;
        let held_back = wanting - allowed;
        HELD_BACK_NODES.set(held_back);
        if held_back > 0 && !std::mem::replace(&mut self.reported, true) {
            tracing::error!(
                failed = wanting, nodes, held_back, interval = ?INTERVAL,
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

/// Sets the metric for failed nodes that are kept from turning critical by their watch streams.
pub fn note_witnessed(count: usize) {
    WITNESSED_NODES.set(count);
}

/// Resets the metrics, because only the leader maintains them.
pub fn note_no_leader() {
    WITNESSED_NODES.set(0);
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
        for (second, wanting, allowed) in table {
            let now = start + Duration::from_secs(second);
            assert_eq!(brake.allow(wanting, 1000, 0.2, now), allowed, "after {second} s");
        }
        assert_eq!(FailureLimiter::default().allow(900, 1000, 1.0, start), 900, "off");
        assert_eq!(FailureLimiter::default().allow(30, 20, 0.2, start), ALWAYS, "a few always");
    }
}
