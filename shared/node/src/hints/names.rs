//! The services that run on a host, and that the copies of other hosts may lack. Pure.
//!
//! A host that has had a leader names only the services that its own copy lacks, so that a steady host sends nothing. A host that
//! has started without one names all, because the servers may have removed it in the meantime.

use std::collections::BTreeSet;

use lictor_agent::OwnHealth;
use lictor_gossip::{Member, tags};
use lictor_registry::{
    model::{Key, Node, Service, Status},
    state::{NameDigest, State, UnlistedNames},
};

use super::{
    hosts::Present,
    outages::Phase,
    tag::{self, Digest},
};

/// The word of a report with all healthy services of its host.
const ALL: &str = "all";
/// The word of a report that has no room for all its names.
const CUT: &str = "cut";
/// The most names that an agent keeps in one outage.
const MAX_KEPT: usize = 65_536;

/// Returns this host's gossip tag. `copy` is the servers' last state.
pub(super) fn report(node: &Node, own: &OwnHealth, copy: &State, had_leader: bool) -> String {
    let healthy = own.healthy.iter().filter(|_| !own.is_node_failing);
    let unlisted = healthy.filter(|service| !had_leader || !is_listed(node, service, copy));
    let digests: BTreeSet<_> = unlisted.map(|service| NameDigest::of_service(&service.name.key())).collect();
    match digests.len() {
        count if count > NameDigest::MOST => tag::write(CUT, &digests),
        _ if !had_leader => tag::write(ALL, &digests),
        0 => String::new(),
        _ => tag::write("", &digests),
    }
}

/// Whether the copy has the instance with its tags, and none of the host's own checks keeps it out.
fn is_listed(node: &Node, service: &Service, copy: &State) -> bool {
    let Some(row) = copy.node_service(&node.name, &service.id) else { return false };
    // Other clients may change overridable tags, and the checks decide about theirs.
    let decided = copy.check_tags(row);
    let has_tag = |tag: &str| row.tags.iter().any(|own| own == tag) || decided.iter().any(|check| check.is(tag));
    let has_tags = service.enable_tag_override || service.tags.iter().all(|tag| has_tag(tag));

    let name = node.name.key();
    let is_failing = [Key::default(), service.id.key()].iter().any(|group| {
        let mut checks = copy.checks_about(&name, group);
        checks.any(|check| check.status == Status::Critical && !check.is_liveness() && !check.is_drain())
    });
    row.name.key() == service.name.key() && has_tags && !is_failing
}

/// The names that this agent must not deny.
#[derive(Default)]
pub(super) struct Names {
    /// A host takes a name back when it reaches the servers, which this agent may do later.
    kept: BTreeSet<NameDigest>,
}

impl Names {
    /// `copy` is the servers' last state. Without `had_leader`, it is from a file.
    pub fn update(&mut self, present: &Present<'_>, own: &Key, copy: &State, had_leader: bool) -> UnlistedNames {
        let is_outage = present.phase == Phase::Outage;
        if !is_outage {
            self.kept.clear();
        }

        let mut is_incomplete = false;
        let is_other = |member: &&Member| member.status.is_running() && Key::new(&member.name) != *own;
        for member in present.members.iter().filter(is_other) {
            let report = member.tags.get(tags::NAMES).map_or("", String::as_str);
            let mut digests = tag::read(report);
            if is_outage && !copy.is_partial() && copy.node(&member.name).is_none() {
                digests.insert(NameDigest::of_node(&Key::new(&member.name)));
            }

            let has_room = self.kept.len() + digests.len() <= MAX_KEPT;
            if has_room {
                self.kept.append(&mut digests);
            }
            // A host that has kept running compares its services with its own copy, which may be newer than a file.
            let word = tag::word(report);
            is_incomplete |= !has_room || word == CUT || (!had_leader && word != ALL);
        }
        UnlistedNames { digests: self.kept.clone(), is_incomplete: is_incomplete && is_outage }
    }
}
