//! Selects the address of a node or an instance that fits the query type.
//!
//! A dual-stack host has its addresses tagged `lan_ipv4` and `lan_ipv6`. A query that accepts both
//! gets the IPv6 address, as in Consul.

use std::net::IpAddr;

use hickory_proto::rr::{Name, RecordType};
use lictor_registry::{model::Node, state::Instance};

use super::records::host_name;

/// The location of an instance.
pub(super) enum Location {
    /// The address of its node, so the node's name can stand for it.
    Node(IpAddr),
    /// Another IP address, for which no name is registered.
    Address(IpAddr),
    /// A host name.
    Host(Name),
}

/// The node's address for this query type. It may be a host name.
pub(super) fn of_node(node: &Node, query_type: RecordType) -> &str {
    choose(&node.address, query_type, |network| node.tagged_addresses.get(network).map(AsRef::as_ref))
}

/// The instance's location: its own address, or else that of its node. `None` if the address is invalid.
pub(super) fn of_instance(instance: &Instance, query_type: RecordType, name: &Name) -> Option<Location> {
    let service = &instance.service;
    let tagged = |network: &str| service.tagged_addresses.get(network).map(|tagged| tagged.address.as_str());
    let own = choose(&service.address, query_type, tagged);
    let node = of_node(&instance.node, query_type);
    let node_ip = || node.parse::<IpAddr>().ok();
    if own.is_empty() {
        return match node_ip() {
            // The node's name resolves to its primary address.
            Some(ip) if node == instance.node.address => Some(Location::Node(ip)),
            Some(ip) => Some(Location::Address(ip)),
            None => host_name(node).map(Location::Host),
        };
    }
    if let Ok(ip) = own.parse() {
        return Some(Location::Address(ip));
    }
    let host = host_name(own)?;
    // Use the node's address if the service's host name is the queried name, which would be an alias of itself.
    match node_ip().filter(|_| host.eq_ignore_root(name)) {
        Some(ip) => Some(Location::Node(ip)),
        None => Some(Location::Host(host)),
    }
}

/// Whether any query can get the instance's location.
pub(super) fn is_valid(instance: &Instance) -> bool {
    [RecordType::A, RecordType::AAAA]
        .into_iter()
        .any(|query_type| of_instance(instance, query_type, &Name::root()).is_some())
}

fn choose<'a>(primary: &'a str, query_type: RecordType, tagged: impl Fn(&str) -> Option<&'a str>) -> &'a str {
    let networks: &[&str] = match query_type {
        RecordType::A => &["lan_ipv4"],
        RecordType::AAAA => &["lan_ipv6"],
        _ => &["lan_ipv6", "lan_ipv4"],
    };
    networks.iter().filter_map(|network| tagged(network)).find(|address| !address.is_empty()).unwrap_or(primary)
}
