//! The calls to the leader, as JSON. Only nodes reach their path, not HTTP clients. Every call may be repeated.

use std::time::Duration;

use bytes::Bytes;
use lictor_acl::Denial;
use lictor_agent::check::RemoteResult;
use lictor_backend::BackendError;
use lictor_registry::model::{CheckDefinition, CheckId, Index, NodeName, ServiceId, ServiceName, Status};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::Obstacle;

/// The path for calls of sidecars, and the beginning of the other one.
pub const CALL_PATH: &str = "/internal/agentless";
/// The path for calls of servers. They are not passed on, so that two that disagree about the leader form no loop.
pub(crate) const FINAL_CALL_PATH: &str = "/internal/agentless/final";

/// The time between two polls of a checker, and between two rounds of the leader.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// The size at which a list of jobs or results ends. The rest follows in the next poll.
const BATCH_BYTES: usize = 1 << 20;

/// The response to each is a `Result` with a [`CallError`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Returns [`Orders`], or `None` if the checker must send its whole state.
    Poll(Poll),
    /// Returns a [`Receipt`].
    Heartbeat(Heartbeat),
    /// Creates the shared node, for a caller that may write this service.
    CreateNode(ServiceName),
    /// Returns a list of [`CheckState`].
    List(Scope),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CallError {
    /// The call should be repeated.
    NotLeader,
    Denied(String),
    Refused(String),
}

impl From<BackendError> for CallError {
    fn from(error: BackendError) -> Self {
        match error {
            BackendError::NoLeader | BackendError::NoServers | BackendError::TimedOut(_) | BackendError::Failed(_) => {
                Self::NotLeader
            }
            BackendError::Denied(reason) => Self::Denied(reason),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl From<Denial> for CallError {
    fn from(denial: Denial) -> Self {
        BackendError::from(denial).into()
    }
}

impl From<CallError> for BackendError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotLeader => Self::NoLeader,
            CallError::Denied(reason) => Self::Denied(reason),
            CallError::Refused(reason) => Self::Refused(reason),
        }
    }
}

/// Identifies a check with one definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct JobId(pub u64);

/// A checker's report, and its request for work.
#[derive(Serialize, Deserialize)]
pub(crate) struct Poll {
    pub node: NodeName,
    pub basis: Basis,
    pub results: Vec<(JobId, RemoteResult)>,
}

/// What the checker runs.
#[derive(Serialize, Deserialize)]
pub(crate) enum Basis {
    /// The outcome of the orders with this version.
    Version(u64),
    /// These jobs. All of their results follow again.
    Whole { networks: Vec<String>, jobs: Vec<JobId> },
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Orders {
    pub version: u64,
    pub start: Vec<Job>,
    pub stop: Vec<JobId>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub id: JobId,
    pub definition: CheckDefinition,
    /// Whether the leader waits for its result, because the check is new or another checker has failed.
    pub is_urgent: bool,
}

/// Takes the items for one message.
pub(crate) fn batch<T: Serialize>(mut items: impl Iterator<Item = T>) -> Vec<T> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && let Some(item) = items.next()
    {
        bytes += serde_json::to_vec(&item).map_or(0, |json| json.len());
        batch.push(item);
    }
    batch
}

/// An application's report to a TTL check of the cluster.
#[derive(Serialize, Deserialize)]
pub struct Heartbeat {
    pub check: CheckId,
    pub status: Status,
    pub output: SmolStr,
}

/// The effect of a heartbeat.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    UnknownCheck,
    NoTtl,
    Unchanged,
    Written(Index),
}

/// Selects checks. A field that is `None` selects all.
#[derive(Default, Serialize, Deserialize)]
pub struct Scope {
    pub node: Option<NodeName>,
    /// Includes the checks of its instances' nodes.
    pub service: Option<ServiceName>,
}

/// Who runs a check. Directly after an election, it has neither runners nor an obstacle.
#[derive(Serialize, Deserialize)]
pub struct CheckState {
    pub node: NodeName,
    pub id: CheckId,
    pub service_id: ServiceId,
    pub service_name: ServiceName,
    /// A second one confirms a failure. For a TTL check, it is the leader.
    pub runners: Vec<NodeName>,
    pub obstacle: Option<Obstacle>,
}

pub(crate) fn encode<T: Serialize>(response: &Result<T, CallError>) -> Bytes {
    serde_json::to_vec(response).unwrap_or_default().into()
}
