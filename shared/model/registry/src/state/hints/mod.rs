//! Hints: the facts that gossip adds to a view during an outage of the servers, and shortly afterwards.
//!
//! A hint is a mark on an [`Instance`], and changes no row. So sessions, alias checks, lists of checks and stored states never
//! see it. A lookup first selects its instances by their rows. It then leaves out those with a hint against them, unless none
//! would remain. That holds for each answer, whatever its tags, filter or token.
//!
//! Servers that were cut off consider all hosts failed. [`Hint::Reachable`] suspends that verdict for the hosts that this node
//! still reaches. It is the only hint that changes a status: that of the instance's copy of `serfHealth`.
//!
//! `marks` keeps the marks up to date, and `lictor_node::hints` collects the facts.

mod marks;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

use ring::digest::{SHA256, digest};

pub use self::marks::HintCounts;
pub(crate) use self::marks::Marks;
use super::Instance;
use crate::model::{Check, Index, Key, Status};

/// The output of a suspended `serfHealth`.
const REACHABLE_OUTPUT: &str = "The servers have lost this agent, but the answering agent still reaches it";

/// How gossip contradicts the rows of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Its host has failed or left.
    HostGone,
    /// Its own agent reports it as critical or deregistered.
    Reported,
    /// The servers have marked its host as failed during the outage, but the host is alive.
    Reachable,
}

/// Stands for an instance in gossip, where its name must not appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceDigest(pub u32);

impl InstanceDigest {
    /// The empty `service_id` stands for all instances of the node. Agents of different releases compare these digests.
    pub fn of(node: &Key, service_id: &Key) -> Self {
        let hash = digest(&SHA256, format!("{node}\n{service_id}").as_bytes());
        Self(u32::from_be_bytes(std::array::from_fn(|index| hash.as_ref()[index])))
    }
}

/// A member of the gossip pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostHint {
    /// A node with the same name at another address is another host.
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
    /// By node name.
    pub hosts: HashMap<Key, HostHint>,
    pub outage: OutageIndexes,
}

/// The indexes of the view around an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutageIndexes {
    /// When the leader was lost; `None` if the view was empty. Hosts that had failed until then stay failed.
    pub start: Option<Index>,
    /// When a leader was found again. Later rows are newer than the hints against their instance.
    pub end: Option<Index>,
}

impl Hints {
    /// The instance with its mark, if it gets one.
    fn mark(&self, instance: &Instance) -> Option<Instance> {
        let host = self.hosts.get(&instance.node.name.key())?;
        // A node without this check is no member, even if a member has its name.
        let liveness = instance.checks.iter().find(|check| check.is_liveness())?;
        if instance.node.address.parse() != Ok(host.address) {
            return None;
        }
        if instance.checks.iter().any(|check| check.status == Status::Critical && !check.is_liveness()) {
            return None;
        }

        let was_lost_in_outage = self.outage.start.is_some_and(|start| liveness.modify_index > start);
        let is_lost = liveness.status == Status::Critical;
        match host.condition.failure_of(instance) {
            Some(hint) if !is_lost && !self.is_outdated(hint, instance) => {
                Some(Instance { hint: Some(hint), ..instance.clone() })
            }
            // Even a report that may be outdated lets the servers' verdict stand.
            None if is_lost && was_lost_in_outage => Some(as_reachable(instance)),
            _ => None,
        }
    }

    /// Whether the servers have newer rows than a hint against the instance.
    fn is_outdated(&self, hint: Hint, instance: &Instance) -> bool {
        let is_newer = |index: Index| self.outage.end.is_some_and(|end| index > end);
        // The return of a host says nothing about its report.
        let mut checks = instance.checks.iter().filter(|check| hint == Hint::HostGone || !check.is_liveness());
        is_newer(instance.service.modify_index) || checks.any(|check| is_newer(check.modify_index))
    }
}

impl HostCondition {
    /// The hint against an instance of this host.
    fn failure_of(&self, instance: &Instance) -> Option<Hint> {
        match self {
            Self::Gone => Some(Hint::HostGone),
            Self::Alive(failed) if failed.is_empty() => None,
            Self::Alive(failed) => {
                let (node, id) = instance.node_and_id();
                let is_reported = [id, Key::default()].iter().any(|id| failed.contains(&InstanceDigest::of(&node, id)));
                is_reported.then_some(Hint::Reported)
            }
        }
    }
}

fn as_reachable(instance: &Instance) -> Instance {
    let mut checks = instance.checks.to_vec();
    for check in checks.iter_mut().filter(|check| check.is_liveness()) {
        *check = Arc::new(Check { status: Status::Passing, output: REACHABLE_OUTPUT.into(), ..Check::clone(check) });
    }
    Instance { checks: checks.into(), hint: Some(Hint::Reachable), ..instance.clone() }
}
