//! The services that run on a host, and that the copies of other hosts may lack. Pure.
//!
//! A host names only the services that its own copy lacks, so that a steady host sends nothing. A host that has started without a
//! leader names all, because the servers may have removed it in the meantime. An agent whose copy may be older than those of the
//! others *asks*: it announces its index, and they name the services that have changed since.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use lictor_agent::OwnHealth;
use lictor_gossip::{Member, tags};
use lictor_registry::{
    model::{Index, Key, Node, Service, Status},
    state::{NameDigest, State, UnlistedNames},
};
use tokio::time::Instant;

use super::{
    hosts::Present,
    outages::Phase,
    tag::{self, Digest},
};

/// A process that finds a leader sooner does not ask, because every host may answer.
pub(super) const ASKING_DELAY: Duration = Duration::from_secs(2);
/// The time from meeting another member until the answers have arrived, in a small pool.
pub(super) const ANSWERS_DELAY: Duration = Duration::from_secs(5);
/// A host takes a name back when it reaches the servers, which this agent may do so much later.
const KEEPING: Duration = Duration::from_secs(30);
/// The word of a report that has no room for all its names. Another word is the index of an agent that asks.
const CUT: &str = "cut";
/// The most names that an agent keeps.
const MAX_KEPT: usize = 65_536;

fn words(tags: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    tags.get(tags::NAMES).map_or("", |report| tag::word(report)).split(' ')
}

/// The index of the member with these tags, if it asks.
pub(super) fn asked_index(tags: &BTreeMap<String, String>) -> Option<Index> {
    words(tags).find_map(|word| word.parse().ok()).map(Index)
}

fn others<'a>(members: &'a [Member], own: &'a Key) -> impl Iterator<Item = &'a Member> {
    members.iter().filter(move |member| member.status.is_running() && Key::new(&member.name) != *own)
}

/// The lowest index among the other agents that ask.
pub(super) fn oldest_copy(members: &[Member], own: &Key) -> Option<Index> {
    others(members, own).filter_map(|member| asked_index(&member.tags)).min()
}

/// What decides about this host's report.
#[derive(Clone, Copy)]
pub(super) struct Occasion {
    pub phase: Option<Phase>,
    pub had_leader: bool,
    /// Whether other hosts may have newer copies.
    pub is_behind: bool,
    /// The result of [`oldest_copy`].
    pub oldest_copy: Option<Index>,
}

/// This host's report.
#[derive(Default)]
pub(super) struct OwnNames {
    is_asking: bool,
    has_names: bool,
}

impl OwnNames {
    /// Returns the gossip tag. `copy` is the servers' last state.
    pub fn update(&mut self, node: &Node, own: impl FnOnce() -> OwnHealth, copy: &State, occasion: Occasion) -> String {
        let Occasion { phase, had_leader, is_behind, oldest_copy } = occasion;
        let is_outage = phase == Some(Phase::Outage);
        // An empty view denies nothing.
        self.is_asking = is_outage && (self.is_asking || is_behind) && copy.index() > Index(0);

        // In a recovery, a report lasts until the servers have its services.
        let is_needed = is_outage || oldest_copy.is_some() || (phase.is_some() && self.has_names);
        let own = if is_needed { own() } else { OwnHealth::default() };
        let healthy = own.healthy.iter().filter(|_| !own.is_node_failing);
        let since = oldest_copy.unwrap_or(copy.index());
        let unlisted = healthy.filter(|service| !had_leader || !is_listed(node, service, copy, since));
        let digests: BTreeSet<_> = unlisted.map(|service| NameDigest::of_service(&service.name.key())).collect();
        self.has_names = !digests.is_empty();
        if !self.has_names && !self.is_asking {
            return String::new();
        }

        let mut words = Vec::new();
        words.extend(self.is_asking.then(|| copy.index().0.to_string()));
        words.extend((digests.len() > NameDigest::MOST).then(|| CUT.to_owned()));
        tag::write(&words.join(" "), &digests)
    }
}

/// Whether the copy has had the instance with its tags `since` that index, and none of the host's own checks keeps it out.
fn is_listed(node: &Node, service: &Service, copy: &State, since: Index) -> bool {
    let Some(row) = copy.node_service(&node.name, &service.id) else { return false };
    // Other clients may change overridable tags, and the checks decide about theirs.
    let decided = copy.check_tags(row);
    let has_tag = |tag: &str| row.tags.iter().any(|own| own == tag) || decided.iter().any(|check| check.is(tag));
    let has_tags = service.enable_tag_override || service.tags.iter().all(|tag| has_tag(tag));

    let name = node.name.key();
    let may_keep_out = [Key::default(), service.id.key()].iter().any(|group| {
        let mut checks = copy.checks_about(&name, group).filter(|check| !check.is_liveness() && !check.is_drain());
        checks.any(|check| check.status == Status::Critical || check.modify_index > since)
    });
    row.name.key() == service.name.key() && row.modify_index <= since && has_tags && !may_keep_out
}

/// The names that this agent must not deny.
#[derive(Default)]
pub(super) struct HeardNames {
    /// With the time since which no host has reported the name.
    kept: BTreeMap<NameDigest, Option<Instant>>,
}

impl HeardNames {
    /// Whether the result of [`HeardNames::update`] may change without a change of its arguments.
    pub fn is_settling(&self) -> bool {
        self.kept.values().any(Option::is_some)
    }

    /// `copy` is the servers' last state. With `awaits_answers`, the others have not had the time to name their services.
    pub fn update(
        &mut self,
        present: &Present<'_>,
        own: &Key,
        copy: &State,
        awaits_answers: bool,
        now: Instant,
    ) -> UnlistedNames {
        let is_outage = present.phase == Phase::Outage;
        self.kept.retain(|_, withdrawn| is_outage && now - *withdrawn.get_or_insert(now) < KEEPING);

        let mut is_incomplete = false;
        for member in others(present.members, own) {
            let mut digests = member.tags.get(tags::NAMES).map_or_default(|report| tag::read(report));
            if is_outage && !copy.is_partial() && copy.node(&member.name).is_none() {
                digests.insert(NameDigest::of_node(&Key::new(&member.name)));
            }

            let has_room = self.kept.len() < MAX_KEPT;
            if has_room {
                self.kept.extend(digests.into_iter().map(|digest| (digest, None)));
            }
            is_incomplete |= awaits_answers || !has_room || words(&member.tags).any(|word| word == CUT);
        }
        UnlistedNames { digests: self.kept.keys().copied().collect(), is_incomplete: is_incomplete && is_outage }
    }
}
