//! The rows of catalog and health responses. They borrow from the snapshot.
//!
//! Each struct matches a struct of Consul and has the same keys.

use std::{collections::BTreeMap, time::Duration};

use lictor_acl::{Level, Resource, Rights};
use lictor_base::{
    duration,
    time::{Time, moment},
};
use lictor_registry::{
    model::{
        Check, CheckDefinition, Locality, Meta, NamedPort, Node, SentEmpty, Service, ServiceAddress, Status, Weights,
    },
    state::{Instance, State},
};
use schemars::JsonSchema;
use serde::{Serialize, Serializer, ser::SerializeMap};
use smol_str::SmolStr;
use uuid::Uuid;

use super::mesh::{ConnectRow, ProxyRow};
use crate::{
    AccessControlled,
    schema::{Moment, StatusName},
};

/// A map of texts, or null.
pub type Texts<'a> = Option<&'a BTreeMap<SmolStr, SmolStr>>;

/// A map, or `None` if it is empty and the client did not send it.
pub fn filled(map: &BTreeMap<SmolStr, SmolStr>, was_sent: bool) -> Texts<'_> {
    (was_sent || !map.is_empty()).then_some(map)
}

/// A node's ID; `None` is written as an empty string.
#[derive(Clone, Copy, Debug, JsonSchema)]
#[schemars(inline, with = "String")]
pub struct NodeId(pub Option<Uuid>);

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(id) => serializer.collect_str(&id),
            None => serializer.serialize_str(""),
        }
    }
}

/// A region and a zone.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Locality", rename_all = "PascalCase")]
pub struct LocalityRow<'a> {
    region: &'a str,
    zone: &'a str,
}

impl<'a> From<&'a Locality> for LocalityRow<'a> {
    fn from(locality: &'a Locality) -> Self {
        Self { region: &locality.region, zone: &locality.zone }
    }
}

/// One of several ports of an instance. Lookups that name no port get the default one.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "NamedPort", rename_all = "PascalCase")]
pub struct PortRow<'a> {
    name: &'a str,
    port: u16,
    default: bool,
}

impl<'a> PortRow<'a> {
    /// The named ports of an instance.
    pub fn of(service: &'a Service) -> Vec<Self> {
        let row = |port: &'a NamedPort| Self { name: &port.name, port: port.port, default: port.is_default };
        service.ports.iter().map(row).collect()
    }
}

/// A node.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Node", rename_all = "PascalCase")]
pub struct NodeRow<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Texts<'a>,
    meta: Texts<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<LocalityRow<'a>>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> NodeRow<'a> {
    /// Creates the row of a node in this datacenter.
    pub fn new(node: &'a Node, datacenter: &'a str) -> Self {
        Self {
            id: NodeId(node.id),
            node: &node.name,
            address: &node.address,
            datacenter,
            tagged_addresses: filled(&node.tagged_addresses, node.sent_empty.has(SentEmpty::TAGGED_ADDRESSES)),
            meta: filled(&node.meta, node.sent_empty.has(SentEmpty::META)),
            locality: node.locality.as_deref().map(Into::into),
            create_index: node.create_index.0,
            modify_index: node.modify_index.0,
        }
    }
}

/// The weights of an instance.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Weights", rename_all = "PascalCase")]
pub struct WeightsRow {
    passing: u32,
    warning: u32,
}

impl From<Weights> for WeightsRow {
    fn from(weights: Weights) -> Self {
        Self { passing: weights.passing, warning: weights.warning }
    }
}

/// A service's address on one network.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ServiceAddress", rename_all = "PascalCase")]
pub struct ServiceAddressRow<'a> {
    address: &'a str,
    port: u16,
}

/// A service's addresses by network. Omitted if empty.
#[derive(Clone, Copy, JsonSchema)]
#[schemars(inline, with = "BTreeMap<String, ServiceAddressRow<'a>>")]
pub struct ServiceAddresses<'a>(&'a BTreeMap<SmolStr, ServiceAddress>);

impl<'a> ServiceAddresses<'a> {
    /// The addresses of a service.
    pub fn of(service: &'a Service) -> Self {
        Self(&service.tagged_addresses)
    }

    /// Whether there are no addresses.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for ServiceAddresses<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (network, address) in self.0 {
            map.serialize_entry(network, &ServiceAddressRow { address: &address.address, port: address.port })?;
        }
        map.end()
    }
}

/// An object without fields.
#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub struct Nothing {}

/// An instance of a service, without its node.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Service", rename_all = "PascalCase")]
pub struct ServiceRow<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: Option<&'a [SmolStr]>,
    address: &'a str,
    #[serde(skip_serializing_if = "ServiceAddresses::is_empty")]
    tagged_addresses: ServiceAddresses<'a>,
    meta: Texts<'a>,
    port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<LocalityRow<'a>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    socket_path: &'a str,
    weights: WeightsRow,
    /// Only while a drain changes `Weights`.
    #[serde(skip_serializing_if = "Option::is_none")]
    registered_weights: Option<WeightsRow>,
    enable_tag_override: bool,
    proxy: ProxyRow<'a>,
    connect: ConnectRow,
    create_index: u64,
    modify_index: u64,
}

impl<'a> ServiceRow<'a> {
    /// Creates the row of an instance.
    pub fn new(service: &'a Service) -> Self {
        Self {
            kind: &service.mesh.kind,
            id: &service.id,
            service: &service.name,
            tags: Some(&service.tags),
            address: &service.address,
            tagged_addresses: ServiceAddresses::of(service),
            meta: filled(&service.meta, service.sent_empty.has(SentEmpty::META)),
            port: service.port,
            ports: PortRow::of(service),
            locality: service.locality.as_deref().map(Into::into),
            socket_path: &service.mesh.socket_path,
            weights: service.effective_weights().into(),
            registered_weights: service.drain_weight.map(|_| service.weights.into()),
            enable_tag_override: service.enable_tag_override,
            proxy: ProxyRow::new(&service.mesh),
            connect: ConnectRow::new(&service.mesh),
            create_index: service.create_index.0,
            modify_index: service.modify_index.0,
        }
    }

    /// Replaces an empty list of tags by null.
    #[must_use]
    pub fn with_null(self) -> Self {
        Self { tags: self.tags.filter(|tags| !tags.is_empty()), ..self }
    }
}

/// An instance with the fields of its node.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ServiceOnNode", rename_all = "PascalCase")]
pub struct ServiceOnNodeRow<'a> {
    #[serde(rename = "ID")]
    id: NodeId,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Texts<'a>,
    node_meta: Texts<'a>,
    service_kind: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [SmolStr],
    service_address: &'a str,
    #[serde(skip_serializing_if = "ServiceAddresses::is_empty")]
    service_tagged_addresses: ServiceAddresses<'a>,
    service_weights: WeightsRow,
    service_meta: &'a Meta,
    service_port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    service_ports: Vec<PortRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_locality: Option<LocalityRow<'a>>,
    service_socket_path: &'a str,
    service_enable_tag_override: bool,
    service_proxy: ProxyRow<'a>,
    service_connect: ConnectRow,
    create_index: u64,
    modify_index: u64,
}

impl<'a> ServiceOnNodeRow<'a> {
    /// Creates the row of an instance in this datacenter.
    pub fn new(instance: &'a Instance, datacenter: &'a str) -> Self {
        let node = &*instance.node;
        let service = &*instance.service;
        Self {
            id: NodeId(node.id),
            node: &node.name,
            address: &node.address,
            datacenter,
            tagged_addresses: filled(&node.tagged_addresses, node.sent_empty.has(SentEmpty::TAGGED_ADDRESSES)),
            node_meta: filled(&node.meta, node.sent_empty.has(SentEmpty::META)),
            service_kind: &service.mesh.kind,
            service_id: &service.id,
            service_name: &service.name,
            service_tags: &service.tags,
            service_address: &service.address,
            service_tagged_addresses: ServiceAddresses::of(service),
            service_weights: service.effective_weights().into(),
            service_meta: &service.meta,
            service_port: service.port,
            service_ports: PortRow::of(service),
            service_locality: service.locality.as_deref().map(Into::into),
            service_socket_path: &service.mesh.socket_path,
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: ProxyRow::new(&service.mesh),
            service_connect: ConnectRow::new(&service.mesh),
            create_index: service.create_index.0,
            modify_index: service.modify_index.0,
        }
    }
}

/// A check.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Check", rename_all = "PascalCase")]
pub struct CheckRow<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    check_id: &'a str,
    name: &'a str,
    #[schemars(with = "StatusName")]
    status: &'static str,
    /// Only for a check with `Tag`, whose `Status` is always passing.
    #[serde(skip_serializing_if = "Option::is_none")]
    tagging: Option<TaggingRow<'a>>,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Option<&'a [SmolStr]>,
    #[serde(rename = "Type")]
    kind: &'a str,
    interval: &'a str,
    timeout: &'a str,
    exposed_port: u16,
    #[serde(with = "DefinitionRow")]
    definition: &'a CheckDefinition,
    create_index: u64,
    modify_index: u64,
    /// When the status last changed. Only on request, because Consul has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Moment")]
    since: Option<String>,
}

/// The tag that a check decides about. The instance has it while the result is passing.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Tagging", rename_all = "PascalCase")]
struct TaggingRow<'a> {
    tag: &'a str,
    /// Absent while it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "StatusName")]
    result: Option<&'static str>,
}

impl<'a> CheckRow<'a> {
    /// Creates the row of a check. `service_tags` are the tags of its service; empty for a check of the node.
    pub fn new(check: &'a Check, service_tags: &'a [SmolStr]) -> Self {
        Self {
            node: &check.node,
            check_id: &check.id,
            name: &check.name,
            status: check.status.as_str(),
            tagging: check
                .tag
                .as_ref()
                .map(|tag| TaggingRow { tag: &tag.name, result: tag.result.map(Status::as_str) }),
            notes: &check.notes,
            output: &check.output,
            service_id: &check.service_id,
            service_name: &check.service_name,
            service_tags: Some(service_tags),
            kind: &check.kind,
            interval: &check.interval,
            timeout: &check.timeout,
            exposed_port: 0,
            definition: &check.definition,
            create_index: check.create_index.0,
            modify_index: check.modify_index.0,
            since: None,
        }
    }

    /// Creates the row of a check in the catalog.
    pub fn in_state(check: &'a Check, state: &'a State) -> Self {
        let service = (!check.service_id.is_empty()).then(|| state.node_service(&check.node, &check.service_id));
        Self::new(check, service.flatten().map_or(&[], |service| &service.tags))
    }

    /// Creates the row of a check in an agent, which has no indexes.
    pub fn of_agent(check: &'a Check, service_tags: &'a [SmolStr]) -> Self {
        Self { create_index: 0, modify_index: 0, ..Self::new(check, service_tags) }
    }

    /// Adds the time of the last status change if `wanted` and known.
    #[must_use]
    pub fn since_if(self, wanted: bool, check: &Check) -> Self {
        let since = (wanted && check.since > Time(0)).then(|| moment(check.since));
        Self { since, ..self }
    }

    /// Replaces an empty list of service tags by null.
    #[must_use]
    pub fn with_null(self) -> Self {
        Self { service_tags: self.service_tags.filter(|tags| !tags.is_empty()), ..self }
    }
}

fn is_false(flag: &bool) -> bool {
    !flag
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// The definition of a check, as the client registered it. Fields that are not set are omitted.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "CheckDefinition", rename_all = "PascalCase")]
#[schemars(rename = "CheckRun")]
struct DefinitionRow {
    #[serde(rename = "HTTP", skip_serializing_if = "SmolStr::is_empty")]
    http: SmolStr,
    #[serde(rename = "TLSServerName", skip_serializing_if = "SmolStr::is_empty")]
    tls_server_name: SmolStr,
    #[serde(rename = "TLSSkipVerify", skip_serializing_if = "is_false")]
    tls_skip_verify: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    header: BTreeMap<SmolStr, Vec<SmolStr>>,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    method: SmolStr,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    body: SmolStr,
    #[serde(skip_serializing_if = "is_false")]
    disable_redirects: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    expect_status: Vec<u16>,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    expect_body: SmolStr,
    #[serde(rename = "TCP", skip_serializing_if = "SmolStr::is_empty")]
    tcp: SmolStr,
    #[serde(rename = "TCPUseTLS", skip_serializing_if = "is_false")]
    tcp_use_tls: bool,
    #[serde(rename = "UDP", skip_serializing_if = "SmolStr::is_empty")]
    udp: SmolStr,
    #[serde(rename = "H2PING", skip_serializing_if = "SmolStr::is_empty")]
    h2ping: SmolStr,
    #[serde(rename = "H2PingUseTLS", skip_serializing_if = "is_false")]
    h2ping_use_tls: bool,
    #[serde(skip_serializing_if = "is_zero")]
    output_max_size: u32,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    script_args: Vec<SmolStr>,
    #[serde(rename = "DockerContainerID", skip_serializing_if = "SmolStr::is_empty")]
    docker_container_id: SmolStr,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    shell: SmolStr,
    #[serde(rename = "GRPC", skip_serializing_if = "SmolStr::is_empty")]
    grpc: SmolStr,
    #[serde(rename = "GRPCUseTLS", skip_serializing_if = "is_false")]
    grpc_use_tls: bool,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    alias_node: SmolStr,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    alias_service: SmolStr,
    #[serde(rename = "OSService", skip_serializing_if = "SmolStr::is_empty")]
    os_service: SmolStr,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    session_name: SmolStr,
    #[serde(skip_serializing_if = "SmolStr::is_empty")]
    tag: SmolStr,
    #[serde(skip_serializing_if = "is_zero")]
    success_before_passing: u32,
    #[serde(skip_serializing_if = "is_zero")]
    failures_before_warning: u32,
    #[serde(skip_serializing_if = "is_zero")]
    failures_before_critical: u32,
    #[serde(rename = "TTL", skip_serializing_if = "Duration::is_zero", serialize_with = "go_duration")]
    #[schemars(with = "String")]
    ttl: Duration,
    #[serde(skip_serializing_if = "Duration::is_zero", serialize_with = "go_duration")]
    #[schemars(with = "String")]
    interval: Duration,
    #[serde(skip_serializing_if = "Duration::is_zero", serialize_with = "go_duration")]
    #[schemars(with = "String")]
    timeout: Duration,
    #[serde(skip_serializing_if = "Duration::is_zero", serialize_with = "go_duration")]
    #[schemars(with = "String")]
    deregister_critical_service_after: Duration,
}

/// Writes a duration in Go's format.
fn go_duration<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&duration::show(*span))
}

/// An instance with its node and checks.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Instance", rename_all = "PascalCase")]
pub struct InstanceRow<'a> {
    node: NodeRow<'a>,
    service: ServiceRow<'a>,
    checks: Option<Vec<CheckRow<'a>>>,
}

impl<'a> InstanceRow<'a> {
    /// Creates the row of an instance in this datacenter.
    pub fn new(instance: &'a Instance, datacenter: &'a str) -> Self {
        let service = &*instance.service;
        let row = |check: &'a std::sync::Arc<Check>| {
            CheckRow::new(check, if check.service_id.is_empty() { &[] } else { &service.tags })
        };
        Self {
            node: NodeRow::new(&instance.node, datacenter),
            service: ServiceRow::new(service),
            checks: Some(instance.checks.iter().map(row).collect()),
        }
    }

    /// Adds the times of the checks' last status changes if `wanted`.
    #[must_use]
    pub fn since_if(self, wanted: bool, instance: &Instance) -> Self {
        if !wanted {
            return self;
        }
        let rows = self.checks.into_iter().flatten().zip(instance.checks.iter());
        Self { checks: Some(rows.map(|(row, check)| row.since_if(wanted, check)).collect()), ..self }
    }

    /// Replaces an empty list of checks by null, and empty lists of tags as well.
    #[must_use]
    pub fn with_null(self) -> Self {
        let checks = self.checks.filter(|checks| !checks.is_empty());
        let checks = checks.map(|checks| checks.into_iter().map(CheckRow::with_null).collect());
        Self { service: self.service.with_null(), checks, ..self }
    }
}

/// A node with its services by ID.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "NodeServices", rename_all = "PascalCase")]
pub struct NodeServicesRow<'a> {
    node: NodeRow<'a>,
    services: BTreeMap<&'a str, ServiceRow<'a>>,
}

impl<'a> NodeServicesRow<'a> {
    /// Creates the row of a node with these services.
    pub fn new(node: &'a Node, services: impl Iterator<Item = &'a Service>, datacenter: &'a str) -> Self {
        let services = services.map(|service| (service.id.as_str(), ServiceRow::new(service))).collect();
        Self { node: NodeRow::new(node, datacenter), services }
    }
}

/// A node with a list of its services; both are null if the node does not exist.
#[derive(Default, Serialize, JsonSchema)]
#[serde(rename = "NodeServiceList", rename_all = "PascalCase")]
pub struct NodeServiceListRow<'a> {
    node: Option<NodeRow<'a>>,
    services: Option<Vec<ServiceRow<'a>>>,
}

impl<'a> NodeServiceListRow<'a> {
    /// Creates the row of a node with these services.
    pub fn new(node: &'a Node, services: impl Iterator<Item = &'a Service>, datacenter: &'a str) -> Self {
        Self { node: Some(NodeRow::new(node, datacenter)), services: Some(services.map(ServiceRow::new).collect()) }
    }
}

impl AccessControlled for NodeRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Node, Level::Read, self.node)
    }
}

impl AccessControlled for ServiceOnNodeRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.sees_instance(self.node, self.service_name)
    }
}

impl AccessControlled for CheckRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.sees_check(self.node, self.service_name)
    }
}

impl AccessControlled for InstanceRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.sees_instance(self.node.node, self.service.service)
    }
}
