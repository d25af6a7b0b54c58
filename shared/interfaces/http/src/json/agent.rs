//! Responses about this agent: its services and checks, and the members of its pool.

use std::collections::BTreeMap;

use lictor_acl::{Level, Resource, Rights};
use lictor_consul_json::{
    AccessControlled,
    mesh::{ConnectRow, ProxyRow},
    rows::{LocalityRow, PortRow, ServiceAddresses, WeightsRow},
    schema::{Object, StatusName},
};
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::model::{Check, Meta, Service, Status};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use smol_str::SmolStr;

/// The protocol versions that every member reports: those of Consul 1.10.
const PROTOCOL: [u8; 3] = [1, 5, 2];
const DELEGATE: [u8; 3] = [2, 5, 4];

/// A service of this agent.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "AgentService", rename_all = "PascalCase")]
pub struct AgentServiceRow<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: &'a [SmolStr],
    meta: &'a Meta,
    port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    locality: Option<LocalityRow<'a>>,
    address: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    socket_path: &'a str,
    #[serde(skip_serializing_if = "ServiceAddresses::is_empty")]
    tagged_addresses: ServiceAddresses<'a>,
    weights: WeightsRow,
    enable_tag_override: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proxy: Option<ProxyRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connect: Option<ConnectRow>,
    datacenter: &'a str,
}

impl<'a> AgentServiceRow<'a> {
    /// Creates the row of a service in this datacenter.
    pub fn new(service: &'a Service, datacenter: &'a str) -> Self {
        Self {
            kind: &service.mesh.kind,
            id: &service.id,
            service: &service.name,
            tags: &service.tags,
            meta: &service.meta,
            port: service.port,
            ports: PortRow::of(service),
            locality: service.locality.as_deref().map(Into::into),
            address: &service.address,
            socket_path: &service.mesh.socket_path,
            tagged_addresses: ServiceAddresses::of(service),
            weights: service.weights.into(),
            enable_tag_override: service.enable_tag_override,
            content_hash: None,
            proxy: ProxyRow::of_agent(&service.mesh),
            connect: ConnectRow::of_agent(&service.mesh),
            datacenter,
        }
    }

    /// Adds the hash of the row's content, which clients use to wait for a change. Also returns the hash.
    #[must_use]
    pub fn with_hash(self) -> (Self, String) {
        let content = serde_json::to_vec(&self).expect("rows have text keys and are written to memory");
        let hash = format!("{:016x}", fnv1a(&content));
        (Self { content_hash: Some(hash.clone()), ..self }, hash)
    }
}

/// FNV-1a (RFC 9923): simple, and with the same result in every process.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// The health of a service, from its own checks and the node's. Ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentHealth {
    /// The worst status of the checks.
    Checked(Status),
    /// The service or node is in maintenance mode.
    Maintenance,
}

impl AgentHealth {
    /// Computes the health from these checks.
    pub fn of(checks: &[&Check]) -> Self {
        if checks.iter().any(|check| check.is_maintenance()) {
            return Self::Maintenance;
        }
        Self::Checked(checks.iter().map(|check| check.status).max().unwrap_or(Status::Passing))
    }

    /// Consul's name of this health.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Checked(status) => status.as_str(),
            Self::Maintenance => "maintenance",
        }
    }
}

/// A service of this agent, its worst status (`maintenance` is the worst), and the checks that determine it.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "AgentHealth", rename_all = "PascalCase")]
pub struct AgentHealthRow<'a> {
    aggregated_status: &'static str,
    service: Option<AgentServiceRow<'a>>,
    checks: Option<Vec<AgentHealthCheckRow<'a>>>,
}

impl<'a> AgentHealthRow<'a> {
    /// The row for a service that does not exist.
    pub const UNKNOWN: Self = Self { aggregated_status: "critical", service: None, checks: None };

    /// Creates the row of a service in this datacenter. `checks` has the service's and the node's checks.
    pub fn new(service: &'a Service, checks: &[&'a Check], datacenter: &'a str) -> Self {
        let row = |check: &&'a Check| {
            let tags = if check.service_id.is_empty() { &[][..] } else { &service.tags };
            AgentHealthCheckRow::new(check, tags)
        };
        Self {
            aggregated_status: AgentHealth::of(checks).as_str(),
            service: Some(AgentServiceRow::new(service, datacenter)),
            checks: Some(checks.iter().map(row).collect()),
        }
    }
}

/// A check that determines the status.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "AgentHealthCheck", rename_all = "PascalCase")]
struct AgentHealthCheckRow<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    check_id: &'a str,
    name: &'a str,
    #[schemars(with = "StatusName")]
    status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Option<&'a [SmolStr]>,
    #[serde(rename = "Type")]
    kind: &'static str,
    #[schemars(with = "Object")]
    definition: Value,
    create_index: u64,
    modify_index: u64,
}

impl<'a> AgentHealthCheckRow<'a> {
    fn new(check: &'a Check, tags: &'a [SmolStr]) -> Self {
        Self {
            node: &check.node,
            check_id: &check.id,
            name: &check.name,
            status: check.status.as_str(),
            notes: &check.notes,
            output: &check.output,
            service_id: &check.service_id,
            service_name: &check.service_name,
            service_tags: (!tags.is_empty()).then_some(tags),
            kind: "",
            definition: json!({
                "Body": "", "DeregisterCriticalServiceAfter": "0s", "GRPC": "", "GRPCUseTLS": false, "HTTP": "",
                "Header": null, "Interval": "0s", "Method": "", "TCP": "", "TLSServerName": "",
                "TLSSkipVerify": false, "Timeout": "0s",
            }),
            create_index: 0,
            modify_index: 0,
        }
    }
}

/// A member of a gossip pool. The status is 1 (alive), 2 (leaving), 3 (left) or 4 (failed).
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Member", rename_all = "PascalCase")]
pub struct MemberRow<'a> {
    name: &'a str,
    addr: String,
    port: u16,
    tags: BTreeMap<&'a str, &'a str>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl<'a> MemberRow<'a> {
    pub fn new(member: &'a Member) -> Self {
        let shown = member.tags.iter().filter(|(tag, _)| !tags::is_internal(tag));
        let [protocol_min, protocol_max, protocol_cur] = PROTOCOL;
        let [delegate_min, delegate_max, delegate_cur] = DELEGATE;
        Self {
            name: &member.name,
            addr: member.address.ip().to_string(),
            port: member.address.port(),
            tags: shown.map(|(tag, value)| (tag.as_str(), value.as_str())).collect(),
            status: match member.status {
                MemberStatus::Alive => 1,
                MemberStatus::Leaving => 2,
                MemberStatus::Left => 3,
                MemberStatus::Failed => 4,
            },
            protocol_min,
            protocol_max,
            protocol_cur,
            delegate_min,
            delegate_max,
            delegate_cur,
        }
    }
}

impl AccessControlled for MemberRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Node, Level::Read, self.name)
    }
}

impl AccessControlled for AgentServiceRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Service, Level::Read, self.service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_hash_has_its_recorded_value() {
        let service = Service { id: "web-1".into(), name: "web".into(), port: 80, ..Service::default() };
        assert_eq!(AgentServiceRow::new(&service, "dc1").with_hash().1, "c82aad0c7737e325");
    }
}
