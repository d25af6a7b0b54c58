//! Finds the checks without an agent, and what each of them needs.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    net::IpAddr,
    time::Duration,
};

use lictor_agent::check::{RemoteCheck, kind_name};
use lictor_registry::{
    model::{AGENTLESS_NODE, Check, SERF_HEALTH},
    state::State,
};
use serde::{Deserialize, Serialize};

use crate::{
    esm,
    protocol::{JobId, Owner},
};

pub(crate) fn has_no_agent(state: &State, node: &str) -> bool {
    state.node(node).is_some_and(|node| node.is_external()) && state.node_check(node, SERF_HEALTH).is_none()
}

/// Equal on all servers with the same program. After an upgrade, checks may move once.
pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

pub(crate) fn owner(check: &Check) -> Owner {
    if check.service_id.is_empty() {
        Owner(hash(("node", check.node.key())))
    } else {
        Owner(hash(("service", check.service_name.key())))
    }
}

/// Why a check gets no current result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Obstacle {
    NoChecker,
    Networks,
    Kind,
    /// Archives from Consul, or in its format from 0.3.0, do not have the definitions from registrations at agents.
    NoDefinition,
    /// Its runs wait too long for their turn.
    Overdue,
    /// The node relies on pings.
    NoPings,
    /// Only consul-esm writes this check.
    LeftByEsm,
    /// One of a later release.
    #[serde(other)]
    Other,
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
        let definition = check.any_definition();
        if let Some(remote) = RemoteCheck::of(definition) {
            let row = (check.node.key(), check.id.key(), check.create_index);
            let job = hash((row, owner(check), serde_json::to_vec(definition).ok()));
            return Some(Self::Probe(Probe { job: JobId(job), ip: remote.ip() }));
        }

        match kind_name(definition) {
            "ttl" if esm::is_ping_check(check) => Some(Self::Impossible(Obstacle::LeftByEsm)),
            "ttl" if check.node.as_str() != AGENTLESS_NODE => None,
            "ttl" if definition.ttl.is_zero() => Some(Self::Impossible(Obstacle::NoDefinition)),
            "ttl" => Some(Self::Ttl(definition.ttl)),
            _ => Some(Self::Impossible(Obstacle::Kind)),
        }
    }
}
