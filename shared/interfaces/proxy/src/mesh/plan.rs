//! The ports and limits of a proxy. Its registration overrides `service-defaults`, which overrides `proxy-defaults`.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use lictor_net::outbound::{host_and_port, literal_ip};
use serde_json::{Map, Value};

use super::documents::{ProxyDefaults, Registration, ServiceDefaults, UpstreamSettings};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer timeouts are shortened to this, so that no deadline overflows.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub ports: BTreeMap<SocketAddr, Role>,
    /// Why further ports are left out.
    pub refusals: Vec<String>,
}

/// What a port does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Public(PublicPort),
    Upstream(UpstreamPort),
}

impl Role {
    pub fn check_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Public(port) => port.check_address,
            Self::Upstream(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PublicPort {
    /// `None` for a service that only calls others. Its port still answers the proxy's check.
    pub application: Option<(String, u16)>,
    /// A second address, for the proxy's check. It opens only after the first.
    pub check_address: Option<SocketAddr>,
    pub connect_timeout: Duration,
    pub handshake_timeout: Duration,
    pub max_connections: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UpstreamPort {
    pub name: UpstreamName,
    /// For each instance, with the handshake.
    pub connect_timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct UpstreamName {
    pub is_query: bool,
    pub name: String,
    /// Empty for the local one.
    pub datacenter: String,
}

/// The inputs of a plan.
pub(super) struct Settings<'a> {
    pub registration: &'a Registration,
    pub service_defaults: &'a ServiceDefaults,
    pub proxy_defaults: &'a ProxyDefaults,
}

impl Settings<'_> {
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let upstreams = self.registration.proxy.upstreams.iter().map(|upstream| {
            self.upstream(upstream).map_err(|reason| format!("the upstream {}: {reason}", upstream.destination_name))
        });
        for port in self.public().transpose().into_iter().chain(upstreams) {
            match port {
                Ok((address, _)) if plan.ports.contains_key(&address) => {
                    plan.refusals.push(format!("two ports are at {address}"));
                }
                Ok((address, role)) => _ = plan.ports.insert(address, role),
                Err(reason) => plan.refusals.push(reason),
            }
        }
        plan
    }

    fn public(&self) -> Result<Option<(SocketAddr, Role)>, String> {
        let port = match self.number("bind_port", 0) {
            Some(port) => port_number("bind_port", port)?,
            None if self.registration.port == 0 => return Ok(None),
            None => self.registration.port,
        };
        let ip = match self.text("bind_address") {
            Some(address) => ip_address("bind_address", address)?,
            // The registered address may be a name, which only the callers resolve.
            None => literal_ip(&self.registration.address).unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        };

        let address = SocketAddr::new(ip, port);
        let defaults = self.service_defaults;
        let connect_ms = self.number("local_connect_timeout_ms", defaults.local_connect_timeout_ms);
        let role = Role::Public(PublicPort {
            application: self.application()?,
            check_address: self.check_address(address),
            connect_timeout: connect_ms.map_or(CONNECT_TIMEOUT, milliseconds),
            handshake_timeout: self.number("handshake_timeout_ms", 0).map_or(HANDSHAKE_TIMEOUT, milliseconds),
            max_connections: self
                .number("max_inbound_connections", defaults.max_inbound_connections)
                .unwrap_or(u64::MAX),
        });
        Ok(Some((address, role)))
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

    fn application(&self) -> Result<Option<(String, u16)>, String> {
        let proxy = &self.registration.proxy;
        if let Some(address) = self.text("local_service_address") {
            let (host, port) = host_and_port(address).map_err(|error| format!("local_service_address: {error}"))?;
            return Ok(Some((host.into(), port)));
        }
        if !proxy.local_service_socket_path.is_empty() {
            return Err("the service has a unix socket, and this proxy needs a TCP port".into());
        }
        if proxy.local_service_port == 0 {
            return Ok(None);
        }

        let host = if proxy.local_service_address.is_empty() { "127.0.0.1" } else { &proxy.local_service_address };
        Ok(Some((host.into(), port_number("LocalServicePort", proxy.local_service_port)?)))
    }

    fn upstream(&self, upstream: &UpstreamSettings) -> Result<(SocketAddr, Role), String> {
        if !upstream.destination_peer.is_empty() {
            return Err("this proxy cannot call a peer".into());
        }
        if !upstream.local_bind_socket_path.is_empty() {
            return Err("it has a unix socket, and this proxy needs a TCP port".into());
        }
        let ip = match upstream.local_bind_address.as_str() {
            "" => Ipv4Addr::LOCALHOST.into(),
            address => ip_address("LocalBindAddress", address)?,
        };
        let port = port_number("LocalBindPort", upstream.local_bind_port)?;

        let name = UpstreamName {
            is_query: upstream.destination_type == "prepared_query",
            name: upstream.destination_name.clone(),
            datacenter: upstream.datacenter.clone(),
        };
        let connect_ms = positive(&upstream.config, "connect_timeout_ms")
            .or_else(|| self.number("connect_timeout_ms", self.central_connect_timeout_ms(&name)));
        let connect_timeout = connect_ms.map_or(CONNECT_TIMEOUT, milliseconds);
        Ok((SocketAddr::new(ip, port), Role::Upstream(UpstreamPort { name, connect_timeout })))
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

fn port_number(field: &str, number: impl TryInto<u16> + std::fmt::Display + Copy) -> Result<u16, String> {
    number.try_into().ok().filter(|port| *port > 0).ok_or_else(|| format!("{field} {number} is not a port"))
}

fn ip_address(field: &str, text: &str) -> Result<IpAddr, String> {
    if text == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    literal_ip(text).ok_or_else(|| format!("{field} {text:?} is not an IP address"))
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
                r#"{10.0.0.1:21000: Public(PublicPort { application: Some(("127.0.0.1", 80))"#,
            ),
            (
                json!({"Config": {"bind_address": "::", "bind_port": 8}}),
                "{[::]:8: Public(PublicPort { application: None",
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
            (json!({"Config": {"bind_port": 70000}}), r#"{}, refusals: ["bind_port 70000 is not a port"]"#),
            (json!({"LocalServiceSocketPath": "/run/app"}), r#"{}, refusals: ["the service has a unix socket"#),
            (
                upstream("Datacenter", json!("dc2")),
                r#"127.0.0.1:7: Upstream(UpstreamPort { name: UpstreamName { is_query: false"#,
            ),
            (upstream("DestinationPeer", json!("other")), "the upstream db: this proxy cannot call a peer"),
            (upstream("LocalBindAddress", json!("app")), "is not an IP address"),
        ] {
            let found = format!("{:?}", plan(proxy, json!({}), Value::Null));
            assert!(found.contains(expected), "{found}");
        }
    }
}
