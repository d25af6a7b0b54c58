//! Looks for a running cluster at the join targets, before a server forms a new one.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use lictor_cloud_join::{Client, Source};
use lictor_config::Config;
use lictor_gossip::Pool;
use tokio::time::timeout;

use super::join::resolve_peers;

/// The longest time for which silent targets delay a new cluster.
const LIMIT: Duration = Duration::from_secs(3);

/// The hosts and cloud providers of `retry_join` and `start_join`.
pub struct JoinTargets {
    config: Arc<Config>,
    pool: Pool,
}

impl JoinTargets {
    pub fn new(config: Arc<Config>, pool: Pool) -> Self {
        Self { config, pool }
    }

    /// Whether any target knows a running server of a cluster. This node then tries to join it.
    pub fn lead_to_cluster(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let join = &self.config.join;
            let hosts = join.start.iter().chain(&join.retry).map(|host| self.ask_host(host.clone()).boxed());
            let providers = join.providers.iter().map(|source| self.ask_provider(source).boxed());
            let answers = hosts.chain(providers).collect();
            timeout(LIMIT, any(answers)).await.unwrap_or(false)
        })
    }

    async fn ask_provider(&self, source: &Source) -> bool {
        // The task that joins the pool reports failures.
        let hosts = source.addresses(&Client::default()).await.unwrap_or_default();
        any(hosts.into_iter().map(|host| self.ask_host(host)).collect()).await
    }

    async fn ask_host(&self, host: String) -> bool {
        let addresses = resolve_peers(&self.pool, &[host], self.config.listen.serf_lan).await;

        // An error means that a cluster is there, but has not admitted this node.
        let ask = |address| async move { !matches!(self.pool.rejoin(&[address]).await, Ok(0)) };
        any(addresses.into_iter().map(ask).collect()).await
    }
}

async fn any(answers: FuturesUnordered<impl Future<Output = bool>>) -> bool {
    answers.any(std::future::ready).await
}
