//! The calls to the leader, as JSON. Only nodes reach their path, not HTTP clients. Every call may be repeated.

use std::time::Duration;

use lictor_acl::{Denial, Level, Resource, Rights};
use lictor_agent::check::RemoteResult;
use lictor_backend::{BackendError, json_call::JsonCall};
use lictor_registry::model::{CheckDefinition, CheckId, Index, NodeName, ServiceId, ServiceName, Status};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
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
/// After this time, a silent leader is usually replaced.
pub(crate) const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES: usize = 64 << 20;

/// For a call that is not decoded yet: a node can pass it on, or respond with an error.
pub(crate) const ANY_CALL: JsonCall<Call, Result<(), CallError>> =
    JsonCall::new(CALL_PATH, ATTEMPT_LIMIT, RESPONSE_BYTES);

/// All calls share one path.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    Poll(Poll),
    Heartbeat(Heartbeat),
    CreateNode(CreateNode),
    List(List),
}

/// Gives a variant of [`Call`] the type of its response.
pub(crate) trait LeaderCall: Sized {
    type Output: Serialize + DeserializeOwned;
    const VARIANT: fn(Self) -> Call;
    const CALL: JsonCall<Call, Result<Self::Output, CallError>> =
        JsonCall::new(CALL_PATH, ATTEMPT_LIMIT, RESPONSE_BYTES);
}

impl LeaderCall for Poll {
    /// `None` if the checker must send its whole state.
    type Output = Option<Orders>;
    const VARIANT: fn(Self) -> Call = Call::Poll;
}

impl LeaderCall for Heartbeat {
    type Output = Receipt;
    const VARIANT: fn(Self) -> Call = Call::Heartbeat;
}

impl LeaderCall for CreateNode {
    type Output = ();
    const VARIANT: fn(Self) -> Call = Call::CreateNode;
}

impl LeaderCall for List {
    type Output = Vec<CheckState>;
    const VARIANT: fn(Self) -> Call = Call::List;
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

/// Identifies the service of a check, or the node if it has none. Owners take turns.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Owner(pub u64);

/// A checker's report, and its request for work.
#[derive(Serialize, Deserialize)]
pub(crate) struct Poll {
    pub node: NodeName,
    pub basis: Basis,
    pub results: Vec<(JobId, RemoteResult)>,
    /// The jobs that have become overdue, or are on time again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overdue: Vec<(JobId, bool)>,
}

/// What the checker runs.
#[derive(Serialize, Deserialize)]
pub(crate) enum Basis {
    /// The outcome of the orders with this version.
    Version(u64),
    /// These jobs. All of their results follow again.
    Whole {
        networks: Vec<String>,
        jobs: Vec<JobId>,
        // COMPAT(0.5.0): its leader assigns checks with expectations only if this is set. Delete the field.
        #[serde(default)]
        knows_expectations: bool,
    },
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
    pub owner: Owner,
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

/// Creates the shared node, for a caller that may write this service.
#[derive(Serialize, Deserialize)]
pub(crate) struct CreateNode(pub ServiceName);

#[derive(Serialize, Deserialize)]
pub(crate) struct List {
    #[serde(flatten)]
    pub scope: Scope,
    // COMPAT(0.5.0): its leader omits most obstacles unless this is set. Delete the field.
    #[serde(default)]
    pub accepts_any_obstacle: bool,
}

/// Selects checks. A field that is `None` selects all.
#[derive(Default, Serialize, Deserialize)]
pub struct Scope {
    pub node: Option<NodeName>,
    /// Includes the checks of its instances' nodes.
    pub service: Option<ServiceName>,
}

impl Scope {
    /// Whether the permissions hide all of it, whatever the catalog has.
    pub(crate) fn is_hidden(&self, rights: &Rights) -> bool {
        !rights.sees_any_node()
            || self.node.as_ref().is_some_and(|node| !rights.allow(Resource::Node, Level::Read, node))
            || self.service.as_ref().is_some_and(|service| !rights.allow(Resource::Service, Level::Read, service))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_messages_keep_their_form() {
        Poll::CALL.assert_matches(include_str!("../recorded/0.5.0/poll.txt"));
        Heartbeat::CALL.assert_matches(include_str!("../recorded/0.5.0/heartbeat.txt"));
        CreateNode::CALL.assert_matches(include_str!("../recorded/0.5.0/create-node.txt"));
        List::CALL.assert_matches(include_str!("../recorded/0.5.0/list.txt"));
    }

    #[test]
    fn an_obstacle_of_a_later_release_is_accepted() {
        assert_eq!(serde_json::from_str::<Obstacle>(r#""Weather""#).unwrap(), Obstacle::Other);
    }
}
