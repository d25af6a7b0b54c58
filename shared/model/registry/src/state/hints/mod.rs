//! Hints: the facts that gossip adds to a view during an outage of the servers, and shortly afterwards.
//!
//! A hint is a mark on an [`Instance`], and changes no row. So sessions, alias checks, lists of checks and stored states never
//! see it. A lookup first selects its instances by their rows. It then leaves out those with a hint against them, unless none
//! would remain. That holds for each answer, whatever its tags, filter or token.
//!
//! Without a leader, a mark depends only on the rows of the instance and on the present condition of its host. The pool then decides
//! in place of `serfHealth`, in both directions. [`Hint::Reachable`] is the only hint that changes a status: that of the instance's
//! copy of `serfHealth`.
//!
//! `marks` keeps the marks up to date, `digests` names instances in gossip, and `lictor_node::hints` collects the facts.

mod digests;
mod marks;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

pub(crate) use self::marks::Marks;
pub use self::{
    digests::{Endpoint, InstanceDigest},
    marks::HintCounts,
};
use super::{Instance, State};
use crate::model::{Check, Index, Key, Node, SERF_HEALTH, Status};

/// The output of a suspended `serfHealth`.
const REACHABLE_OUTPUT: &str = "The servers have lost this agent, but the answering agent still reaches it";

/// How gossip contradicts the rows of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Its host has failed, left or moved, or the pool lacks it.
    HostGone,
    /// Its own agent reports it as critical or deregistered. That counts until the agent takes it back.
    Reported,
    /// The servers have marked its host as failed, but the host is alive.
    Reachable,
}

/// What the gossip pool knows about a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostHint {
    /// A node with the same name at another address is gone.
    pub address: IpAddr,
    pub condition: HostCondition,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostCondition {
    /// It is alive, and reports these instances as failed.
    Alive(BTreeSet<InstanceDigest>),
    Gone,
}

/// Everything that gossip adds to a view. The default adds nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    /// By node name. The rows alone decide about other hosts.
    pub hosts: HashMap<Key, HostHint>,
    /// The index of the view when a leader was found again. A later verdict about a host ends [`Hint::HostGone`].
    pub outage_end: Option<Index>,
}

impl Hints {
    /// How gossip contradicts the `serfHealth` of a node of this state.
    pub fn of_node(&self, state: &State, node: &Node) -> Option<Hint> {
        let liveness = state.liveness_of(node)?;
        match (self.condition_of(node)?, liveness.status == Status::Critical) {
            (HostCondition::Alive(_), true) => Some(Hint::Reachable),
            (HostCondition::Gone, false) if !self.has_newer_verdict(node, liveness) => Some(Hint::HostGone),
            _ => None,
        }
    }

    /// The instance with its mark, if it gets one.
    fn mark(&self, instance: &Instance) -> Option<Instance> {
        let condition = self.condition_of(&instance.node)?;
        // A node without this check is no member, even if a member has its name.
        let liveness = instance.checks.iter().find(|check| check.is_liveness())?;
        if instance.checks.iter().any(|check| check.status == Status::Critical && !check.is_liveness()) {
            return None;
        }

        let is_lost = liveness.status == Status::Critical;
        match condition.failure_of(instance) {
            Some(Hint::HostGone) if is_lost || self.has_newer_verdict(&instance.node, liveness) => None,
            Some(hint) => Some(Instance { hint: Some(hint), ..instance.clone() }),
            None => is_lost.then(|| as_reachable(instance)),
        }
    }

    fn condition_of(&self, node: &Node) -> Option<&HostCondition> {
        let host = self.hosts.get(&node.name.key())?;
        Some(if node.address.parse() == Ok(host.address) { &host.condition } else { &HostCondition::Gone })
    }

    /// Whether the view has got a verdict about the host since the outage. The rows of its instances prove nothing: a result from
    /// before the outage may reach the servers, or this view, long afterwards.
    fn has_newer_verdict(&self, node: &Node, liveness: &Check) -> bool {
        self.outage_end.is_some_and(|end| node.modify_index.max(liveness.modify_index) > end)
    }
}

impl HostCondition {
    /// The hint against an instance of this host.
    fn failure_of(&self, instance: &Instance) -> Option<Hint> {
        match self {
            Self::Gone => Some(Hint::HostGone),
            Self::Alive(failed) if failed.is_empty() => None,
            Self::Alive(failed) => {
                let names = InstanceDigest::all_of(&instance.node, &instance.service);
                names.iter().any(|digest| failed.contains(digest)).then_some(Hint::Reported)
            }
        }
    }
}

impl State {
    /// The addresses of the nodes that have an agent, by name.
    pub fn agent_addresses(&self) -> HashMap<Key, IpAddr> {
        let mut nodes: Vec<&Arc<Node>> = self.nodes().filter(|node| self.liveness_of(node).is_some()).collect();
        if self.is_partial() {
            // It has most nodes only inside their instances.
            let has_agent = |instance: &&Arc<Instance>| instance.checks.iter().any(|check| check.is_liveness());
            nodes.extend(self.all_instances().filter(has_agent).map(|instance| &instance.node));
        }
        nodes.into_iter().filter_map(|node| Some((node.name.key(), node.address.parse().ok()?))).collect()
    }

    fn liveness_of(&self, node: &Node) -> Option<&Arc<Check>> {
        self.node_check(&node.name, SERF_HEALTH).filter(|check| check.is_liveness())
    }
}

fn as_reachable(instance: &Instance) -> Instance {
    let mut checks = instance.checks.to_vec();
    for check in checks.iter_mut().filter(|check| check.is_liveness()) {
        *check = Arc::new(Check { status: Status::Passing, output: REACHABLE_OUTPUT.into(), ..Check::clone(check) });
    }
    Instance { checks: checks.into(), hint: Some(Hint::Reachable), ..instance.clone() }
}
