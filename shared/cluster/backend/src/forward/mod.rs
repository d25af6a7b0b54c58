//! Forwards requests to the leader, for sidecars and for servers that do not lead.
//!
//! [`Forward`] is the [`Backend`] of both roles. They differ in [`Servers`], which lists the servers and sends a request
//! to a given server. `router` decides which server gets requests, by a `probe` of all, and `route` selects one for each attempt. `deliver`
//! repeats requests according to their [`Delivery`](crate::Delivery), and `fetch` does so for HTTP requests.
//! `backups` asks all servers, `write_ids` makes writes repeatable, and `spare_connections` closes unused connections.
//!
//! Read barriers that arrive while one is in flight share the next one (see `coalesce`). They have a short timeout,
//! because the caller can answer from its own view instead.
//!
//! [`Forward`] never interprets a command or answers a read.

mod backups;
mod deliver;
mod fetch;
mod probe;
mod route;
mod router;
mod spare_connections;
#[cfg(test)]
mod tests;
mod write_ids;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use lictor_acl::{Credential, Denial};
use lictor_base::{error_phrases::SHED, tasks::Tasks};
use lictor_registry::{
    model::Index,
    view::{Contact, Reader},
};
use tokio::time::timeout;
use tracing::debug;

use self::route::Route;
pub use self::{
    probe::{BETTER_SERVER_AGE, ProbeResult, ServerCondition},
    router::Router,
    spare_connections::SpareConnections,
};
use crate::{
    Backend, BackendError, Request, Response,
    coalesce::{Coalesce, SharedRequest},
    datacenters::Datacenters,
    request::content,
};

/// How long a read barrier is retried; an election takes less.
pub const BARRIER_HOLD: Duration = Duration::from_secs(2);
/// After this time without a leader, a node that can answer from its view stops asking for one (immediately if it knows
/// no server). It learns of a new leader from its stream or from Raft.
pub const LEADERLESS_LIMIT: Duration = Duration::from_secs(5);
/// The first pause between two attempts. It grows in a large pool.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a request avoids an unreachable server, if there are others.
pub const UNREACHABLE_FOR: Duration = Duration::from_millis(500);
/// How long a write waits for the node's own view to show it. The write succeeds even if this time runs out.
pub const REACH_LIMIT: Duration = Duration::from_secs(5);
/// How long a restore waits for the node's own view to show it.
const RESTORE_REACH_LIMIT: Duration = Duration::from_secs(30);

/// How long requests wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// While no server accepts the request: `rpc_hold_timeout`.
    pub hold: Duration,
    /// In total, for the response: `rpc_client_timeout`.
    pub response: Duration,
}

impl Default for Timeouts {
    /// Consul's defaults.
    fn default() -> Self {
        Self { hold: Duration::from_secs(7), response: Duration::from_secs(60) }
    }
}

/// Why one server did not execute a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// The server does not lead, and nothing was proposed.
    #[error("not the leader (the leader is {})", leader.as_deref().unwrap_or("not known"))]
    NotLeader {
        /// The leader's RPC address, if the server knows it.
        leader: Option<String>,
    },
    /// The server did not receive the request, or was too busy to accept it.
    #[error("{0}")]
    Unsent(String),
    /// The server lacks changes that the caller has seen, and has executed nothing.
    #[error("the server lacks changes that this node has seen, and it lags or has no leader")]
    Behind,
    /// The outcome is unknown.
    #[error("{0}")]
    Unknown(String),
    /// The caller lacks a permission, with the reason.
    #[error("{1}")]
    Denied(DenialCause, String),
    /// The request was rejected; another server would reject it too.
    #[error("{0}")]
    Rejected(String),
    /// The request would do harm, for example cost the quorum. Nothing was changed.
    #[error("{0}")]
    Harmful(String),
    /// The leader gets more writes than `limits.request_limits` allows.
    #[error("{SHED}")]
    Shed,
}

/// Why a server denies a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialCause {
    /// The token was deleted, has expired, or never existed.
    UnknownToken,
    /// The agent is a host that was removed or replaced.
    HostEnded,
    Other,
}

impl From<&Denial> for DenialCause {
    fn from(denial: &Denial) -> Self {
        if *denial == Denial::NotFound { Self::UnknownToken } else { Self::Other }
    }
}

impl From<Denial> for AskError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Unknown(_) => Self::Rejected(denial.to_string()),
            Denial::NotFound | Denial::Missing { .. } => Self::Denied((&denial).into(), denial.to_string()),
        }
    }
}

/// The servers, and how to send a request to each of them.
#[async_trait]
pub trait Servers: Send + Sync + 'static {
    /// The leader's RPC address, `ip:port`, if the role knows it.
    fn leader(&self) -> Option<String>;

    /// Yields when [`Self::leader`] may have changed.
    fn leader_changes(&self) -> BoxStream<'static, ()>;

    /// Asks `server` about itself. The caller sets the time limit.
    async fn condition_of(&self, server: &str) -> Result<ServerCondition, AskError>;

    /// Whether a follower passes this node's requests on to the leader.
    fn is_relayed(&self) -> bool;

    /// How many nodes use these servers in the same way. The more there are, the more each slows down after failures.
    fn pool_size(&self) -> usize {
        1
    }

    /// Closes the connections that probes and former leaders have left.
    fn close_all_except(&self, _target: &str) {}

    /// RPC addresses to try while no leader is known; may be empty.
    fn candidates(&self) -> Vec<String>;

    /// The RPC addresses of the voting servers.
    fn peers(&self) -> Vec<String>;

    /// How current the node's view is.
    fn contact(&self) -> Contact;

    /// Sends a request to `server`. `request` is mutable because an upload can be read only once.
    ///
    /// # Errors
    /// [`AskError`]; only `Unknown` leaves the outcome open.
    async fn send_to(&self, server: &str, request: &mut Request, by: &Credential) -> Result<Response, AskError>;

    /// This node's own connections to other datacenters. A node without them asks its servers.
    fn datacenters(&self) -> Option<&Datacenters> {
        None
    }
}

/// A backend that forwards every request to the leader.
pub struct Forward<S: Servers> {
    route: Arc<Route<S>>,
    reader: Reader,
    barrier: Arc<Coalesce<Barrier<S>>>,
}

impl<S: Servers> Forward<S> {
    /// Creates a backend for the node whose view `reader` reads.
    pub fn new(servers: S, timeouts: Timeouts, reader: Reader, tasks: &Tasks) -> Self {
        let route = Arc::new(Route::new(servers, timeouts));
        let routing = route.clone();
        tasks.spawn_cancellable(async move { routing.router.run(&routing.servers).await });
        let barrier = Coalesce::new(Barrier(route.clone()), tasks.clone());
        Self { route, reader, barrier }
    }

    /// Decides which server gets requests.
    pub fn router(&self) -> Arc<Router> {
        self.route.router.clone()
    }

    /// Passes the request of another node on to the leader, once. That node repeats it if necessary.
    ///
    /// # Errors
    /// The leader's [`AskError`]; `NotLeader` if this node knows or reaches none.
    pub async fn relay(&self, request: &mut Request, by: &Credential) -> Result<Response, AskError> {
        let leader = self.route.servers.leader().ok_or(AskError::NotLeader { leader: None })?;
        self.route.attempt(&leader, request, by).await.map_err(|error| match error {
            AskError::Unsent(_) | AskError::NotLeader { .. } => AskError::NotLeader { leader: None },
            other => other,
        })
    }

    /// The servers that requests are forwarded to.
    pub fn servers(&self) -> &S {
        &self.route.servers
    }

    /// Returns the index that a read must reach. Callers that arrive at the same time share one request.
    async fn shared_barrier(&self) -> Result<Index, BackendError> {
        let contact = self.contact();
        if !contact.known_leader && self.reader.load().index() > Index(0) {
            if self.route.knows_no_server() {
                return Err(BackendError::NoServers);
            }
            if contact.silence >= LEADERLESS_LIMIT {
                return Err(BackendError::NoLeader);
            }
        }
        self.barrier.ask().await.unwrap_or_else(|| Err(BackendError::Failed("this node is stopping".into())))
    }
}

#[async_trait]
impl<S: Servers> Backend for Forward<S> {
    async fn send(&self, mut request: Request, by: &Credential) -> Result<Response, BackendError> {
        let waits_for_view = !matches!(request, Request::Commit(_));
        let response = match request {
            Request::Barrier => Response::Index(self.shared_barrier().await?),
            Request::Write(command) | Request::Commit(command) => {
                let seen = self.reader.base().index();
                self.route.write(command, by, seen).await?
            }
            // Boxed, because their size would otherwise be part of the future of every write.
            Request::Fetch(fetch) => Box::pin(self.forward_fetch(fetch)).await?,
            Request::ListBackups { servers } => Box::pin(self.list_backups(servers, by)).await?,
            _ => Box::pin(self.route.send(&mut request, by)).await?,
        };

        // After a change, wait until this node's view shows it.
        let (index, limit) = match &response {
            Response::Written(written) if waits_for_view => (written.index, REACH_LIMIT),
            Response::Restored(restored) => (restored.index, RESTORE_REACH_LIMIT),
            _ => return Ok(response),
        };
        let must_wait = self.reader.load().index() < index && !self.reader.is_withheld();
        if must_wait && timeout(limit, self.reader.reach(index)).await.is_err() {
            debug!(index = index.0, "change committed, but not yet visible in this node's view");
        }
        Ok(response)
    }

    fn contact(&self) -> Contact {
        self.route.servers.contact()
    }

    fn leader(&self) -> Option<String> {
        self.route.servers.leader()
    }

    fn peers(&self) -> Vec<String> {
        let mut peers = self.route.servers.peers();
        peers.sort();
        peers
    }
}

/// The coalesced request for the index that a read must reach.
struct Barrier<S: Servers>(Arc<Route<S>>);

impl<S: Servers> SharedRequest for Barrier<S> {
    type Output = Result<Index, BackendError>;
    const NAME: &'static str = "barrier.round";

    async fn ask(&self) -> Self::Output {
        content!(self.0.send(&mut Request::Barrier, &Credential::none()).await?, Index)
    }
}
