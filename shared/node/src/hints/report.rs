//! Decides what this host reports as failed: the endpoints without a healthy instance here. So a new instance stands in for its
//! predecessor, which the copies of other hosts still have. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use lictor_agent::OwnHealth;
use lictor_registry::{
    model::{Key, Node, Service, Status},
    state::{Endpoint, InstanceDigest, State},
};

use super::{
    outages::Phase,
    tag::{self, Digest},
};

/// An instance that other hosts should leave out.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    /// The empty ID stands for all instances of the node.
    id: Key,
    /// `None` if the failure concerns only this ID.
    endpoint: Option<Endpoint>,
}

/// This host's report.
pub(super) struct Report {
    node: Node,
    failures: BTreeSet<Failure>,
}

impl Report {
    pub fn new(node: Node) -> Self {
        Self { node, failures: BTreeSet::new() }
    }

    /// Returns the gossip tag. `copy` is the servers' last state.
    pub fn update(&mut self, own: &OwnHealth, copy: &State, phase: Phase) -> String {
        let host = Host::new(&self.node, own, copy);
        let mut failures: BTreeSet<Failure> = host.rows().filter_map(|(node, row)| host.failure(node, row)).collect();
        failures.extend(own.is_node_failing.then(|| Failure { id: Key::default(), endpoint: None }));
        // The copies of other hosts may keep a deregistered instance for longer than this one.
        failures.extend(self.failures.iter().filter(|former| host.has_ended(former)).cloned());
        if phase != Phase::Outage {
            failures.retain(|failure| self.failures.contains(failure));
        }

        let mut failures: Vec<Failure> = failures.into_iter().collect();
        failures.sort_by_cached_key(|failure| host.is_excluded(&failure.id));
        self.failures = failures.into_iter().take(InstanceDigest::MOST).collect();
        if self.failures.is_empty() { String::new() } else { self.tag(&host) }
    }

    fn tag(&self, host: &Host<'_>) -> String {
        let name = self.node.name.key();
        let digest = |failure: &Failure| match &failure.endpoint {
            Some(endpoint) => InstanceDigest::of_endpoint(&name, endpoint),
            None => InstanceDigest::of(&name, &failure.id),
        };

        // A digest has 32 bits, so a chosen name can have that of a healthy instance. Such a failure is not reported.
        let ids: BTreeSet<&Key> = self.failures.iter().map(|failure| &failure.id).collect();
        let mut taken = BTreeSet::new();
        for (node, row) in host.rows().filter(|(node, row)| host.failure(node, row).is_none()) {
            taken.insert(InstanceDigest::of_endpoint(&name, &Endpoint::of(node, row)));
            let unreported = [row.id.key(), Key::default()].into_iter().filter(|id| !ids.contains(id));
            taken.extend(unreported.map(|id| InstanceDigest::of(&name, &id)));
        }

        tag::write("", &self.failures.iter().map(digest).filter(|digest| !taken.contains(digest)).collect())
    }
}

/// This host's instances, in its agent and in the copy.
struct Host<'a> {
    node: &'a Node,
    own: &'a OwnHealth,
    copy: &'a State,
    registered: BTreeSet<Key>,
    /// The instances that are not known to have failed.
    healthy: BTreeMap<Endpoint, Vec<&'a Service>>,
    copied: BTreeMap<Endpoint, Vec<&'a Service>>,
}

impl<'a> Host<'a> {
    fn new(node: &'a Node, own: &'a OwnHealth, copy: &'a State) -> Self {
        let registered: BTreeSet<Key> = own.healthy.iter().chain(&own.failing).map(|own| own.id.key()).collect();
        let is_unknown = |row: &&Arc<Service>| !registered.contains(&row.id.key()) && !own.would_know(row);

        let healthy = by_endpoint(node, own.healthy.iter().chain(copy.node_services(&node.name).filter(is_unknown)));
        let copied = by_endpoint(node, copy.node_services(&node.name));
        Self { node, own, copy, registered, healthy, copied }
    }

    /// The instances that other hosts may have, each with its node.
    fn rows(&self) -> impl Iterator<Item = (&'a Node, &'a Service)> {
        let Self { node, own, copy, .. } = *self;
        let recorded = copy.node(&node.name).map_or(node, |recorded| &**recorded);
        let copied = copy.node_services(&node.name).map(move |row| (recorded, &**row));
        copied.chain(own.healthy.iter().chain(&own.failing).map(move |service| (node, &**service)))
    }

    fn failure(&self, node: &Node, row: &Service) -> Option<Failure> {
        let id = row.id.key();
        let endpoint = Endpoint::of(node, row);
        match self.healthy.get(&endpoint) {
            None => Some(Failure { id, endpoint: Some(endpoint) }),
            Some(healthy) if healthy.iter().any(|other| other.id.key() == id || self.stands_in(other, row)) => None,
            Some(_) => Some(Failure { id, endpoint: None }),
        }
    }

    /// Whether a healthy instance keeps another row of its endpoint in the lookups.
    ///
    /// Rows with different tags or metadata may be roles, such as primary and replica, and each role has its own health. An instance
    /// that fits no row of the copy is a new version.
    fn stands_in(&self, healthy: &Service, row: &Service) -> bool {
        if healthy.port == 0 && self.has_row(&healthy.id.key()) {
            // Without a port, two rows need not be the same program.
            return false;
        }
        let mut others = self.copied.get(&Endpoint::of(self.node, healthy)).into_iter().flatten();
        has_role_of(healthy, row) || !others.any(|other| has_role_of(healthy, other))
    }

    /// Whether the instance is deregistered, and the present rows show neither its failure nor its successor.
    fn has_ended(&self, Failure { id, endpoint }: &Failure) -> bool {
        let is_decided = match endpoint {
            Some(endpoint) => self.healthy.contains_key(endpoint),
            None => self.has_row(id),
        };
        !id.as_str().is_empty() && !self.registered.contains(id) && !is_decided
    }

    fn has_row(&self, id: &Key) -> bool {
        self.copy.node_service(&self.node.name, id.as_str()).is_some()
    }

    /// Whether lookups in the copy already lack the instance.
    fn is_excluded(&self, id: &Key) -> bool {
        let exists = id.as_str().is_empty() || self.has_row(id);
        !exists || self.copy.checks_about(&self.node.name.key(), id).any(|check| check.status == Status::Critical)
    }
}

fn by_endpoint<'a>(
    node: &Node,
    services: impl Iterator<Item = &'a Arc<Service>>,
) -> BTreeMap<Endpoint, Vec<&'a Service>> {
    let mut grouped: BTreeMap<Endpoint, Vec<&Service>> = BTreeMap::new();
    for service in services {
        grouped.entry(Endpoint::of(node, service)).or_default().push(service);
    }
    grouped
}

/// Whether an instance has all tags and metadata of a row.
fn has_role_of(instance: &Service, row: &Service) -> bool {
    row.tags.iter().all(|tag| instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag)))
        && row.meta.iter().all(|(key, value)| instance.meta.get(key) == Some(value))
}
