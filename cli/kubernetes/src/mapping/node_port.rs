//! Chooses the node's address for each pod of a `NodePort`.
//!
//! A node port is open only in the address families of its Service. Those are the families of the endpoints.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::objects::{Endpoint, EndpointSlice, Reference, is_ipv6};

/// By the node's name, with the preferred address first.
pub type NodeAddresses = BTreeMap<String, Vec<String>>;

pub struct NodePort<'a> {
    nodes: &'a NodeAddresses,
    /// The pods with an IPv4 endpoint, with their nodes. Empty unless the Service has IPv6 endpoints too.
    ipv4_pods: BTreeSet<(&'a Reference, &'a String)>,
}

impl<'a> NodePort<'a> {
    pub fn new(nodes: &'a NodeAddresses, slices: &[&'a EndpointSlice]) -> Self {
        let endpoints = || slices.iter().flat_map(|slice| &slice.endpoints);
        let mut ipv4_pods = BTreeSet::new();
        if endpoints().any(Endpoint::is_ipv6) {
            let ipv4 = endpoints().filter(|endpoint| !endpoint.is_ipv6() && !endpoint.is_terminating());
            ipv4_pods.extend(ipv4.map(|endpoint| (&endpoint.target_ref, &endpoint.node_name)));
        }
        Self { nodes, ipv4_pods }
    }

    /// `None` if the node has no address, or if the pod's IPv4 endpoint stands for this one.
    pub fn address(&self, endpoint: &Endpoint) -> Option<&'a String> {
        let addresses = self.nodes.get(&endpoint.node_name)?;
        let preferred = addresses.first()?;
        let of_family = |wants_ipv6: bool| addresses.iter().find(|address| is_ipv6(address) == wants_ipv6);

        if endpoint.is_ipv6() && self.ipv4_pods.contains(&(&endpoint.target_ref, &endpoint.node_name)) {
            // Clients try IPv6 first, so an internal address must not appear beside an external one.
            let has_second_instance = is_ipv6(preferred) && of_family(false).is_some();
            return if has_second_instance { Some(preferred) } else { None };
        }
        Some(of_family(endpoint.is_ipv6()).unwrap_or(preferred))
    }
}
