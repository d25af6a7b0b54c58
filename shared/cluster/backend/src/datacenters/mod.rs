//! A server's connections to other datacenters. A server there executes each request with its own handlers.
//!
//! **Server selection.** The WAN pool provides the servers (`directory`). The server of the last response is tried
//! first, then the others. If a request is not delivered, the next server is tried immediately. If a server does not
//! respond within [`SILENCE`], all servers of that datacenter are *probed* (one probe at a time, with a shared
//! result). If that server does not answer the probe, the request goes to another server, which does. So callers
//! learn within about a second that a datacenter is unreachable, while slow responses (a blocking query, a write
//! during an election) are awaited while their server is alive. A request that must be executed at most once is
//! retried only if it certainly did not arrive.
//!
//! **Isolation.** Each datacenter has its own `connection` at which clients take turns, and a `breaker`
//! that rejects all requests while none of its servers answers. One task then probes the servers at increasing
//! intervals until one answers. Nothing here depends on the local leader or quorum.
//!
//! A request that came from another datacenter is never forwarded: its destination is the
//! datacenter that receives it (`http::remote`).

mod breaker;
mod connection;
mod directory;
mod distance;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use futures_util::future::join_all;
use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_gossip::Pool;
use lictor_telemetry::metrics::{DatacenterRequest, UNREACHABLE_DATACENTERS};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

pub use self::distance::by_distance;
use self::{
    connection::{DatacenterConnection, NoResponse},
    directory::Directory,
};
use crate::{BackendError, Fetch, Fetched, forward::AskError};

/// In a response from another datacenter: the ID of its cluster, or nothing if it has none.
pub const CLUSTER_HEADER: &str = "x-lictor-cluster";
/// Time without a response after which the servers are probed.
pub const SILENCE: Duration = Duration::from_millis(250);
/// Timeout of a probe: an intercontinental round trip, including connection setup.
pub const PROBE_LIMIT: Duration = Duration::from_millis(600);
/// How long a probe that found no server is reused, counted from its start.
const FAILED_PROBE_TTL: Duration = Duration::from_secs(1);
/// The interval between probes while the breaker is open. It doubles with each probe, up to the longest one.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// Sends requests to a server of another datacenter.
#[async_trait]
pub trait RemoteServers: Send + Sync + 'static {
    /// Sends a request to the server's HTTP interface.
    async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError>;

    /// Probes whether the server answers and belongs to this datacenter. The caller sets the timeout.
    async fn is_reachable(&self, server: &str, datacenter: &str) -> bool;
}

/// The connections to other datacenters. Cheap to clone.
#[derive(Clone)]
pub struct Datacenters {
    inner: Arc<Inner>,
}

struct Inner {
    directory: Directory,
    remote: Box<dyn RemoteServers>,
    /// By lower-case name. Only contains datacenters in the directory.
    connections: Mutex<HashMap<String, Arc<DatacenterConnection>>>,
    tasks: Tasks,
}

impl Datacenters {
    /// Creates connections to the datacenters in this WAN pool. Without a pool, no other datacenter is known.
    pub fn new(wan: Option<Pool>, remote: impl RemoteServers, tasks: &Tasks) -> Self {
        Self::of(Directory::of_pool(wan), remote, tasks)
    }

    fn of(directory: Directory, remote: impl RemoteServers, tasks: &Tasks) -> Self {
        let inner = Inner { directory, remote: Box::new(remote), connections: Mutex::default(), tasks: tasks.clone() };
        Self { inner: Arc::new(inner) }
    }

    /// Sends a request to a server of `fetch.datacenter`. Dropping the future cancels the request there, too.
    ///
    /// # Errors
    /// [`BackendError::NoPath`] if the datacenter is unknown or has left, [`BackendError::DatacenterUnavailable`] if
    /// none of its servers answers.
    pub async fn fetch(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        if self.inner.directory.is_missing(&fetch.datacenter) {
            DatacenterRequest::Refused.count();
            let reason = "none of its servers was found since this server's start".into();
            return Err(BackendError::DatacenterUnavailable { datacenter: fetch.datacenter, reason });
        }
        let servers = self.inner.directory.servers(&fetch.datacenter);
        if servers.is_empty() {
            return Err(BackendError::NoPath);
        }

        let connection = self.inner.connection(&fetch.datacenter);
        let turn = connection.turn(&fetch).await;
        if let Some(reason) = connection.breaker().refusal(Instant::now()) {
            DatacenterRequest::Refused.count();
            return Err(BackendError::DatacenterUnavailable { datacenter: connection.datacenter.clone(), reason });
        }

        let fetch = Fetch { crossed: true, ..fetch };
        let limit = fetch.limit;
        match timeout(limit, connection.fetch(&*self.inner.remote, &servers, &fetch, turn)).await {
            Err(_) => Err(self.inner.failed(&connection, format!("no response within {limit:?}"))),
            Ok(Err(NoResponse::UnknownOutcome(reason))) => Err(self.inner.failed(&connection, reason)),
            Ok(Err(NoResponse::Unreachable(reason))) => {
                let opens = connection.breaker().failed(&reason, Instant::now());
                if opens {
                    self.inner.probe_until_reachable(connection.clone(), &reason);
                }
                Err(self.inner.failed(&connection, reason))
            }
            Ok(Ok(answered)) => {
                connection.breaker().succeeded();
                DatacenterRequest::Answered.count();
                answered
            }
        }
    }
}

impl Inner {
    fn failed(&self, connection: &DatacenterConnection, reason: String) -> BackendError {
        DatacenterRequest::Failed.count();
        BackendError::DatacenterUnavailable { datacenter: connection.datacenter.clone(), reason }
    }

    fn connection(&self, datacenter: &str) -> Arc<DatacenterConnection> {
        let name = datacenter.to_ascii_lowercase();
        self.connections().entry(name).or_insert_with_key(|name| Arc::new(DatacenterConnection::new(name))).clone()
    }

    fn connections(&self) -> MutexGuard<'_, HashMap<String, Arc<DatacenterConnection>>> {
        self.connections.lock()
    }

    /// Probes a datacenter until a server answers, or until none is known any more.
    fn probe_until_reachable(self: &Arc<Self>, connection: Arc<DatacenterConnection>, reason: &str) {
        let datacenter = &connection.datacenter;
        tracing::warn!(datacenter, reason, "datacenter unreachable; requests fail until it responds");
        let gauge = UNREACHABLE_DATACENTERS.hold();
        let inner = self.clone();
        self.tasks.spawn_cancellable(async move {
            inner.wait_until_reachable(&connection).await;
            drop(gauge);
        });
    }

    async fn wait_until_reachable(&self, connection: &DatacenterConnection) {
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            sleep(backoff.pause().mul_f64(rand::random_range(0.75..1.25))).await;
            let servers = self.directory.servers(&connection.datacenter);
            let is_gone = servers.is_empty();
            let answering = probe(&*self.remote, &servers, &connection.datacenter, PROBE_LIMIT).await;
            if !is_gone && answering.is_empty() {
                continue;
            }

            if is_gone {
                self.connections().remove(&connection.datacenter);
            }
            if let Some(after) = connection.breaker().close(Instant::now()) {
                let datacenter = &connection.datacenter;
                let after_s = after.as_secs();
                let now = if is_gone { "datacenter has left" } else { "datacenter reachable again" };
                tracing::info!(datacenter, after_s, "{now}");
            }
            return;
        }
    }
}

/// Probes all servers and returns those that answer.
async fn probe(remote: &dyn RemoteServers, servers: &[String], datacenter: &str, limit: Duration) -> Vec<String> {
    let probes = servers.iter().map(async |server| {
        let is_reachable = timeout(limit, remote.is_reachable(server, datacenter)).await.unwrap_or(false);
        is_reachable.then(|| server.clone())
    });
    join_all(probes).await.into_iter().flatten().collect()
}
