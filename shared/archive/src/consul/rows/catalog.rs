//! Consul's records of nodes, services and checks.

use std::{collections::BTreeMap, time::Duration};

use lictor_registry::model::{CheckDefinition, Locality};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use super::fields::{Pairs, Text, Texts, go};

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct RegisterRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub datacenter: Text,
    pub node: Text,
    pub address: Text,
    pub tagged_addresses: Pairs,
    pub node_meta: Pairs,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<LocalityRow>,
    pub service: Option<ServiceRow>,
    pub check: Option<CheckRow>,
    #[serde(skip_serializing)]
    pub partition: Text,
    #[serde(skip_serializing)]
    pub peer_name: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub service: Text,
    pub tags: Texts,
    pub address: Text,
    pub port: i64,
    pub meta: Pairs,
    pub tagged_addresses: Option<BTreeMap<Text, AddressRow>>,
    pub weights: Option<WeightsRow>,
    pub enable_tag_override: bool,
    pub kind: Text,
    pub connect: ConnectRow,
    pub proxy: ProxyRow,
    pub socket_path: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<LocalityRow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<Vec<PortRow>>,
    #[serde(skip_serializing)]
    pub namespace: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct LocalityRow {
    pub region: Text,
    pub zone: Text,
}

impl From<&Locality> for LocalityRow {
    fn from(locality: &Locality) -> Self {
        Self { region: Text(locality.region.clone()), zone: Text(locality.zone.clone()) }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct PortRow {
    pub name: Text,
    pub port: i64,
    pub default: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddressRow {
    pub address: Text,
    pub port: i64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct WeightsRow {
    pub passing: i64,
    pub warning: i64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConnectRow {
    pub native: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxyRow {
    pub destination_service_name: Text,
    /// The other members, which have the same names in Consul's JSON. They are read separately, because that may fail.
    #[serde(flatten, skip_deserializing)]
    pub settings: Map<String, Value>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckRow {
    pub node: Text,
    #[serde(rename = "CheckID")]
    pub id: Text,
    pub name: Text,
    pub status: Text,
    pub notes: Text,
    pub output: Text,
    #[serde(rename = "ServiceID")]
    pub service_id: Text,
    pub service_name: Text,
    #[serde(rename = "Type")]
    pub kind: Text,
    pub interval: Text,
    pub timeout: Text,
    #[serde(with = "DefinitionRow")]
    pub definition: CheckDefinition,
    /// What the cluster runs for an agentless registration. Consul ignores it, but would show `definition` to all readers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lictor_definition: Option<PrivateDefinition>,
    #[serde(skip_serializing)]
    pub namespace: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct PrivateDefinition(#[serde(with = "DefinitionRow")] pub CheckDefinition);

/// The definition of a check. Consul ignores the fields that it lacks; no release has the last three.
#[derive(Serialize, Deserialize, Default)]
#[serde(remote = "CheckDefinition", rename_all = "PascalCase", default)]
struct DefinitionRow {
    #[serde(rename = "HTTP", with = "go")]
    http: SmolStr,
    #[serde(rename = "TLSServerName", with = "go")]
    tls_server_name: SmolStr,
    #[serde(rename = "TLSSkipVerify")]
    tls_skip_verify: bool,
    #[serde(with = "go")]
    header: BTreeMap<SmolStr, Vec<SmolStr>>,
    #[serde(with = "go")]
    method: SmolStr,
    #[serde(with = "go")]
    body: SmolStr,
    disable_redirects: bool,
    #[serde(rename = "TCP", with = "go")]
    tcp: SmolStr,
    #[serde(rename = "TCPUseTLS")]
    tcp_use_tls: bool,
    #[serde(rename = "UDP", with = "go")]
    udp: SmolStr,
    #[serde(rename = "H2PING", with = "go")]
    h2ping: SmolStr,
    #[serde(rename = "H2PingUseTLS")]
    h2ping_use_tls: bool,
    #[serde(rename = "OSService", with = "go")]
    os_service: SmolStr,
    #[serde(with = "go", skip_serializing_if = "SmolStr::is_empty")]
    session_name: SmolStr,
    #[serde(with = "go")]
    interval: Duration,
    output_max_size: u32,
    #[serde(with = "go")]
    timeout: Duration,
    #[serde(with = "go")]
    deregister_critical_service_after: Duration,
    #[serde(with = "go")]
    script_args: Vec<SmolStr>,
    #[serde(rename = "DockerContainerID", with = "go")]
    docker_container_id: SmolStr,
    #[serde(with = "go")]
    shell: SmolStr,
    #[serde(rename = "GRPC", with = "go")]
    grpc: SmolStr,
    #[serde(rename = "GRPCUseTLS")]
    grpc_use_tls: bool,
    #[serde(with = "go")]
    alias_node: SmolStr,
    #[serde(with = "go")]
    alias_service: SmolStr,
    #[serde(rename = "TTL", with = "go")]
    ttl: Duration,
    #[serde(skip_serializing_if = "is_zero")]
    success_before_passing: u32,
    #[serde(skip_serializing_if = "is_zero")]
    failures_before_warning: u32,
    #[serde(skip_serializing_if = "is_zero")]
    failures_before_critical: u32,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    expect_status: Vec<u16>,
    #[serde(with = "go", skip_serializing_if = "SmolStr::is_empty")]
    expect_body: SmolStr,
    #[serde(with = "go", skip_serializing_if = "SmolStr::is_empty")]
    tag: SmolStr,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}
