//! Hints: the facts that gossip adds to a view during an outage of the servers, and shortly afterwards.
//!
//! A hint is a mark on an [`Instance`], and changes no row. So sessions, alias checks, lists of checks and stored states never
//! see it. A lookup first selects its instances by their rows. It then leaves out those with a hint against them, unless none
//! would remain. That holds for each answer, whatever its tags, filter or token.
//!
//! Without a leader, a mark depends only on the rows of the instance and on the present condition of its host. The pool then decides
//! in place of `serfHealth`, in both directions. [`Hint::Reachable`] changes a status: that of the instance's copy of `serfHealth`.
//! A host also decides about the `roles` of its instances, which change their copies of the tags. That can empty an answer.
//!
//! `marks` keeps the marks up to date, `digests` names instances in gossip, and `lictor_node::hints` collects the facts.
//! `uncertain` has the names that the view must not deny.

mod digests;
mod marks;
mod roles;
#[cfg(test)]
mod tests;
mod uncertain;

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

pub use self::{
    digests::{Endpoint, InstanceDigest, NameDigest, RoleDigest},
    marks::HintCounts,
    roles::RoleHint,
    uncertain::UnlistedNames,
};
pub(crate) use self::{marks::Marks, uncertain::UncertainNames};
use super::{Instance, State};
use crate::model::{Check, Index, Key, Node, Origin, SERF_HEALTH, Status};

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
    /// It has other roles than its rows say. An instance with another hint may have that, too.
    Role,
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
    /// Only the servers can tell whether it is alive. Its last report had these instances.
    Silent(BTreeSet<InstanceDigest>),
    Gone,
}

/// Everything that gossip adds to a view. The default adds nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    /// By node name. The rows alone decide about other hosts.
    pub hosts: HashMap<Key, HostHint>,
    /// The index of the view when a leader was found again. A later verdict about a host ends [`Hint::HostGone`].
    pub outage_end: Option<Index>,
    /// The index of the view once it had everything from before the outage. A later write of a host ends [`Hint::HostGone`]
    /// for that instance.
    pub caught_up: Option<Index>,
    /// By node name. The rows alone decide about the roles on other hosts, unless they are gone.
    pub roles: HashMap<Key, RoleHint>,
    pub unlisted: UnlistedNames,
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

    /// Whether an instance can have a mark.
    fn concerns_hosts(&self) -> bool {
        !self.hosts.is_empty() || !self.roles.is_empty()
    }

    /// The instance with its mark, if it gets one.
    fn mark(&self, instance: &Instance) -> Option<Instance> {
        // A node without this check is no member, even if a member has its name.
        let liveness = instance.checks.iter().find(|check| check.is_liveness())?;
        let hint = self.of_health(instance, liveness);
        let with_roles = match hint {
            Some(Hint::HostGone) => RoleHint::default().apply(instance),
            _ => self.roles.get(&instance.node.name.key()).and_then(|roles| roles.apply(instance)),
        };
        if hint.is_none() && with_roles.is_none() {
            return None;
        }

        let marked = Instance { hint: hint.or(Some(Hint::Role)), ..with_roles.unwrap_or_else(|| instance.clone()) };
        Some(if hint == Some(Hint::Reachable) { as_reachable(marked) } else { marked })
    }

    fn of_health(&self, instance: &Instance, liveness: &Check) -> Option<Hint> {
        let condition = self.condition_of(&instance.node)?;
        if instance.checks.iter().any(|check| check.status == Status::Critical && !check.is_liveness()) {
            return None;
        }

        let is_lost = liveness.status == Status::Critical;
        match condition {
            HostCondition::Gone => {
                let is_overruled = self.has_newer_verdict(&instance.node, liveness) || self.has_newer_write(instance);
                (!is_lost && !is_overruled).then_some(Hint::HostGone)
            }
            HostCondition::Alive(failed) | HostCondition::Silent(failed) if is_among(instance, failed) => {
                Some(Hint::Reported)
            }
            HostCondition::Alive(_) => is_lost.then_some(Hint::Reachable),
            HostCondition::Silent(_) => None,
        }
    }

    fn condition_of(&self, node: &Node) -> Option<&HostCondition> {
        let host = self.hosts.get(&node.name.key())?;
        match &host.condition {
            condition if node.address.parse() == Ok(host.address) => Some(condition),
            HostCondition::Silent(_) => None,
            HostCondition::Alive(_) | HostCondition::Gone => Some(&HostCondition::Gone),
        }
    }

    /// Whether the instance's own agent has reached the servers since the outage.
    fn has_newer_write(&self, instance: &Instance) -> bool {
        let is_newer = |origin, index| origin != Origin::Catalog && self.caught_up.is_some_and(|end| index > end);
        is_newer(instance.service.origin, instance.service.modify_index)
            || instance.checks.iter().any(|check| is_newer(check.origin, check.modify_index))
    }

    /// Whether the view has got a verdict about the host since the outage. The rows of its instances prove nothing: a result from
    /// before the outage may reach the servers, or this view, long afterwards.
    fn has_newer_verdict(&self, node: &Node, liveness: &Check) -> bool {
        self.outage_end.is_some_and(|end| node.modify_index.max(liveness.modify_index) > end)
    }
}

fn is_among(instance: &Instance, failed: &BTreeSet<InstanceDigest>) -> bool {
    !failed.is_empty()
        && InstanceDigest::all_of(&instance.node, &instance.service).iter().any(|digest| failed.contains(digest))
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

fn as_reachable(instance: Instance) -> Instance {
    let mut checks = instance.checks.to_vec();
    for check in checks.iter_mut().filter(|check| check.is_liveness()) {
        *check = Arc::new(Check { status: Status::Passing, output: REACHABLE_OUTPUT.into(), ..Check::clone(check) });
    }
    Instance { checks: checks.into(), ..instance }
}
