//! Finds the checks without an agent, and what each of them needs.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    net::IpAddr,
    time::Duration,
};

use lictor_agent::check::{RemoteCheck, kind_name};
use lictor_registry::{
    model::{AGENTLESS_NODE, Check, CheckDefinition, EXTERNAL_NODE, Node, SERF_HEALTH},
    state::State,
};
use serde::{Deserialize, Serialize};

use crate::protocol::JobId;

/// Whether other hosts run the checks of this node, unless it has an agent.
pub fn is_external(node: &Node) -> bool {
    node.name.as_str() == AGENTLESS_NODE || node.meta.get(EXTERNAL_NODE).is_some_and(|value| value == "true")
}

pub(crate) fn has_no_agent(state: &State, node: &str) -> bool {
    state.node(node).is_some_and(|node| is_external(node)) && state.node_check(node, SERF_HEALTH).is_none()
}

pub(crate) fn definition(check: &Check) -> &CheckDefinition {
    check.runs.as_deref().unwrap_or(&check.definition)
}

/// Equal on all servers with the same program. After an upgrade, checks may move once.
pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// Why nobody runs a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Obstacle {
    NoChecker,
    Networks,
    Kind,
    /// Consul's archives do not have the definitions from registrations at agents.
    NoDefinition,
}

/// A check that a checker can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    pub job: JobId,
    /// `None` if the target has a name, which only a checker can judge.
    pub ip: Option<IpAddr>,
}

/// How a check gets its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Probe(Probe),
    Ttl(Duration),
    Impossible(Obstacle),
}

impl Method {
    /// `None` if the check's node has an agent, or clients write its status to the catalog.
    pub fn of(state: &State, check: &Check) -> Option<Self> {
        if check.is_maintenance() || !has_no_agent(state, &check.node) {
            return None;
        }
        let definition = definition(check);
        if let Some(remote) = RemoteCheck::of(definition) {
            let job = hash((check.node.key(), check.id.key(), check.create_index, serde_json::to_vec(definition).ok()));
            return Some(Self::Probe(Probe { job: JobId(job), ip: remote.ip() }));
        }

        match kind_name(definition) {
            "ttl" if check.node.as_str() != AGENTLESS_NODE => None,
            "ttl" if definition.ttl.is_zero() => Some(Self::Impossible(Obstacle::NoDefinition)),
            "ttl" => Some(Self::Ttl(definition.ttl)),
            _ => Some(Self::Impossible(Obstacle::Kind)),
        }
    }
}
