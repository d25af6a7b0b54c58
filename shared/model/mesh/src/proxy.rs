//! The settings of a proxy: its registration, and the config entries with its defaults.

use lictor_registry::{
    fields::is_unset,
    model::{EntryKind, Service},
    state::State,
};
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Map, Value};

/// The key in `Config` that replaces Envoy's public listener.
const PUBLIC_LISTENER: &str = "envoy_public_listener_json";
/// The other keys of a proxy's or an upstream's `Config` that have an effect only with Consul.
const CONFIG_WITHOUT_EFFECT: [&str; 6] = [
    "envoy_local_cluster_json",
    "envoy_listener_tracing_json",
    "envoy_listener_json",
    "envoy_cluster_json",
    "limits",
    "passive_health_check",
];

/// Consul writes an empty list or map as `null`.
pub fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// The registration of a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Registration {
    /// Only in a response of the agent.
    pub datacenter: String,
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
    #[serde(deserialize_with = "or_default")]
    pub expose: Expose,
    pub mode: String,
    #[serde(rename = "MutualTLSMode")]
    pub mutual_tls_mode: String,
    #[serde(deserialize_with = "or_default")]
    pub mesh_gateway: MeshGateway,
    pub access_logs: Value,
    pub envoy_extensions: Value,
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
    /// In octal.
    pub local_bind_socket_mode: String,
    #[serde(deserialize_with = "or_default")]
    pub mesh_gateway: MeshGateway,
    #[serde(deserialize_with = "or_default")]
    pub config: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyDefaults {
    #[serde(deserialize_with = "or_default")]
    pub config: Map<String, Value>,
}

/// In all its numbers, 0 means that it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceDefaults {
    pub max_inbound_connections: u64,
    pub local_connect_timeout_ms: u64,
    #[serde(deserialize_with = "or_default")]
    pub upstream_config: UpstreamConfig,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpstreamConfig {
    #[serde(deserialize_with = "or_default")]
    pub defaults: UpstreamDefaults,
    #[serde(deserialize_with = "or_default")]
    pub overrides: Vec<UpstreamDefaults>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpstreamDefaults {
    pub name: String,
    pub connect_timeout_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MeshGateway {
    pub mode: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Expose {
    pub checks: bool,
    #[serde(deserialize_with = "or_default")]
    pub paths: Vec<ExposedPath>,
}

/// A path of the application that anybody may request in plain HTTP, at a port of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExposedPath {
    pub listener_port: i64,
    pub path: String,
    pub local_path_port: i64,
    /// `http2`, or else HTTP/1.1.
    pub protocol: String,
}

impl Registration {
    /// # Errors
    /// A `Config` is not an object.
    pub fn of(service: &Service) -> serde_json::Result<Self> {
        let stored = if service.mesh.proxy.is_empty() { "{}" } else { &service.mesh.proxy };
        let destination_service_name = service.mesh.destination.to_string();
        let proxy = ProxySettings { destination_service_name, ..serde_json::from_str(stored)? };
        Ok(Self { address: service.address.to_string(), port: service.port, proxy, ..Self::default() })
    }
}

impl ProxySettings {
    /// A setting that Lictor does not apply, and that may be meant to keep callers out. Envoy gets no public port then.
    pub fn unsupported_guard(&self, defaults: &ProxyDefaults) -> Option<&'static str> {
        if !is_unset(&self.envoy_extensions) {
            return Some("EnvoyExtensions");
        }
        [&self.config, &defaults.config]
            .into_iter()
            .any(|config| has(config, PUBLIC_LISTENER))
            .then_some(PUBLIC_LISTENER)
    }

    /// The other settings that have an effect only with Consul.
    pub fn without_effect(&self, defaults: &ProxyDefaults) -> Vec<&'static str> {
        let mut gateways = self.upstreams.iter().map(|upstream| &upstream.mesh_gateway).chain([&self.mesh_gateway]);
        let settings = [
            ("the transparent mode", self.mode == "transparent"),
            ("the permissive mode", self.mutual_tls_mode == "permissive"),
            ("MeshGateway", gateways.any(|gateway| matches!(gateway.mode.as_str(), "local" | "remote"))),
            ("Expose.Checks", self.expose.checks),
            ("AccessLogs", self.access_logs["Enabled"] == true),
        ];
        let configs = self.upstreams.iter().map(|upstream| &upstream.config).chain([&self.config, &defaults.config]);
        let keys = CONFIG_WITHOUT_EFFECT.map(|key| (key, configs.clone().any(|config| has(config, key))));
        settings.into_iter().chain(keys).filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect()
    }
}

impl ProxyDefaults {
    pub fn of(state: &State) -> Self {
        entry(state, EntryKind::ProxyDefaults, "global")
    }
}

impl ServiceDefaults {
    pub fn of(state: &State, service: &str) -> Self {
        entry(state, EntryKind::ServiceDefaults, service)
    }
}

fn entry<T: DeserializeOwned + Default>(state: &State, kind: EntryKind, name: &str) -> T {
    let entry = state.config_entry(kind, name);
    entry.and_then(|entry| serde_json::from_str(&entry.content).ok()).unwrap_or_default()
}

fn has(config: &Map<String, Value>, key: &str) -> bool {
    config.get(key).is_some_and(|value| !is_unset(value))
}
