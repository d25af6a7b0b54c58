//! Forwards requests to the leader, for sidecars and for servers that do not lead.
//!
//! [`Forward`] is the [`Backend`] of both roles. They differ in [`Servers`], which lists the servers and sends a request
//! to one of them. `route` selects the server for each attempt. `deliver` repeats requests according to their
//! [`Delivery`](crate::Delivery), and `fetch` does so for HTTP requests.
//!
//! Read barriers that arrive while one is in flight share the next one (see `coalesce`). They have a short timeout,
//! because the caller can answer from its own view instead.
//!
//! [`Forward`] never interprets a command, and never answers a read.

mod deliver;
mod fetch;
mod route;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::{Credential, Denial};
use lictor_base::tasks::Tasks;
use lictor_catalog::{
    model::Index,
    view::{Contact, Reader},
};
use tokio::{sync::Semaphore, time::timeout};
use tracing::debug;

use self::route::Route;
use crate::{
    Backend, BackendError, Consistency, Request, Response,
    coalesce::{Coalesce, Question},
    datacenters::Datacenters,
    request::content,
};

/// How long a write is retried while there is no leader: Consul's `rpc_hold_timeout`.
pub const WRITE_HOLD: Duration = Duration::from_secs(7);
/// How long a read barrier is retried; an election takes less.
pub const BARRIER_HOLD: Duration = Duration::from_secs(2);
/// After this time without a leader, a node that can answer from its view stops asking for one (immediately if it knows
/// no server). It learns of a new leader from its stream or from Raft.
pub const LEADERLESS_LIMIT: Duration = Duration::from_secs(5);
/// How long one server may take to answer before the next one is tried.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Pause between two attempts.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a request avoids an unreachable server, if there are others.
pub const UNREACHABLE_FOR: Duration = Duration::from_millis(500);
/// How long a write waits for the node's own view to show it. The write succeeds even if this time runs out.
pub const REACH_LIMIT: Duration = Duration::from_secs(5);
/// The same for a restore.
const RESTORE_REACH_LIMIT: Duration = Duration::from_secs(30);

/// The timeouts above; tests use shorter ones.
#[derive(Clone, Copy)]
struct Limits {
    write_hold: Duration,
    barrier_hold: Duration,
    answer: Duration,
}

const LIMITS: Limits = Limits { write_hold: WRITE_HOLD, barrier_hold: BARRIER_HOLD, answer: ANSWER_LIMIT };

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
    /// The outcome is unknown.
    #[error("{0}")]
    Unknown(String),
    /// The caller lacks a permission, with the reason.
    #[error("{0}")]
    Denied(String),
    /// The request was rejected; another server would reject it too.
    #[error("{0}")]
    Rejected(String),
}

impl From<Denial> for AskError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Unknown(_) => Self::Rejected(denial.to_string()),
            Denial::NotFound | Denial::Missing { .. } => Self::Denied(denial.to_string()),
        }
    }
}

/// The servers, and how to send a request to each of them.
#[async_trait]
pub trait Servers: Send + Sync + 'static {
    /// The leader's RPC address, `ip:port`, if the role knows it.
    fn leader(&self) -> Option<String>;

    /// The RPC address of the server from which the node's view is being updated, if any.
    fn followed(&self) -> Option<String> {
        None
    }

    /// RPC addresses to try while no leader is known; may be empty.
    fn to_ask(&self) -> Vec<String>;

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
    leader_barrier: Arc<Coalesce<Barrier<S>>>,
    quorum_barrier: Arc<Coalesce<Barrier<S>>>,
    fetches: Semaphore,
    /// Permits for fetches that concern other datacenters; these also need a permit of `fetches`.
    fetches_abroad: Semaphore,
}

impl<S: Servers> Forward<S> {
    /// Creates a backend for the node whose view `reader` reads.
    #[must_use]
    pub fn new(servers: S, reader: Reader, tasks: &Tasks) -> Self {
        Self::within(LIMITS, servers, reader, tasks)
    }

    fn within(limits: Limits, servers: S, reader: Reader, tasks: &Tasks) -> Self {
        let route = Arc::new(Route::new(servers, limits));
        let barrier = |consistency| Coalesce::new(Barrier { route: route.clone(), consistency }, tasks.clone());
        let (leader_barrier, quorum_barrier) = (barrier(Consistency::Leader), barrier(Consistency::Quorum));
        let (fetches, fetches_abroad) = (Semaphore::new(fetch::MAX_FETCHES), Semaphore::new(fetch::MAX_FETCHES_ABROAD));
        Self { route, reader, leader_barrier, quorum_barrier, fetches, fetches_abroad }
    }

    /// The servers that requests are forwarded to.
    #[must_use]
    pub fn servers(&self) -> &S {
        &self.route.servers
    }

    /// Returns the index that a read must reach. Callers that arrive at the same time share one request.
    async fn shared_barrier(&self, consistency: Consistency) -> Result<Index, BackendError> {
        let contact = self.contact();
        if !contact.known_leader && self.reader.load().index() > Index(0) {
            if self.route.knows_no_server() {
                return Err(BackendError::NoServers);
            }
            if contact.last >= LEADERLESS_LIMIT {
                return Err(BackendError::NoLeader);
            }
        }
        let barrier = match consistency {
            Consistency::Leader => &self.leader_barrier,
            Consistency::Quorum => &self.quorum_barrier,
        };
        barrier.ask().await.unwrap_or_else(|| Err(BackendError::Failed("this node is stopping".into())))
    }
}

#[async_trait]
impl<S: Servers> Backend for Forward<S> {
    async fn send(&self, mut request: Request, by: &Credential) -> Result<Response, BackendError> {
        let response = match request {
            Request::Barrier(consistency) => Response::Index(self.shared_barrier(consistency).await?),
            // Boxed, because its size would otherwise be part of the future of every write.
            Request::Fetch(fetch) => Box::pin(self.forward_fetch(fetch)).await?,
            _ => self.route.send(&mut request, by).await?,
        };
        // After a change, wait until this node's view shows it.
        let (index, limit) = match &response {
            Response::Written(written) => (written.index, REACH_LIMIT),
            Response::Restored(restored) => (restored.index, RESTORE_REACH_LIMIT),
            _ => return Ok(response),
        };
        if !self.reader.is_withheld() && timeout(limit, self.reader.reach(index)).await.is_err() {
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
struct Barrier<S: Servers> {
    route: Arc<Route<S>>,
    consistency: Consistency,
}

impl<S: Servers> Question for Barrier<S> {
    type Answer = Result<Index, BackendError>;
    const NAME: &'static str = "barrier.round";

    async fn ask(&self) -> Self::Answer {
        content!(self.route.send(&mut Request::Barrier(self.consistency), &Credential::none()).await?, Index)
    }
}
