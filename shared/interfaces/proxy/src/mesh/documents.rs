//! The parts of the agent's responses that the proxy reads.

use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use smol_str::SmolStr;

/// Consul writes an empty list or map as `null`.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// The registration of a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Registration {
    /// Of the public port. Empty for all addresses.
    pub address: String,
    /// The public port; 0 for a proxy that only calls others.
    pub port: u16,
    #[serde(deserialize_with = "or_default")]
    pub proxy: ProxySettings,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxySettings {
    /// The service whose identity the proxy has.
    pub destination_service_name: String,
    /// The instance behind it. Every `sidecar_service` has it.
    #[serde(rename = "DestinationServiceID")]
    pub destination_service_id: String,
    pub local_service_address: String,
    pub local_service_port: i64,
    pub local_service_socket_path: String,
    #[serde(deserialize_with = "or_default")]
    pub config: Map<String, Value>,
    #[serde(deserialize_with = "or_default")]
    pub upstreams: Vec<UpstreamSettings>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpstreamSettings {
    /// `prepared_query`, or else a service.
    pub destination_type: String,
    pub destination_name: String,
    pub destination_peer: String,
    pub datacenter: String,
    pub local_bind_address: String,
    pub local_bind_port: i64,
    pub local_bind_socket_path: String,
    #[serde(deserialize_with = "or_default")]
    pub config: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ProxyDefaults {
    #[serde(deserialize_with = "or_default")]
    pub config: Map<String, Value>,
}

/// In all its numbers, 0 means that it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ServiceDefaults {
    pub max_inbound_connections: u64,
    pub local_connect_timeout_ms: u64,
    #[serde(deserialize_with = "or_default")]
    pub upstream_config: UpstreamConfig,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct UpstreamConfig {
    #[serde(deserialize_with = "or_default")]
    pub defaults: UpstreamDefaults,
    #[serde(deserialize_with = "or_default")]
    pub overrides: Vec<UpstreamDefaults>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct UpstreamDefaults {
    pub name: String,
    pub connect_timeout_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Roots {
    pub trust_domain: String,
    #[serde(deserialize_with = "or_default")]
    pub roots: Vec<Root>,
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Root {
    pub root_cert: String,
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Leaf {
    #[serde(rename = "CertPEM")]
    pub chain: String,
    #[serde(rename = "PrivateKeyPEM")]
    pub key: String,
    #[serde(rename = "ServiceURI")]
    pub uri: String,
    #[serde(rename = "ValidBefore")]
    pub valid_before: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Authorization {
    pub authorized: bool,
    #[serde(default)]
    pub reason: String,
}

/// The result of a prepared query.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct QueryResult {
    pub service: String,
    /// Another one after a failover.
    pub datacenter: String,
    #[serde(deserialize_with = "or_default")]
    pub nodes: Vec<Instance>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Instance {
    pub node: InstanceNode,
    pub service: InstanceService,
    #[serde(deserialize_with = "or_default")]
    pub checks: Vec<InstanceCheck>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceNode {
    pub address: SmolStr,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceService {
    pub address: SmolStr,
    pub port: u16,
    pub weights: Option<Weights>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Weights {
    pub passing: u32,
    pub warning: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceCheck {
    pub status: SmolStr,
}
