//! Finds the address and the port at which clients reach a port of a container. The first rule that fits applies:
//!
//! | the container | address | port |
//! |---|---|---|
//! | uses the host's network | the node's | the container's |
//! | is in the selected network | its address there | the container's |
//! | publishes the port | that of the binding, or the node's | the host's |
//! | has an address outside Swarm's routing mesh | that address | the container's |

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use super::{DeclarationError, labels::NETWORK};
use crate::container::{Binding, Container, Network};

/// A port inside a container.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub number: u16,
    pub is_udp: bool,
}

impl Port {
    /// Parses `80`, `80/tcp` or `53/udp`.
    pub fn parse(text: &str) -> Option<Self> {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let number = number.parse().ok().filter(|number| *number > 0)?;
        matches!(protocol, "tcp" | "udp").then(|| Self { number, is_udp: protocol == "udp" })
    }

    pub fn from_label(label: &str, value: &str) -> Result<Self, DeclarationError> {
        let invalid = || DeclarationError::InvalidPort { label: label.into(), value: value.into() };
        Self::parse(value).ok_or_else(invalid)
    }
}

/// The ports that a container exposes or publishes.
pub fn exposed_ports(container: &Container) -> BTreeSet<Port> {
    let published = container.network_settings.ports.keys().filter(|_| container.network_of.is_none());
    container.config.exposed_ports.keys().chain(published).filter_map(|key| Port::parse(key)).collect()
}

/// Where clients connect.
pub struct Endpoint {
    /// `None`: the node's address.
    pub address: Option<IpAddr>,
    /// 0 for a service without a port.
    pub port: u16,
}

/// The endpoints of one container.
pub struct Endpoints<'a> {
    container: &'a Container,
    node_address: Option<IpAddr>,
    /// The network of the container's label, or that of the settings if the container is in it.
    selected: Option<&'a str>,
}

impl<'a> Endpoints<'a> {
    pub fn new(container: &'a Container, node_address: &str, default_network: Option<&'a str>) -> Self {
        let labelled = container.config.labels.get(NETWORK).map(String::as_str).filter(|name| !name.is_empty());
        let default = default_network.filter(|name| container.network_settings.networks.contains_key(*name));
        Self { container, node_address: node_address.parse().ok(), selected: labelled.or(default) }
    }

    /// Whether the operator has made the port reachable: any rule but the last applies.
    pub fn is_offered(&self, port: Port) -> bool {
        self.uses_host_network() || self.selected.is_some() || self.published(port).is_some()
    }

    pub fn find(&self, port: Option<Port>) -> Result<Endpoint, DeclarationError> {
        let at = |address| Endpoint { address, port: port.map_or(0, |port| port.number) };
        let networks = &self.container.network_settings.networks;
        if self.uses_host_network() {
            return Ok(at(None));
        }
        if let Some(name) = self.selected {
            let missing = || DeclarationError::NotInNetwork(name.into());
            return networks.get(name).and_then(address).map(|address| at(Some(address))).ok_or_else(missing);
        }
        if let Some(published) = port.and_then(|port| self.published(port)) {
            return Ok(published);
        }

        let first = networks.get(&self.container.host_config.network_mode);
        match first.into_iter().chain(networks.values()).filter(|network| !network.is_ingress).find_map(address) {
            Some(address) => Ok(at(Some(address))),
            None if networks.values().any(|network| network.is_ingress) => Err(DeclarationError::OnlyRoutingMesh),
            None => Err(DeclarationError::NoAddress),
        }
    }

    /// `ADDRESS:PORT` for a check of this port.
    pub fn check_target(&self, port: Port) -> Result<String, DeclarationError> {
        let endpoint = self.find(Some(port))?;
        let address = endpoint.address.or(self.node_address).ok_or(DeclarationError::NoNodeAddress)?;
        Ok(SocketAddr::new(address, endpoint.port).to_string())
    }

    fn uses_host_network(&self) -> bool {
        self.container.host_config.network_mode == "host"
    }

    /// The best binding of a port: at the node's address, otherwise at another address that other hosts can use.
    pub fn published(&self, port: Port) -> Option<Endpoint> {
        let ports = self.container.network_settings.ports.iter().filter(|(key, _)| Port::parse(key) == Some(port));
        let bindings = ports.flat_map(|(_, bindings)| bindings.iter().flatten());
        let has_other_family =
            |binding: &&Binding| self.node_address.is_some_and(|node| node.is_ipv6() != binding.host_ip.contains(':'));
        let endpoints = bindings.filter_map(|binding| Some((has_other_family(&binding), self.bound(binding)?)));
        let best = endpoints.min_by_key(|(has_other_family, endpoint)| (*has_other_family, endpoint.address.is_some()));
        best.map(|(_, endpoint)| endpoint)
    }

    fn bound(&self, binding: &Binding) -> Option<Endpoint> {
        let address = binding.host_ip.parse::<IpAddr>().ok();
        let address = address.filter(|address| !address.is_unspecified() && Some(*address) != self.node_address);
        // Other hosts would connect to themselves.
        let is_private = address.is_some_and(|address| address.is_loopback())
            && !self.node_address.is_some_and(|node| node.is_loopback());
        if is_private {
            return None;
        }
        Some(Endpoint { address, port: binding.host_port.parse().ok()? })
    }
}

fn address(network: &Network) -> Option<IpAddr> {
    network.ipv4.parse().or_else(|_| network.ipv6.parse()).ok()
}
