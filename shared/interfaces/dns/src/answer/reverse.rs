//! Answers for reverse names (`in-addr.arpa`, `ip6.arpa`).

use std::{net::IpAddr, sync::Arc};

use hickory_proto::{
    op::ResponseCode,
    rr::{Name, RecordType},
};
use lictor_base::{consul_version::Change, network::Network};
use lictor_registry::{model::Index, state::Instance};
use rand::Rng;

use super::{DnsAnswer, Search};
use crate::records;

impl<R: Rng> Search<'_, R> {
    /// The PTR record for an address: the node's name or, if there is no such node, the service's.
    pub(super) fn reverse(&self, addresses: Option<Network>) -> DnsAnswer {
        // A partial state may lack our addresses in this network.
        let may_be_parent = self.state.is_partial() && addresses.is_some_and(|addresses| !addresses.is_single());
        let wants_pointer = matches!(self.record_type, RecordType::PTR | RecordType::ANY);
        match addresses.and_then(|addresses| self.node_at(addresses).or_else(|| self.service_at(addresses))) {
            Some(target) if wants_pointer && addresses.is_some_and(Network::is_single) => {
                let answers = vec![records::pointer(self.name.clone(), target)];
                DnsAnswer::of(answers)
            }
            // This name or one below it has a PTR record of ours, so it exists. Its other records and the
            // SOA of its zone are not known here.
            found if found.is_some() || may_be_parent => {
                DnsAnswer { is_elsewhere: true, ..DnsAnswer::with(ResponseCode::NoError) }
            }
            _ if self.settings.consul_version.has(Change::UnknownReverseNames) && self.state.index() > Index(0) => {
                DnsAnswer { is_elsewhere: true, ..self.no_such_name() }
            }
            // The address is not ours, so a recursor has to answer.
            _ => DnsAnswer {
                recursion_available: true,
                is_elsewhere: true,
                ..DnsAnswer::not_ours(ResponseCode::ServFail)
            },
        }
    }

    /// The name of a node with an address in this network.
    fn node_at(&self, addresses: Network) -> Option<Name> {
        let node = self.state.nodes().find(|node| is_in(&node.address, addresses) && self.context.sees_node(node))?;
        records::node_name(node, self.settings, self.domain)
    }

    /// The name of a service that has an instance with an address in this network.
    fn service_at(&self, addresses: Network) -> Option<Name> {
        let is_visible = |instance: &&Arc<Instance>| self.context.sees(instance);
        let instance = match addresses.single() {
            Some(IpAddr::V4(ip)) => {
                let spellings = [ip.to_string(), ip.to_ipv6_mapped().to_string()];
                let found = spellings.iter().flat_map(|address| self.state.instances_at(address));
                found.filter(is_visible).min_by_key(|instance| instance.service.name.key())
            }
            // Other addresses have too many spellings for the index.
            _ => self
                .state
                .all_instances()
                .filter(|instance| is_in(&instance.service.address, addresses))
                .find(is_visible),
        }?;
        records::service_name(&instance.service.name, self.settings, self.domain)
    }
}

/// Whether a text is an IP address in this network.
fn is_in(address: &str, network: Network) -> bool {
    address.parse().is_ok_and(|ip| network.contains(ip))
}
