//! What this host says about its roles, and whose word counts here. Pure.
//!
//! A host always announces all roles that it holds, so that its word outlasts it in the pool. It also says whether the servers may
//! have other roles for it. While they do not, an agent with a leader needs no report.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use lictor_gossip::{Member, tags};
use lictor_registry::{
    model::{CheckTag, Index, Key, Node, SERF_HEALTH, Service, Status},
    state::{RoleDigest, RoleHint, State},
};

use super::{hosts::Present, outages::Phase, tag};

/// The word of a report that the servers may lack.
const UNCONFIRMED: &str = "unconfirmed";
/// The updates for which a write may be on its way. After that, the servers refuse it, or a check has not run since the start.
const PATIENCE: u32 = 3;

/// The word of a process that has not loaded its checks yet. What its predecessor has said still counts.
const STARTING: &str = "starting";

pub(crate) fn first_tag() -> (String, String) {
    (tags::ROLES.into(), tag::write::<RoleDigest>(STARTING, &BTreeSet::new()))
}

fn word(tags: &BTreeMap<String, String>) -> &str {
    tags.get(tags::ROLES).map_or("", |report| tag::word(report))
}

/// Whether the servers may have other roles for the member with these tags.
pub(super) fn is_unconfirmed(tags: &BTreeMap<String, String>) -> bool {
    !word(tags).is_empty()
}

/// Whether a member says that an instance on its node has this role.
pub fn reports_role(member: &Member, node: &Node, instance: &Service, role: &str) -> bool {
    let held = member.tags.get(tags::ROLES).map_or_default(|report| tag::read::<RoleDigest>(report));
    held.contains(&RoleDigest::of(node, instance, role))
}

/// This host's report.
pub(super) struct OwnRoles {
    is_unconfirmed: bool,
    /// The number of updates since the servers last had the same roles.
    disagreements: u32,
}

impl Default for OwnRoles {
    /// No write of a new process is on its way.
    fn default() -> Self {
        Self { is_unconfirmed: false, disagreements: PATIENCE }
    }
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
        if recorded != held {
            self.disagreements = self.disagreements.saturating_add(1);
        } else if copy.index() > Index(0) {
            self.disagreements = 0;
        }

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

/// The reports that count at this agent.
#[derive(Default)]
pub(super) struct HeardRoles {
    last: HashMap<Key, RoleHint>,
}

impl HeardRoles {
    /// The hints in normal operation. Gossip then gives no role: it is weaker evidence than the servers.
    pub fn with_leader(&mut self, members: &[Member]) -> HashMap<Key, RoleHint> {
        self.update(members, false, |_| false);
        self.last.clone()
    }

    /// The hints during an outage and its recovery. `own` is the name of this node, if its view has its results before its report does.
    pub fn without_leader(&mut self, present: &Present<'_>, own: Option<&Key>) -> HashMap<Key, RoleHint> {
        let is_outage = present.phase == Phase::Outage;
        self.update(present.members, is_outage, |member| {
            member.status.is_running() && own != Some(&Key::new(&member.name))
        });
        if is_outage {
            // The copy may be older than the last word of such a host.
            self.last.extend(present.missing().into_iter().map(|(name, _)| (name.clone(), RoleHint::default())));
        }
        self.last.clone()
    }

    fn update(&mut self, members: &[Member], is_outage: bool, may_give: impl Fn(&Member) -> bool) {
        // Names that differ only in case are one node. A running member takes precedence.
        let (running, gone): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.status.is_running());
        let counted = gone.into_iter().chain(running).filter(|member| is_outage || is_unconfirmed(&member.tags));
        let hints = counted.filter_map(|member| {
            let name = Key::new(&member.name);
            if word(&member.tags) == STARTING {
                let last = self.last.get(&name).cloned().or_else(|| is_outage.then(RoleHint::default))?;
                return Some((name, RoleHint { may_give: last.may_give && may_give(member), ..last }));
            }
            Some((name, RoleHint { held: tag::read(member.tags.get(tags::ROLES)?), may_give: may_give(member) }))
        });
        self.last = hints.collect();
    }
}
