//! The instances of a Service.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use lictor_base::text::hex;
use lictor_registry::{command::sizes::PORTS, model::Status};

use super::{
    annotations::DefaultPort,
    node_port::{NodeAddresses, NodePort},
    rows::{NamedPort, ServiceRow, Weights},
    template::{Addresses, Template},
};
use crate::source::objects::{Endpoint, EndpointSlice};

/// The metadata that differs between the instances of a Service.
pub const ENDPOINT_KEYS: [&str; 4] =
    ["external-k8s-ref-kind", "external-k8s-ref-name", "external-k8s-node-name", "external-k8s-topology-zone"];

/// Some instances of a service.
#[derive(Debug)]
pub enum Scope {
    All,
    /// Those whose IDs derive from these addresses.
    Addresses(BTreeSet<String>),
}

impl Scope {
    fn contains(&self, address: &str) -> bool {
        match self {
            Self::All => true,
            Self::Addresses(addresses) => addresses.contains(address),
        }
    }
}

/// The slices of a Service may repeat an address. The first instance in this order counts, so a ready one wins.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    pub status: Status,
    pub check_id: String,
    pub row: ServiceRow,
}

/// By ID.
pub type Instances = BTreeMap<String, Instance>;

pub fn id(service: &str, address: &str) -> String {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{service}-{address}").as_bytes());
    format!("{service}-{}", hex(&digest.as_ref()[..6]))
}

/// Renames an instance whose ID another Service uses for another port or address. The new ID begins with the former one.
pub fn rename_as_further(instance: &mut Instance, template: &Template) {
    let place = if template.addresses == Addresses::Nodes { "node-" } else { "" };
    let suffix = format!("-{place}{}", instance.row.port);
    instance.row.id.push_str(&suffix);
    instance.check_id.push_str(&suffix);
}

/// The instances of one Service.
pub fn of_service(template: &Template, slices: &[&EndpointSlice], nodes: &NodeAddresses, scope: &Scope) -> Instances {
    let mut found = Instances::new();
    let mut insert = |instance: Option<Instance>| {
        if let Some(new) = instance
            && found.get(&new.row.id).is_none_or(|other| new < *other)
        {
            found.insert(new.row.id.clone(), new);
        }
    };

    if let Addresses::Fixed(addresses) = &template.addresses {
        // Without a selector and slices, Kubernetes knows nothing about the health.
        let is_unmanaged = !template.has_selector && slices.is_empty();
        let is_ready = is_unmanaged || slices.iter().flat_map(|slice| &slice.endpoints).any(Endpoint::is_ready);
        for address in addresses.iter().filter(|address| scope.contains(address)) {
            insert(instance(template, address, template.ports.iter().map(|port| (&port.name, port.port)), is_ready));
        }
        return found;
    }

    let node_port = (template.addresses == Addresses::Nodes).then(|| NodePort::new(nodes, slices));
    for slice in slices {
        for endpoint in slice.endpoints.iter().filter(|endpoint| !endpoint.is_terminating()) {
            for address in endpoint.addresses.iter().filter(|address| scope.contains(address)) {
                insert(of_endpoint(template, slice, endpoint, address, node_port.as_ref()));
            }
        }
    }
    found
}

fn of_endpoint(
    template: &Template,
    slice: &EndpointSlice,
    endpoint: &Endpoint,
    address: &str,
    node_port: Option<&NodePort<'_>>,
) -> Option<Instance> {
    let mut found;
    if let Some(node_port) = node_port {
        let ports = template.ports.iter().map(|port| (&port.name, port.node_port));
        found = instance(template, address, ports, endpoint.is_ready())?;
        found.row.address.clone_from(node_port.address(endpoint)?);
    } else {
        found =
            instance(template, address, slice.ports.iter().map(|port| (&port.name, port.port)), endpoint.is_ready())?;
    }

    let values = [&endpoint.target_ref.kind, &endpoint.target_ref.name, &endpoint.node_name, &endpoint.zone];
    let pairs = ENDPOINT_KEYS.into_iter().zip(values).filter(|(_, value)| !value.is_empty());
    found.row.meta.extend(pairs.map(|(key, value)| (key.into(), value.clone())));
    Some(found)
}

/// `None` if the address lacks the default port. Kubernetes sends it no traffic for that port either.
fn instance<'a>(
    template: &Template,
    address: &str,
    ports: impl Iterator<Item = (&'a String, u16)>,
    is_ready: bool,
) -> Option<Instance> {
    // By name, because the order in a slice may change.
    let ports: BTreeMap<_, _> = ports.filter(|(_, number)| *number > 0).collect();
    let port = match &template.default_port {
        DefaultPort::Named(name) => ports.get(name).copied().or_else(|| renamed_port(template, name, &ports))?,
        DefaultPort::Number(number) => *number,
        DefaultPort::First => ports.values().next().copied().unwrap_or_default(),
    };

    let row = ServiceRow {
        id: id(&template.name, address),
        service: template.name.clone(),
        tags: template.tags.clone(),
        address: address.into(),
        port,
        ports: named_ports(&ports, port),
        meta: template.meta.clone(),
        weights: Weights { passing: template.weight.unwrap_or(1), warning: 1 },
        registered_weights: None,
    };
    let status = if is_ready { Status::Passing } else { Status::Critical };
    Some(Instance { status, check_id: format!("{}/{}", template.source.namespace, row.id), row })
}

/// Finds a port under a name that the Service does not have. After a rename, the Service and its slices change one after the other.
fn renamed_port(template: &Template, name: &str, ports: &BTreeMap<&String, u16>) -> Option<u16> {
    let declared = |name: &str| template.ports.iter().find(|port| port.name == name);
    let target = &declared(name)?.target_port;
    let undeclared: Vec<u16> =
        ports.iter().filter(|(name, _)| declared(name).is_none()).map(|(_, number)| *number).collect();
    match undeclared[..] {
        [only] => Some(only),
        _ => undeclared.into_iter().find(|number| target == number),
    }
}

/// The catalog requires that the default port is among the named ones, if there are any.
fn named_ports(ports: &BTreeMap<&String, u16>, default: u16) -> Vec<NamedPort> {
    const FALLBACK_NAME: &str = "default";

    let named = ports.iter().filter(|(name, _)| !name.is_empty()).take(PORTS - 1);
    let mut named: Vec<_> =
        named.map(|(name, port)| NamedPort { name: (*name).clone(), port: *port, default: false }).collect();
    if let Some(port) = named.iter_mut().find(|port| port.port == default) {
        port.default = true;
    } else if !named.is_empty() {
        named.retain(|port| port.name != FALLBACK_NAME);
        named.push(NamedPort { name: FALLBACK_NAME.into(), port: default, default: true });
    }
    named
}
