//! Tries what this agent's clients depend on: lookups, writes, tokens, the proxy, and new connections to the servers.
//!
//! Each agent probes by itself, so `lictor doctor` needs no connection to it. The rate falls with the size of the pool,
//! and a barrier stands for a write, so an idle cluster appends nothing to its log.
//!
//! No probe adds a Raft entry, or counts as a request of this agent's clients. Each has its own loop, so that a server or a
//! datacenter that does not answer delays neither the others nor the checkups.

mod lookups;
mod proxy;
mod servers;
mod tokens;

use std::{sync::Arc, time::Duration};

use lictor_backend::Backend;
use lictor_base::{backoff::slowdown, ticks::sleep_about};
use lictor_config::Config;
use lictor_doctor::{Notices, Symptom, SymptomKind};
use lictor_http::Context;
use lictor_net::tls::Tls;
use lictor_reads::destination::Resolver;
use tokio::sync::watch;

pub use self::servers::ConnectionProbe;

const SHORTEST_INTERVAL: Duration = Duration::from_secs(10);
const LONGEST_INTERVAL: Duration = Duration::from_mins(5);
/// Between these, the interval grows with the pool, so that the servers' load stays the same.
const INTERVAL_PER_MEMBER: Duration = Duration::from_secs(1);
/// A probe runs this many times as often until it succeeds. In a large pool, whose servers may be overloaded, only until
/// it is a symptom.
const RETRY_SPEEDUP: u32 = 5;
/// This many failures in a row are a symptom. Fewer also occur during a start or an election.
const FAILURES_MIN: u32 = 3;
/// The time for the response of a server.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// The parts of a node that the probes need.
pub(super) struct Probes {
    pub config: Arc<Config>,
    /// The settings of the last reload.
    pub reloaded: watch::Receiver<Arc<Config>>,
    pub context: Arc<Context>,
    /// Without the rate limit and the metrics of clients' requests.
    pub backend: Arc<dyn Backend>,
    pub tls: Arc<Tls>,
    pub connect: ConnectionProbe,
    pub resolver: Arc<dyn Resolver>,
    /// The datacenters that the leader has named.
    pub datacenters: watch::Receiver<Vec<String>>,
    pub notices: Notices,
}

impl Probes {
    /// Never returns.
    pub async fn run(self) {
        let pool_interval = || interval(self.context.members.member_count());
        tokio::join!(
            // It costs the servers nothing.
            self.repeat(SymptomKind::Lookup, || SHORTEST_INTERVAL / 2, || self.lookup()),
            self.repeat(SymptomKind::RemoteLookup, pool_interval, || self.remote_lookups()),
            self.repeat(SymptomKind::Write, pool_interval, || self.write()),
            self.repeat(SymptomKind::Connection, pool_interval, || self.connections()),
            self.repeat(SymptomKind::Token, pool_interval, || self.tokens()),
            self.repeat(SymptomKind::Proxy, pool_interval, || self.proxy()),
        );
    }

    async fn repeat<F>(&self, kind: SymptomKind, interval: impl Fn() -> Duration, probe: impl Fn() -> F)
    where
        F: Future<Output: IntoIterator<Item = Symptom>>,
    {
        let mut failures = 0;
        let mut pause = interval() / RETRY_SPEEDUP;
        loop {
            // With jitter, so that agents that start together do not probe together.
            sleep_about(pause.mul_f64(rand::random_range(0.7..1.0))).await;
            let symptoms = Vec::from_iter(probe().await);
            failures = if symptoms.is_empty() { 0 } else { failures + 1 };

            let is_large = slowdown(self.context.members.alive_count()) > 1;
            let retries_early = failures > 0 && (failures < FAILURES_MIN || !is_large);
            pause = if retries_early { interval() / RETRY_SPEEDUP } else { interval() };
            self.notices.set(kind, if failures >= FAILURES_MIN { symptoms } else { Vec::new() });
        }
    }

    /// The diagnosis already reports a missing leader, or this agent as silent. Failed probes would only repeat that,
    /// and be reported for longer.
    fn knows_leader(&self) -> bool {
        self.backend.contact().known_leader
    }
}

/// The time between two requests of one kind to the servers, in a pool of this size.
pub(super) fn interval(members: usize) -> Duration {
    (INTERVAL_PER_MEMBER * u32::try_from(members).unwrap_or(u32::MAX)).clamp(SHORTEST_INTERVAL, LONGEST_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_grows_with_the_pool() {
        for (members, seconds) in [(0, 10), (10, 10), (200, 200), (usize::MAX, 300)] {
            assert_eq!(interval(members), Duration::from_secs(seconds), "{members} members");
        }
    }
}
