//! The bootstrap of Envoy: who it is, where its agent is, and the settings that cannot change while it runs.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, bail, ensure};
use serde_json::{Map, Value, json};

use super::{
    agent_port::{AgentPort, Socket},
    metrics,
};

const AGENT_CLUSTER: &str = "local_agent";
const ADMIN_CLUSTER: &str = "self_admin";
/// Envoy's default of 100 is too low for the expression that matches a name with letters beyond ASCII.
const MAX_EXPRESSION_SIZE: u32 = 1 << 20;

pub struct Bootstrap {
    /// Of the proxy's registration.
    pub id: String,
    pub service: String,
    pub datacenter: String,
    pub token: Option<String>,
    pub agent: AgentPort,
    pub admin: SocketAddr,
    pub admin_log: Option<String>,
    pub scrape_path: String,
    pub ready: Option<SocketAddr>,
    /// The `Config` of the registration, over that of `proxy-defaults`.
    pub config: Map<String, Value>,
}

impl Bootstrap {
    /// # Errors
    /// A value in `config` is invalid.
    pub fn to_json(&self) -> anyhow::Result<Value> {
        ensure!(
            self.text("envoy_bootstrap_json_tpl")?.is_none(),
            "envoy_bootstrap_json_tpl is not supported (remove it)"
        );
        let mut listeners = self.admin_listeners()?;
        let mut clusters = vec![self.agent_cluster()];
        if !listeners.is_empty() {
            clusters.push(cluster(ADMIN_CLUSTER, &tcp_address(on_loopback(self.admin))));
        }
        listeners.extend(self.objects("envoy_extra_static_listeners_json")?);
        clusters.extend(self.objects("envoy_extra_static_clusters_json")?);

        let token = self.token.iter().map(|token| json!({"key": "x-consul-token", "value": token}));
        let service = json!({"envoy_grpc": {"cluster_name": AGENT_CLUSTER}, "initial_metadata": Vec::from_iter(token)});
        // Without a limit on the first wait, Envoy is not ready before it has its ports.
        let source = json!({"ads": {}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"});
        let mut bootstrap = json!({
            // The agent tells a proxy of the mesh by the namespace.
            "node": {"id": self.id, "cluster": self.service, "metadata": {"namespace": "default", "partition": "default"}},
            "admin": {"address": tcp_address(self.admin)},
            "layered_runtime": {"layers": [{"name": "base", "static_layer": {"re2.max_program_size.error_level": MAX_EXPRESSION_SIZE}}]},
            "static_resources": {"clusters": clusters, "listeners": listeners},
            "dynamic_resources": {
                "ads_config": {"api_type": "DELTA_GRPC", "transport_api_version": "V3", "grpc_services": [service]},
                "cds_config": source,
                "lds_config": source,
            },
            "stats_config": metrics::tags(self)?,
            "stats_sinks": metrics::sinks(self)?,
        });

        if let Some(path) = &self.admin_log {
            let file = typed("envoy.extensions.access_loggers.file.v3.FileAccessLog", json!({"path": path}));
            bootstrap["admin"]["access_log"] = json!([{"name": "envoy.access_loggers.file", "typed_config": file}]);
        }
        if let Some(interval) = self.text("envoy_stats_flush_interval")? {
            bootstrap["stats_flush_interval"] = interval.into();
        }
        if let Some(tracing) = self.objects("envoy_tracing_json")?.pop() {
            bootstrap["tracing"] = tracing;
        }
        Ok(bootstrap)
    }

    /// `None` if it is missing or empty.
    pub fn text(&self, key: &str) -> anyhow::Result<Option<&str>> {
        match self.config.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.as_str()).filter(|text| !text.trim().is_empty())),
            Some(other) => bail!("{key} is {other} (give a string)"),
        }
    }

    /// The objects of a text with JSON, separated by commas.
    pub fn objects(&self, key: &str) -> anyhow::Result<Vec<Value>> {
        let text = self.text(key)?.unwrap_or_default();
        serde_json::from_str(&format!("[{text}]")).with_context(|| format!("{key} is not valid JSON"))
    }

    fn agent_cluster(&self) -> Value {
        let address = match &self.agent.socket {
            Socket::Tcp(address) => tcp_address(*address),
            Socket::Unix(path) => json!({"pipe": {"path": path}}),
        };
        let mut cluster = cluster(AGENT_CLUSTER, &address);
        let options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
        let http2 = typed(options, json!({"explicit_http_config": {"http2_protocol_options": {}}}));
        cluster["typed_extension_protocol_options"] = json!({options: http2});

        if let Some(authorities) = &self.agent.authorities {
            let common =
                json!({"alpn_protocols": ["h2"], "validation_context": {"trusted_ca": {"inline_string": authorities}}});
            let context = typed(
                "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
                json!({"common_tls_context": common}),
            );
            cluster["transport_socket"] = json!({"name": "envoy.transport_sockets.tls", "typed_config": context});
        }
        cluster
    }

    /// The ports that each show a part of the admin interface.
    fn admin_listeners(&self) -> anyhow::Result<Vec<Value>> {
        let mut listeners = Vec::new();
        if let Some(address) = self.address("envoy_prometheus_bind_addr")? {
            let path = json!({"path": self.scrape_path});
            listeners.push(admin_listener("envoy_prometheus_metrics", address, &path, "/stats/prometheus"));
        }
        if let Some(address) = self.address("envoy_stats_bind_addr")? {
            listeners.push(admin_listener("envoy_metrics", address, &json!({"prefix": "/stats"}), "/stats"));
        }
        if let Some(address) = self.ready {
            listeners.push(admin_listener("envoy_ready", address, &json!({"path": "/ready"}), "/ready"));
        }
        Ok(listeners)
    }

    fn address(&self, key: &str) -> anyhow::Result<Option<SocketAddr>> {
        self.text(key)?.map(|text| socket_address(key, text)).transpose()
    }
}

/// Without a host, it stands for all addresses.
pub fn socket_address(key: &str, text: &str) -> anyhow::Result<SocketAddr> {
    let complete = match text.split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    complete.parse().ok().with_context(|| format!("{key} is {text:?} (give IP:PORT)"))
}

fn on_loopback(address: SocketAddr) -> SocketAddr {
    match address {
        _ if !address.ip().is_unspecified() => address,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, address.port()).into(),
    }
}

fn admin_listener(name: &str, address: SocketAddr, matcher: &Value, admin_path: &str) -> Value {
    let route = json!({"match": matcher, "route": {"cluster": ADMIN_CLUSTER, "prefix_rewrite": admin_path}});
    let router = typed("envoy.extensions.filters.http.router.v3.Router", json!({}));
    let manager = json!({
        "stat_prefix": name,
        // Otherwise `/stats/..` could lead to the rest of the admin interface.
        "normalize_path": true,
        "route_config": {"virtual_hosts": [{"name": ADMIN_CLUSTER, "domains": ["*"], "routes": [route]}]},
        "http_filters": [{"name": "envoy.filters.http.router", "typed_config": router}],
    });
    let manager = typed("envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager", manager);
    let filter = json!({"name": "envoy.filters.network.http_connection_manager", "typed_config": manager});
    json!({"name": format!("{name}_listener"), "address": tcp_address(address), "filter_chains": [{"filters": [filter]}]})
}

fn cluster(name: &str, address: &Value) -> Value {
    let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address}}]}]);
    json!({"name": name, "connect_timeout": "5s", "load_assignment": {"cluster_name": name, "endpoints": endpoints}})
}

pub fn tcp_address(address: SocketAddr) -> Value {
    json!({"socket_address": {"address": address.ip(), "port_value": address.port()}})
}

pub fn typed(name: &str, mut message: Value) -> Value {
    message["@type"] = format!("type.googleapis.com/{name}").into();
    message
}
