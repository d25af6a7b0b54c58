//! The interface between a node and the servers.
//!
//! A node answers reads of the catalog from its own view. Everything that needs a server is a [`Request`] to its
//! [`Backend`]: writes, read barriers, and reads of data that the view lacks.
//!
//! Both roles implement the trait with [`Forward`](crate::forward::Forward), which finds the leader and retries. A
//! server that leads executes a request with its own Raft node; other nodes send it over the network. The wrappers
//! `MeasuredBackend`, `CountedBackend` and `RateLimitedBackend` add metrics, usage counters and a rate limit.

use std::time::Duration;

use async_trait::async_trait;
use lictor_acl::{Credential, Denial};
use lictor_base::error_phrases::{NO_LEADER, NO_PATH, NO_SERVERS, SHED};
use lictor_registry::view::Contact;

use crate::{Request, Response};

/// A node's access to the servers.
///
/// Callers use the typed methods of `dyn Backend` in `request.rs`, for example `backend.write(command, by)`.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Sends a request to the servers. The server that executes it authorizes it with the credential `by`.
    async fn send(&self, request: Request, by: &Credential) -> Result<Response, BackendError>;

    /// How current this node's view is: whether a leader is known, and the view's age.
    fn contact(&self) -> Contact;

    /// The leader's RPC address, `ip:port`, if known.
    fn leader(&self) -> Option<String>;

    /// The RPC addresses of all voting servers, sorted.
    fn peers(&self) -> Vec<String>;
}

/// Why a request to the servers failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackendError {
    /// The servers have no leader.
    #[error("{NO_LEADER}")]
    NoLeader,
    /// No server could be reached.
    #[error("{NO_SERVERS}")]
    NoServers,
    /// The servers that can be reached lack changes that this node has seen.
    #[error(
        "{NO_LEADER}, and the servers that respond lack changes that this agent has seen: start the other servers, or \
         send the request to a server to read its older state"
    )]
    OlderServers,
    /// The request was sent, but no response arrived in time. A write may or may not have been applied.
    #[error("rpc error: no answer within {0:?}; the write may or may not have happened")]
    TimedOut(Duration),
    /// No server of the requested datacenter is known.
    #[error("{NO_PATH}")]
    NoPath,
    /// The requested datacenter is known, but was not asked or did not answer.
    #[error("Datacenter {datacenter:?} is not available: {reason}")]
    DatacenterUnavailable { datacenter: String, reason: String },
    /// The caller lacks a permission, with the reason.
    #[error("{0}")]
    Denied(String),
    /// This node exceeds the request rate that its servers allow.
    #[error("RPC rate limit exceeded (limits.rpc_rate)")]
    RateExceeded,
    /// The servers get more requests than their operator allows. Nothing was changed.
    #[error("{SHED}")]
    Shed,
    /// A server rejected the request, or it failed in another way. The message has the prefix of RPC errors.
    #[error("rpc error: {0}")]
    Failed(String),
    /// The request was refused, with a complete message. Nothing was changed, unless the message states otherwise.
    #[error("{0}")]
    Refused(String),
    /// The leader has refused a request that would do harm, with a complete message. Nothing was changed.
    #[error("{0}")]
    Harmful(String),
}

impl From<Denial> for BackendError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Unknown(_) => Self::Refused(denial.to_string()),
            Denial::NotFound | Denial::Missing { .. } => Self::Denied(denial.to_string()),
        }
    }
}
