//! The ports and limits of a proxy. Its registration overrides `service-defaults`, which overrides `proxy-defaults`.

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use lictor_mesh::proxy::{ExposedPath, ProxyDefaults, Registration, ServiceDefaults, UpstreamSettings};
use lictor_net::outbound::{host_and_port, literal_ip};
use serde_json::{Map, Value};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer timeouts are shortened to this, so that no deadline overflows.
const LONGEST_TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub ports: BTreeMap<Listen, Role>,
    /// Why further ports are left out.
    pub refusals: Vec<Refusal>,
}

/// Where a port is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Listen {
    Tcp(SocketAddr),
    /// The mode is 0 if it is not set.
    Unix {
        path: String,
        mode: u32,
    },
}

impl fmt::Display for Listen {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(formatter),
            Self::Unix { path, .. } => path.fmt(formatter),
        }
    }
}

/// What a port does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Public(PublicPort),
    Upstream(UpstreamPort),
    Exposed(ExposedPort),
}

/// Where the program behind a proxy listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Application {
    Tcp(String, u16),
    Unix(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("two ports are at {0}")]
    Twice(Listen),
    #[error("{0} {1} is not a port")]
    NoPort(&'static str, String),
    #[error("{0} {1:?} is not an IP address")]
    NoAddress(&'static str, String),
    #[error("LocalBindSocketMode {0:?} is not a mode in octal")]
    NoMode(String),
    #[error("local_service_address: {0}")]
    Application(String),
    #[error("this proxy cannot call a peer")]
    Peer,
    #[error("{0} is a unix socket, and this proxy needs a TCP port")]
    Socket(String),
    #[error("{0} is not supported, and may be meant to keep callers out")]
    Guard(&'static str),
    #[error("the upstream {0}: {1}")]
    Upstream(String, Box<Self>),
}

/// Passes requests for one path to the application, without TLS or intentions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExposedPort {
    pub path: String,
    pub application: Application,
    pub is_http2: bool,
    pub connect_timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicPort {
    /// `None` for a service that only calls others. Its port still answers the proxy's check.
    pub application: Option<Application>,
    /// A second address, for the proxy's check. It opens only after the first.
    pub check_address: Option<SocketAddr>,
    pub connect_timeout: Duration,
    pub handshake_timeout: Duration,
    pub max_connections: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamPort {
    pub name: UpstreamName,
    /// For each instance, with the handshake.
    pub connect_timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UpstreamName {
    pub is_query: bool,
    pub name: String,
    /// Empty for the local one.
    pub datacenter: String,
}

/// The inputs of a plan.
pub struct Settings<'a> {
    pub registration: &'a Registration,
    pub service_defaults: &'a ServiceDefaults,
    pub proxy_defaults: &'a ProxyDefaults,
}

impl Settings<'_> {
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let upstreams = self.registration.proxy.upstreams.iter().map(|upstream| {
            self.upstream(upstream)
                .map_err(|reason| Refusal::Upstream(upstream.destination_name.clone(), reason.into()))
        });
        let exposed = self.registration.proxy.expose.paths.iter().map(|path| self.exposed(path));
        for port in self.public().transpose().into_iter().chain(upstreams).chain(exposed) {
            match port {
                Ok((address, _)) if plan.ports.contains_key(&address) => plan.refusals.push(Refusal::Twice(address)),
                Ok((address, role)) => _ = plan.ports.insert(address, role),
                Err(reason) => plan.refusals.push(reason),
            }
        }
        plan
    }

    fn public(&self) -> Result<Option<(Listen, Role)>, Refusal> {
        let port = match self.number("bind_port", 0) {
            Some(port) => port_number("bind_port", port)?,
            None if self.registration.port == 0 => return Ok(None),
            None => self.registration.port,
        };

        let address = SocketAddr::new(self.public_ip()?, port);
        let defaults = self.service_defaults;
        let role = Role::Public(PublicPort {
            application: self.application()?,
            check_address: self.check_address(address),
            connect_timeout: self.local_connect_timeout(),
            handshake_timeout: self.number("handshake_timeout_ms", 0).map_or(HANDSHAKE_TIMEOUT, milliseconds),
            max_connections: self
                .number("max_inbound_connections", defaults.max_inbound_connections)
                .unwrap_or(u64::MAX),
        });
        Ok(Some((Listen::Tcp(address), role)))
    }

    fn exposed(&self, exposed: &ExposedPath) -> Result<(Listen, Role), Refusal> {
        let address = SocketAddr::new(self.public_ip()?, port_number("ListenerPort", exposed.listener_port)?);
        let application = match (exposed.local_path_port, self.application()?) {
            (0, Some(application)) => application,
            (port, _) => Application::Tcp(self.local_host().into(), port_number("LocalPathPort", port)?),
        };
        let role = Role::Exposed(ExposedPort {
            path: exposed.path.clone(),
            application,
            is_http2: exposed.protocol.eq_ignore_ascii_case("http2"),
            connect_timeout: self.local_connect_timeout(),
        });
        Ok((Listen::Tcp(address), role))
    }

    fn public_ip(&self) -> Result<IpAddr, Refusal> {
        match self.text("bind_address") {
            Some(address) => ip_address("bind_address", address),
            // The registered address may be a name, which only the callers resolve.
            None => Ok(literal_ip(&self.registration.address).unwrap_or(Ipv4Addr::UNSPECIFIED.into())),
        }
    }

    fn local_host(&self) -> &str {
        let address = &self.registration.proxy.local_service_address;
        if address.is_empty() { "127.0.0.1" } else { address }
    }

    fn local_connect_timeout(&self) -> Duration {
        let connect_ms = self.number("local_connect_timeout_ms", self.service_defaults.local_connect_timeout_ms);
        connect_ms.map_or(CONNECT_TIMEOUT, milliseconds)
    }

    /// The default check of a `sidecar_service` connects to the service's local address, also if the proxy is registered with another.
    fn check_address(&self, public: SocketAddr) -> Option<SocketAddr> {
        let proxy = &self.registration.proxy;
        let local = ip_address("LocalServiceAddress", &proxy.local_service_address).ok().filter(IpAddr::is_loopback)?;
        let is_elsewhere = !public.ip().is_loopback() && !public.ip().is_unspecified();
        let is_checked = !proxy.destination_service_id.is_empty() && self.text("bind_address").is_none();

        let is_public_port = |port| u16::try_from(port) == Ok(public.port());
        let is_taken = is_public_port(proxy.local_service_port)
            || proxy.upstreams.iter().any(|upstream| is_public_port(upstream.local_bind_port));
        (is_elsewhere && is_checked && !is_taken).then(|| SocketAddr::new(local, public.port()))
    }

    fn application(&self) -> Result<Option<Application>, Refusal> {
        let proxy = &self.registration.proxy;
        if let Some(address) = self.text("local_service_address") {
            let (host, port) = host_and_port(address).map_err(|error| Refusal::Application(error.to_string()))?;
            return Ok(Some(Application::Tcp(host.into(), port)));
        }
        if !proxy.local_service_socket_path.is_empty() {
            return Ok(Some(Application::Unix(proxy.local_service_socket_path.clone())));
        }
        if proxy.local_service_port == 0 {
            return Ok(None);
        }
        Ok(Some(Application::Tcp(self.local_host().into(), port_number("LocalServicePort", proxy.local_service_port)?)))
    }

    fn upstream(&self, upstream: &UpstreamSettings) -> Result<(Listen, Role), Refusal> {
        if !upstream.destination_peer.is_empty() {
            return Err(Refusal::Peer);
        }

        let name = UpstreamName {
            is_query: upstream.destination_type == "prepared_query",
            name: upstream.destination_name.clone(),
            datacenter: upstream.datacenter.clone(),
        };
        let connect_ms = positive(&upstream.config, "connect_timeout_ms")
            .or_else(|| self.number("connect_timeout_ms", self.central_connect_timeout_ms(&name)));
        let connect_timeout = connect_ms.map_or(CONNECT_TIMEOUT, milliseconds);
        Ok((local_address(upstream)?, Role::Upstream(UpstreamPort { name, connect_timeout })))
    }

    fn central_connect_timeout_ms(&self, upstream: &UpstreamName) -> u64 {
        let config = &self.service_defaults.upstream_config;
        let own = config.overrides.iter().find(|own| own.name.eq_ignore_ascii_case(&upstream.name));
        match own {
            Some(own) if own.connect_timeout_ms > 0 && !upstream.is_query => own.connect_timeout_ms,
            _ => config.defaults.connect_timeout_ms,
        }
    }

    fn number(&self, key: &str, of_service_defaults: u64) -> Option<u64> {
        positive(&self.registration.proxy.config, key)
            .or((of_service_defaults > 0).then_some(of_service_defaults))
            .or_else(|| positive(&self.proxy_defaults.config, key))
    }

    fn text(&self, key: &str) -> Option<&str> {
        let configs = [&self.registration.proxy.config, &self.proxy_defaults.config];
        configs.into_iter().filter_map(|config| config.get(key)?.as_str()).find(|text| !text.is_empty())
    }
}

fn local_address(upstream: &UpstreamSettings) -> Result<Listen, Refusal> {
    if !upstream.local_bind_socket_path.is_empty() {
        let mode = match upstream.local_bind_socket_mode.as_str() {
            "" => Some(0),
            text => u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777),
        };
        let mode = mode.ok_or_else(|| Refusal::NoMode(upstream.local_bind_socket_mode.clone()))?;
        return Ok(Listen::Unix { path: upstream.local_bind_socket_path.clone(), mode });
    }

    let ip = match upstream.local_bind_address.as_str() {
        "" => Ipv4Addr::LOCALHOST.into(),
        address => ip_address("LocalBindAddress", address)?,
    };
    Ok(Listen::Tcp(SocketAddr::new(ip, port_number("LocalBindPort", upstream.local_bind_port)?)))
}

/// As in Consul, a number may be written as text or with a fraction.
fn positive(config: &Map<String, Value>, key: &str) -> Option<u64> {
    let number = match config.get(key)? {
        Value::String(text) => text.parse().ok()?,
        other => other.as_f64()?,
    };
    (number >= 1.0).then_some(number as u64)
}

fn milliseconds(count: u64) -> Duration {
    Duration::from_millis(count).min(LONGEST_TIMEOUT)
}

fn port_number(field: &'static str, number: impl TryInto<u16> + fmt::Display + Copy) -> Result<u16, Refusal> {
    number.try_into().ok().filter(|port| *port > 0).ok_or_else(|| Refusal::NoPort(field, number.to_string()))
}

fn ip_address(field: &'static str, text: &str) -> Result<IpAddr, Refusal> {
    if text == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    literal_ip(text).ok_or_else(|| Refusal::NoAddress(field, text.into()))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn plan(proxy: Value, service_defaults: Value, config: Value) -> Plan {
        let settings = Settings {
            registration: &from_value(json!({"Address": "10.0.0.1", "Port": 21000, "Proxy": proxy})).unwrap(),
            service_defaults: &from_value(service_defaults).unwrap(),
            proxy_defaults: &from_value(json!({"Config": config})).unwrap(),
        };
        settings.plan()
    }

    #[test]
    fn a_registration_overrides_both_config_entries() {
        let config = |number: Value| json!({"max_inbound_connections": number, "local_connect_timeout_ms": number, "connect_timeout_ms": number});
        let defaults = json!({"MaxInboundConnections": 2, "LocalConnectTimeoutMs": 2, "UpstreamConfig":
            {"Defaults": {"ConnectTimeoutMs": 2}, "Overrides": [{"Name": "DB", "ConnectTimeoutMs": 7}]}});
        let upstreams = json!([
            {"DestinationName": "web", "LocalBindPort": 1},
            {"DestinationName": "db", "LocalBindPort": 2},
            {"DestinationName": "mail", "LocalBindPort": 3, "Config": {"connect_timeout_ms": 9}},
        ]);
        for (own, service_defaults, proxy_defaults, expected) in [
            (Value::Null, json!({}), Value::Null, [u64::MAX, 5000, 5000, 5000, 9]),
            (Value::Null, json!({}), config(json!(1.0)), [1, 1, 1, 1, 9]),
            (config(json!(0)), defaults.clone(), config(json!(1)), [2, 2, 2, 7, 9]),
            (config(json!("3")), defaults, config(json!(1)), [3, 3, 3, 3, 9]),
        ] {
            let plan = plan(json!({"Config": own, "Upstreams": upstreams}), service_defaults, proxy_defaults);
            let numbers = plan.ports.values().flat_map(|role| match role {
                Role::Public(port) => vec![port.max_connections, port.connect_timeout.as_millis() as u64],
                Role::Upstream(port) => vec![port.connect_timeout.as_millis() as u64],
                Role::Exposed(_) => Vec::new(),
            });
            assert_eq!(Vec::from_iter(numbers), expected, "{own}");
        }
    }

    #[test]
    fn addresses_and_refusals() {
        let upstream = |field: &str, value: Value| json!({"Upstreams": [{"DestinationName": "db", "LocalBindPort": 7, field: value}]});
        for (proxy, expected) in [
            (
                json!({"LocalServicePort": 80}),
                r#"{Tcp(10.0.0.1:21000): Public(PublicPort { application: Some(Tcp("127.0.0.1", 80))"#,
            ),
            (
                json!({"Config": {"bind_address": "::", "bind_port": 8}}),
                "{Tcp([::]:8): Public(PublicPort { application: None",
            ),
            (json!({"LocalServicePort": 80, "Config": {"local_service_address": "app:81"}}), r#"("app", 81)"#),
            (
                json!({"DestinationServiceID": "web", "LocalServiceAddress": "localhost"}),
                "check_address: Some(127.0.0.1:21000)",
            ),
            (
                json!({"DestinationServiceID": "web", "LocalServiceAddress": "127.0.0.1", "LocalServicePort": 21000}),
                "check_address: None",
            ),
            (json!({"Config": {"handshake_timeout_ms": 1e30}}), "handshake_timeout: 3600s"),
            (json!({"Config": {"bind_port": 70000}}), "{} bind_port 70000 is not a port"),
            (json!({"LocalServiceSocketPath": "/run/app"}), r#"Some(Unix("/run/app"))"#),
            (upstream("LocalBindSocketPath", json!("/run/db")), r#"Unix { path: "/run/db", mode: 0 }: Upstream"#),
            (
                json!({"LocalServicePort": 80, "Expose": {"Paths": [{"Path": "/up", "ListenerPort": 9, "LocalPathPort": 81}]}}),
                r#"Tcp(10.0.0.1:9): Exposed(ExposedPort { path: "/up", application: Tcp("127.0.0.1", 81), is_http2: false"#,
            ),
            (
                json!({"Expose": {"Paths": [{"Path": "/up", "ListenerPort": 21000, "LocalPathPort": 81}]}}),
                "two ports are at 10.0.0.1:21000",
            ),
            (
                upstream("Datacenter", json!("dc2")),
                r#"Tcp(127.0.0.1:7): Upstream(UpstreamPort { name: UpstreamName { is_query: false"#,
            ),
            (upstream("DestinationPeer", json!("other")), "the upstream db: this proxy cannot call a peer"),
            (upstream("LocalBindAddress", json!("app")), "is not an IP address"),
        ] {
            let Plan { ports, refusals } = plan(proxy, json!({}), Value::Null);
            let found = format!("{ports:?} {}", String::from_iter(refusals.iter().map(Refusal::to_string)));
            assert!(found.contains(expected), "{found}");
        }
    }
}
