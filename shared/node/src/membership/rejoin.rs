//! Uses the join targets again when a node has lost all servers: they may be back at other addresses, or a new cluster may
//! have replaced them. A server does so whenever it has no leader, because it may have found too few of the others.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::{join, join_all};
use lictor_backend::Backend;
use lictor_base::backoff::Backoff;
use lictor_cloud_join::{Client, Source};
use lictor_config::Config;
use lictor_gossip::{JoinError, MemberStatus, Pool, tags};
use tokio::time::sleep;

use super::{discovery::Discovery, join::resolve_peers};

/// The longest average time between two attempts to reach the configured hosts. Cloud providers limit their rate of
/// requests, and are asked once per `retry_interval`.
const HOSTS_INTERVAL: Duration = Duration::from_secs(2);
/// The time that the join targets get before former members are asked.
const TARGETS_FIRST: Duration = Duration::from_millis(250);
const LONGEST_FORMER_PAUSE: Duration = Duration::from_secs(10);

/// A sidecar leaves the pool at each reboot, and its join targets are servers. Without them, it joins the other hosts, to exchange
/// hints. Returns only if it has done so.
pub(crate) async fn through_former_members(config: Arc<Config>, pool: Pool) {
    if config.is_server() || !config.values.discovery_hints {
        return std::future::pending().await;
    }
    let mut backoff = Backoff::new(TARGETS_FIRST, LONGEST_FORMER_PAUSE);
    loop {
        sleep(backoff.pause()).await;
        if pool.join_former_members().await {
            return tracing::info!(members = 1, pool = "LAN", "joined");
        }
    }
}

/// Keeps a node that has joined the LAN pool in contact with servers. Never returns.
pub(crate) async fn run(config: Arc<Config>, pool: Pool, backend: Arc<dyn Backend>) {
    Rejoin { config, pool, backend }.run().await;
}

struct Rejoin {
    config: Arc<Config>,
    pool: Pool,
    backend: Arc<dyn Backend>,
}

impl Rejoin {
    async fn run(&self) {
        let client = Client::default();
        let providers = self.config.join.providers.iter().map(|source| self.retry_provider(source, &client));
        join(self.retry_hosts(), join_all(providers)).await;
    }

    async fn retry_hosts(&self) {
        let targets = &self.config.join;
        let hosts = [&targets.start[..], &targets.retry].concat();
        let mut attempts = 0;
        loop {
            // Each attempt takes a whole member table from servers that may only be slow.
            let backoff = Backoff::in_pool(targets.interval.min(HOSTS_INTERVAL), self.pool.alive_count());
            if self.is_lost_after(backoff.after(attempts + 1)).await {
                self.join(&hosts).await;
                attempts += 1;
            } else {
                attempts = 0;
            }
        }
    }

    async fn retry_provider(&self, source: &Source, client: &Client) {
        let mut discovery = Discovery::new(source, "LAN", client.clone());
        loop {
            if self.is_lost_after(self.config.join.interval).await {
                self.join(&discovery.addresses().await.unwrap_or_default()).await;
            }
        }
    }

    /// Waits for about `pause`. Returns whether the node lacks servers then.
    async fn is_lost_after(&self, pause: Duration) -> bool {
        sleep(pause.mul_f64(rand::random_range(0.5..1.5))).await;
        !self.backend.contact().known_leader && (self.config.is_server() || !self.pool.knows_server())
    }

    async fn join(&self, targets: &[String]) {
        let mut addresses = resolve_peers(&self.pool, targets, self.config.listen.serf_lan).await;
        if !self.config.is_server() {
            return rejoin(&self.pool, &addresses).await;
        }

        let known = self.pool.servers();
        addresses.retain(|address| {
            !known.iter().any(|server| server.address == *address && server.status == MemberStatus::Alive)
        });
        if self.pool.own().tags.contains_key(tags::FORMED) {
            rejoin(&self.pool, &addresses).await;
        } else {
            // The other founders know no running cluster either.
            log_attempt(self.pool.join(&addresses).await);
        }
    }
}

/// Makes one attempt to return to the LAN pool, and logs the result.
pub async fn rejoin(pool: &Pool, addresses: &[SocketAddr]) {
    log_attempt(pool.rejoin(addresses).await);
}

fn log_attempt(result: Result<usize, JoinError>) {
    match result {
        Ok(0) => {}
        Ok(members) => tracing::info!(members, pool = "LAN", "joined"),
        Err(error) => tracing::debug!(%error, pool = "LAN", "cannot join"),
    }
}
