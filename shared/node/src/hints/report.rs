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
    tag::{self, MAX_DIGESTS},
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
        self.failures = failures.into_iter().take(MAX_DIGESTS).collect();
        if self.failures.is_empty() { String::new() } else { self.tag(&host) }
    }

    fn tag(&self, host: &Host<'_>) -> String {
        let name = self.node.name.key();
        let by_id = |failure: &Failure| InstanceDigest::of(&name, &failure.id);
        let exact = |failure: &Failure| match &failure.endpoint {
            Some(endpoint) => InstanceDigest::of_endpoint(&name, endpoint),
            None => by_id(failure),
        };

        // A digest has 32 bits, so a chosen name can have that of a healthy instance. Such a failure is not reported.
        let ids: BTreeSet<&Key> = self.failures.iter().map(|failure| &failure.id).collect();
        let mut taken = BTreeSet::new();
        for (node, row) in host.rows().filter(|(node, row)| host.failure(node, row).is_none()) {
            taken.insert(InstanceDigest::of_endpoint(&name, &Endpoint::of(node, row)));
            let unreported = [row.id.key(), Key::default()].into_iter().filter(|id| !ids.contains(id));
            taken.extend(unreported.map(|id| InstanceDigest::of(&name, &id)));
        }

        let is_free = |digest: &InstanceDigest| !taken.contains(digest);
        let by_id = self.failures.iter().map(by_id).filter(is_free).collect();
        tag::write(&by_id, &self.failures.iter().map(exact).filter(is_free).collect())
    }
}

/// This host's instances, in its agent and in the copy.
struct Host<'a> {
    node: &'a Node,
    own: &'a OwnHealth,
    copy: &'a State,
    registered: BTreeSet<Key>,
    /// The IDs of the instances that are not known to have failed.
    healthy: BTreeMap<Endpoint, Vec<Key>>,
}

impl<'a> Host<'a> {
    fn new(node: &'a Node, own: &'a OwnHealth, copy: &'a State) -> Self {
        let registered: BTreeSet<Key> = own.healthy.iter().chain(&own.failing).map(|own| own.id.key()).collect();
        let is_unknown = |row: &&Arc<Service>| !registered.contains(&row.id.key()) && !own.would_know(row);

        let mut healthy: BTreeMap<Endpoint, Vec<Key>> = BTreeMap::new();
        for service in own.healthy.iter().chain(copy.node_services(&node.name).filter(is_unknown)) {
            healthy.entry(Endpoint::of(node, service)).or_default().push(service.id.key());
        }
        Self { node, own, copy, registered, healthy }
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
            Some(healthy) if healthy.iter().any(|other| *other == id || self.stands_in(other, row)) => None,
            Some(_) => Some(Failure { id, endpoint: None }),
        }
    }

    /// Instances that the copy has side by side with different tags are roles, such as primary and replica. Each has its own health.
    fn stands_in(&self, healthy: &Key, row: &Service) -> bool {
        let Some(copied) = self.copy.node_service(&self.node.name, healthy.as_str()) else { return true };
        row.tags.iter().all(|tag| copied.tags.iter().any(|other| other.eq_ignore_ascii_case(tag)))
    }

    /// Whether the instance is deregistered, and has no successor.
    fn has_ended(&self, Failure { id, endpoint }: &Failure) -> bool {
        let has_successor = endpoint.as_ref().is_some_and(|endpoint| self.healthy.contains_key(endpoint));
        !id.as_str().is_empty() && !self.registered.contains(id) && !has_successor
    }

    /// Whether lookups in the copy already lack the instance.
    fn is_excluded(&self, id: &Key) -> bool {
        let exists = id.as_str().is_empty() || self.copy.node_service(&self.node.name, id.as_str()).is_some();
        !exists || self.copy.checks_about(&self.node.name.key(), id).any(|check| check.status == Status::Critical)
    }
}
