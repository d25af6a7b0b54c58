//! Responses for the web UI: nodes with their services and
//! checks, a summary per node and service, and counts by status.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use lictor_acl::{Level, Resource, Rights};
use lictor_consul_json::{
    AccessControlled,
    rows::{CheckRow, LocalityRow, NodeId, Nothing, ServiceRow, Texts, filled},
};
use lictor_registry::{
    model::{Check, Key, Node, Status},
    state::{Instance, State},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::health::{Condition, Counts, ServiceCounts};
use crate::read::Rows;

/// The metadata key for the program that registered an instance.
const EXTERNAL_SOURCE: &str = "external-source";

/// A node with its services and checks.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "NodeDump", rename_all = "PascalCase")]
pub struct NodeDumpRow<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    node: &'a str,
    address: &'a str,
    tagged_addresses: Texts<'a>,
    meta: Texts<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<LocalityRow<'a>>,
    services: Vec<ServiceRow<'a>>,
    checks: Vec<CheckRow<'a>>,
}

impl<'a> NodeDumpRow<'a> {
    /// Creates the row of a node, with the services and checks that `rights`
    /// allow. If `since`, the checks have the times of their last status changes.
    pub fn new(node: &'a Node, state: &'a State, rights: &Rights, since: bool) -> Self {
        let services = state.node_services(&node.name);
        let services = services.filter(|service| rights.allow(Resource::Service, Level::Read, &service.name));
        let checks = state.node_checks(&node.name);
        let checks = checks.filter(|check| rights.sees_check(&check.node, &check.service_name));
        Self {
            id: NodeId(node.id),
            node: &node.name,
            address: &node.address,
            tagged_addresses: filled(&node.tagged_addresses, false),
            meta: filled(&node.meta, false),
            locality: node.locality.as_deref().map(Into::into),
            services: services.map(|service| ServiceRow::new(service).with_null()).collect(),
            checks: checks.map(|check| CheckRow::in_state(check, state).with_null().since_if(since, check)).collect(),
        }
    }
}

/// A summary of a node: the number of its services, and of its checks by status.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "NodeSummary", rename_all = "PascalCase")]
pub struct NodeSummaryRow<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    node: &'a str,
    address: &'a str,
    meta: Texts<'a>,
    services: usize,
    /// The worst status of the checks that belong to no service.
    own_status: &'static str,
    /// Like `OwnStatus`, but `drained` in maintenance mode, or if the node has not failed and all its instances are drained.
    own_state: &'static str,
    check_states: Counts,
    checks_passing: usize,
    checks_warning: usize,
    checks_critical: usize,
}

impl<'a> NodeSummaryRow<'a> {
    /// Creates the row of a node, with the services and checks that `rights` allow.
    pub fn new(node: &'a Node, state: &State, rights: &Rights) -> Self {
        let services = state.node_services(&node.name);
        let checks =
            || state.node_checks(&node.name).filter(|check| rights.sees_check(&check.node, &check.service_name));
        let tally = Tally::of(checks().map(|check| check.status));
        Self {
            id: NodeId(node.id),
            node: &node.name,
            address: &node.address,
            meta: filled(&node.meta, false),
            services: services.filter(|service| rights.allow(Resource::Service, Level::Read, &service.name)).count(),
            own_status: own_status(node, state).as_str(),
            own_state: Condition::of_node(node, None, state, rights).as_str(),
            check_states: Counts::of(checks().map(|check| Condition::of_check(check))),
            checks_passing: tally.passing,
            checks_warning: tally.warning,
            checks_critical: tally.critical,
        }
    }
}

/// The status of a node without the checks of its services.
fn own_status(node: &Node, state: &State) -> Status {
    let own = state.node_checks(&node.name).filter(|check| check.service_id.is_empty());
    own.map(|check| check.status).max().unwrap_or(Status::Passing)
}

/// Counts by status. An object's status is the worst of its checks.
#[derive(Clone, Copy, Default, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Tally {
    passing: usize,
    warning: usize,
    critical: usize,
}

impl Tally {
    fn of(statuses: impl Iterator<Item = Status>) -> Self {
        let mut tally = Self::default();
        for status in statuses {
            tally.add(status);
        }
        tally
    }

    fn add(&mut self, status: Status) {
        match status {
            Status::Passing => self.passing += 1,
            Status::Warning => self.warning += 1,
            Status::Critical => self.critical += 1,
        }
    }

    fn worst(self) -> Status {
        match self {
            Self { critical: 1.., .. } => Status::Critical,
            Self { warning: 1.., .. } => Status::Warning,
            _ => Status::Passing,
        }
    }
}

/// The number of services, instances, nodes and checks by status.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Overview {
    services: Tally,
    instances: Tally,
    nodes: Tally,
    checks: Tally,
    /// The number of services whose instances are all critical.
    services_down: usize,
    /// The nodes, without the checks of their services.
    nodes_by_own_status: Tally,
    service_states: ServiceCounts,
    instance_states: Counts,
    /// Without the checks of their services.
    node_states: Counts,
    check_states: Counts,
}

impl Overview {
    /// Counts what the client may see in this state.
    pub(crate) fn new(state: &State, rows: &Rows) -> Self {
        let rights = rows.rights();
        let sees = |instance: &&Instance| {
            rows.record_visibility(rights.sees_instance(&instance.node.name, &instance.service.name))
        };
        let instances = || state.all_instances().map(|instance| &**instance).filter(sees);
        let mut services: BTreeMap<Key, (Tally, Counts)> = BTreeMap::new();
        let mut instance_states = Counts::default();
        for instance in instances() {
            let condition = Condition::of_checks(instance.checks.iter());
            let (tally, counts) = services.entry(instance.service.name.key()).or_default();
            tally.add(instance.status());
            counts.add(condition);
            instance_states.add(condition);
        }
        let visible = |check: &&Arc<Check>| rights.sees_check(&check.node, &check.service_name);
        let nodes = || {
            state.nodes().filter(|node| rows.record_visibility(rights.allow(Resource::Node, Level::Read, &node.name)))
        };
        let worst = |node: &Arc<Node>| {
            state.node_checks(&node.name).filter(visible).map(|check| check.status).max().unwrap_or(Status::Passing)
        };
        let vacant = state.vacant_roles(instances(), |_| false);
        let health = services.iter().map(|(name, (_, counts))| counts.health(vacant.contains_key(name)));
        Self {
            services: Tally::of(services.values().map(|(tally, _)| tally.worst())),
            instances: Tally::of(instances().map(Instance::status)),
            nodes: Tally::of(nodes().map(worst)),
            checks: Tally::of(state.checks().filter(visible).map(|check| check.status)),
            services_down: services.values().filter(|(tally, _)| tally.passing + tally.warning == 0).count(),
            nodes_by_own_status: Tally::of(nodes().map(|node| own_status(node, state))),
            service_states: ServiceCounts::of(health),
            instance_states,
            node_states: Counts::of(nodes().map(|node| Condition::of_node(node, None, state, rights))),
            check_states: Counts::of(state.checks().filter(visible).map(|check| Condition::of_check(check))),
        }
    }
}

/// A summary of a service: its instances, their nodes, and the checks by status.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ServiceSummary", rename_all = "PascalCase")]
pub struct ServiceSummaryRow<'a> {
    name: &'a str,
    datacenter: &'a str,
    tags: Option<BTreeSet<&'a str>>,
    nodes: BTreeSet<&'a str>,
    external_sources: Option<BTreeSet<&'a str>>,
    instance_count: usize,
    /// The tags that checks can give, and that no healthy instance has. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    vacant_roles: Option<Vec<&'a str>>,
    /// Only with `?instances`.
    #[serde(skip_serializing_if = "Option::is_none")]
    instances: Option<Tally>,
    /// Only with `?instances`.
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_states: Option<Counts>,
    /// Only with `?instances`.
    #[serde(skip_serializing_if = "Option::is_none")]
    check_states: Option<Counts>,
    checks_passing: usize,
    checks_warning: usize,
    checks_critical: usize,
    gateway_config: Nothing,
    transparent_proxy: bool,
    connected_with_proxy: bool,
    connected_with_gateway: bool,
}

impl<'a> ServiceSummaryRow<'a> {
    /// Creates one row per service from these instances, ordered by name.
    pub fn all(
        instances: impl Iterator<Item = &'a Instance>,
        state: &'a State,
        datacenter: &'a str,
        tallies_instances: bool,
    ) -> Vec<Self> {
        let mut rows: BTreeMap<&str, Self> = BTreeMap::new();
        let mut with_roles = Vec::new();
        for instance in instances {
            let name = state.service(&instance.service.name).map_or(&*instance.service.name, |entry| &entry.name);
            let row = rows.entry(name).or_insert_with(|| Self::empty(name, datacenter));
            row.add(instance);
            if tallies_instances {
                row.tally(instance);
            }
            if instance.offered_roles().next().is_some() {
                with_roles.push(instance);
            }
        }

        for (service, roles) in state.vacant_roles(with_roles.into_iter(), |_| false) {
            if let Some(row) = state.service(service.as_str()).and_then(|entry| rows.get_mut(entry.name.as_str())) {
                row.vacant_roles = Some(roles);
            }
        }
        rows.into_values().collect()
    }

    fn empty(name: &'a str, datacenter: &'a str) -> Self {
        Self {
            name,
            datacenter,
            tags: None,
            nodes: BTreeSet::new(),
            external_sources: None,
            instance_count: 0,
            vacant_roles: None,
            instances: None,
            instance_states: None,
            check_states: None,
            checks_passing: 0,
            checks_warning: 0,
            checks_critical: 0,
            gateway_config: Nothing {},
            transparent_proxy: false,
            connected_with_proxy: false,
            connected_with_gateway: false,
        }
    }

    fn tally(&mut self, instance: &Instance) {
        self.instances.get_or_insert_default().add(instance.status());
        self.instance_states.get_or_insert_default().add(Condition::of_checks(instance.checks.iter()));
        let checks = self.check_states.get_or_insert_default();
        for check in &*instance.checks {
            checks.add(Condition::of_check(check));
        }
    }

    fn add(&mut self, instance: &'a Instance) {
        self.instance_count += 1;
        self.nodes.insert(&instance.node.name);
        if !instance.service.tags.is_empty() {
            self.tags.get_or_insert_default().extend(instance.service.tags.iter().map(|tag| tag.as_str()));
        }
        if let Some(source) = instance.service.meta.get(EXTERNAL_SOURCE) {
            self.external_sources.get_or_insert_default().insert(source);
        }
        for check in &*instance.checks {
            match check.status {
                Status::Passing => self.checks_passing += 1,
                Status::Warning => self.checks_warning += 1,
                Status::Critical => self.checks_critical += 1,
            }
        }
    }
}

impl AccessControlled for NodeDumpRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Node, Level::Read, self.node)
    }
}
