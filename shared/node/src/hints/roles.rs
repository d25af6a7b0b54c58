//! What this host says about its roles, and whose word counts here. Pure.
//!
//! A host always announces all roles that it holds, so that its word outlasts it in the pool. It also says whether the servers may
//! have other roles for it. While they do not, an agent with a leader needs no report.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use lictor_gossip::{Member, tags};
use lictor_registry::{
    model::{CheckTag, Key, Node, SERF_HEALTH, Service, Status},
    state::{RoleDigest, RoleHint, State},
};

use super::{hosts::Present, outages::Phase, tag};

/// The word of a report that the servers may lack.
const UNCONFIRMED: &str = "unconfirmed";
/// The updates for which a write may be on its way. After that, the servers refuse it, or a check has not run since the start.
const PATIENCE: u32 = 3;

/// The tag of a host that has just started: it has no role until its checks have run.
pub(crate) fn first_tag() -> (String, String) {
    (tags::ROLES.into(), tag::write::<RoleDigest>("", &BTreeSet::new()))
}

pub(super) fn is_unconfirmed(tags: &BTreeMap<String, String>) -> bool {
    tags.get(tags::ROLES).is_some_and(|report| tag::word(report) == UNCONFIRMED)
}

/// This host's report.
#[derive(Default)]
pub(super) struct OwnRoles {
    is_unconfirmed: bool,
    /// The number of updates since the servers last had the same roles.
    disagreements: u32,
}

impl OwnRoles {
    /// Returns the gossip tag. `copy` is the servers' last state.
    pub fn update<'a>(
        &mut self,
        node: &Node,
        offered: impl Iterator<Item = (&'a Service, &'a CheckTag)> + Clone,
        copy: &State,
        phase: Option<Phase>,
    ) -> String {
        let held = offered.clone().filter(|(_, tag)| tag.result == Some(Status::Passing));
        let held: BTreeSet<_> = held.map(|(service, tag)| RoleDigest::of(node, service, &tag.name)).collect();
        let recorded = recorded(node, copy);
        self.disagreements = if recorded == held { 0 } else { self.disagreements.saturating_add(1) };

        if phase == Some(Phase::Outage) {
            self.is_unconfirmed |= offered.count() > 0 || !recorded.is_empty();
        } else if self.is_unconfirmed {
            // The leader withdraws the roles of a failed node when it returns.
            let is_lost = copy.node_check(&node.name, SERF_HEALTH).is_some_and(|own| own.status == Status::Critical);
            self.is_unconfirmed = is_lost || recorded != held;
        } else {
            self.is_unconfirmed = self.disagreements > PATIENCE;
        }
        tag::write(if self.is_unconfirmed { UNCONFIRMED } else { "" }, &held)
    }
}

/// The roles that the servers have for a node.
fn recorded(node: &Node, copy: &State) -> BTreeSet<RoleDigest> {
    let roles = copy.role_checks(&node.name).filter_map(|check| {
        let service = copy.node_service(&node.name, &check.service_id)?;
        Some(RoleDigest::of(node, service, &check.own_role()?.name))
    });
    roles.collect()
}

/// The hints of an agent in normal operation. Gossip then gives no role: it is weaker evidence than the servers.
pub(super) fn with_leader(unconfirmed: &[Member]) -> HashMap<Key, RoleHint> {
    reports(unconfirmed.iter(), |_| false)
}

/// The hints during an outage and its recovery. `own` is the name of this node, whose view already has the roles that it gains.
pub(super) fn without_leader(present: &Present<'_>, own: &Key) -> HashMap<Key, RoleHint> {
    let is_outage = present.phase == Phase::Outage;
    let members = present.members.iter().filter(|member| is_outage || is_unconfirmed(&member.tags));
    let mut hints = reports(members, |member| member.status.is_running() && Key::new(&member.name) != *own);
    if is_outage {
        // The copy may be older than the last word of such a host.
        hints.extend(present.missing().into_iter().map(|(name, _)| (name.clone(), RoleHint::default())));
    }
    hints
}

fn reports<'a>(
    members: impl Iterator<Item = &'a Member>,
    may_give: impl Fn(&Member) -> bool,
) -> HashMap<Key, RoleHint> {
    // Names that differ only in case are one node. A running member takes precedence.
    let (running, gone): (Vec<_>, Vec<_>) = members.partition(|member| member.status.is_running());
    let hints = gone.into_iter().chain(running).filter_map(|member| {
        let held = tag::read(member.tags.get(tags::ROLES)?);
        Some((Key::new(&member.name), RoleHint { held, may_give: may_give(member) }))
    });
    hints.collect()
}
