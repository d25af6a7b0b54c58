//! Settings of the service proxy: the `service_proxy` stanza, which Consul does not have.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use lictor_acl::Credential;
use lictor_net::sources::Sources;
use lictor_reads::destination::SHORT_SUFFIX;

use super::{dns, networks};
use crate::{error::ConfigError, layer::Partial};

pub const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8580);

/// The proxy is off if it has no ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceProxy {
    pub ports: BTreeMap<SocketAddr, ProxyPort>,
    /// None: the agent's token for DNS.
    pub token: Credential,
    pub allows_cross_site: bool,
    pub sources: Sources,
}

impl ServiceProxy {
    /// The forwarded ports, each with its host name.
    pub fn forwarded(&self) -> impl Iterator<Item = (SocketAddr, &str)> {
        self.ports.iter().filter_map(|(address, port)| match port {
            ProxyPort::Http => None,
            ProxyPort::Forward(host) => Some((*address, host.as_str())),
        })
    }
}

/// What a port of the proxy does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyPort {
    /// Each request names its service.
    Http,
    /// All connections go to this host name.
    Forward(String),
}

/// An invalid part of a forwarded port.
#[derive(Debug, thiserror::Error)]
pub enum InvalidForward {
    #[error("invalid address {0:?} (write a port from 1 to 65535, or IP:PORT)")]
    Address(String),
    #[error("invalid name {0:?} (write a service without a port, such as primary.db or primary.db.service.consul)")]
    Name(String),
}

/// Parses `IP:PORT`. A port alone, or one of `localhost`, is on 127.0.0.1.
pub fn parse_address(text: &str) -> Result<SocketAddr, InvalidForward> {
    let port = text.trim_prefix("localhost:").parse().ok();
    let address = port.map(|port| SocketAddr::new(DEFAULT_ADDRESS.ip(), port)).or_else(|| text.parse().ok());
    address.filter(|address| address.port() != 0).ok_or_else(|| InvalidForward::Address(text.into()))
}

/// Turns the short or full name of a service or a query into a host name for the proxy.
pub fn parse_name(text: &str) -> Result<String, InvalidForward> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let name = name.trim_suffix(SHORT_SUFFIX);
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if !is_plain || name.is_empty() || dns::domain(name).is_err() || name.parse::<IpAddr>().is_ok() {
        return Err(InvalidForward::Name(text.into()));
    }
    Ok(format!("{name}{SHORT_SUFFIX}"))
}

pub(crate) fn service_proxy(given: &Partial) -> Result<ServiceProxy, ConfigError> {
    let address = given.proxy_address.as_deref().map_or(Ok(DEFAULT_ADDRESS), parse_address);
    let address = address.map_err(|error| ConfigError::setting("service_proxy.address", error.to_string()))?;
    let mut ports = BTreeMap::new();
    if given.proxy_enabled == Some(true) {
        ports.insert(address, ProxyPort::Http);
    }

    let invalid = |problem: &dyn ToString| ConfigError::setting("service_proxy.forward", problem.to_string());
    for (address, name) in &given.proxy_forward {
        let address = parse_address(address).map_err(|error| invalid(&error))?;
        let name = parse_name(name).map_err(|error| invalid(&error))?;
        if ports.insert(address, ProxyPort::Forward(name)).is_some() {
            return Err(invalid(&format!("{address} is used twice (choose another port)")));
        }
    }

    if given.proxy_enabled == Some(false) {
        ports.clear();
    }
    Ok(ServiceProxy {
        ports,
        token: Credential::new(given.proxy_token.as_deref().unwrap_or_default()),
        allows_cross_site: given.proxy_allow_cross_site == Some(true),
        sources: networks::sources(given)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_their_errors() {
        for (proxy_enabled, address, name, expected) in [
            (None, "5432", "Primary.DB.", r#"{127.0.0.1:5432: Forward("primary.db.localhost")}"#),
            (Some(true), "[::1]:1", "db.localhost", r#"{127.0.0.1:8580: Http, [::1]:1: Forward("db.localhost")}"#),
            (Some(false), "5432", "db", "{}"),
            (Some(true), "localhost:8580", "db", "127.0.0.1:8580 is used twice"),
            (None, "0", "db", r#"invalid address "0""#),
            (None, "db", "5432", r#"invalid address "db""#),
            (None, "5432", "db:5432", r#"invalid name "db:5432""#),
            (None, "5432", "10.0.0.1", r#"invalid name "10.0.0.1""#),
            (None, "5432", "", r#"invalid name """#),
        ] {
            let proxy_forward = [(address.into(), name.into())].into();
            let proxy = service_proxy(&Partial { proxy_enabled, proxy_forward, ..Partial::default() });
            let found = proxy.map_or_else(|error| error.to_string(), |proxy| format!("{:?}", proxy.ports));
            assert!(found.contains(expected), "{address} {name}: {found}");
        }
    }
}
