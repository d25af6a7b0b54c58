//! The names of instances, roles and services in gossip. Agents of different releases compare them, so the hashed texts never change.

use aws_lc_rs::digest::{SHA256, digest};

use crate::{
    model::{Key, Node, Service},
    state::Topic,
};

/// Where callers reach a service. It outlasts the ID of an instance, which many deployments change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    service: Key,
    address: Key,
    port: u16,
}

impl Endpoint {
    pub fn of(node: &Node, service: &Service) -> Self {
        let address = if service.address.is_empty() { &node.address } else { &service.address };
        Self { service: service.name.key(), address: Key::new(address), port: service.port }
    }
}

/// Stands for instances of one node in gossip, where their names must not appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceDigest(pub u32);

impl InstanceDigest {
    /// Stands for one instance. The empty `service_id` stands for all instances of the node.
    pub fn of(node: &Key, service_id: &Key) -> Self {
        Self::of_text(&format!("{node}\n{service_id}"))
    }

    /// Stands for the instances at an endpoint.
    pub fn of_endpoint(node: &Key, Endpoint { service, address, port }: &Endpoint) -> Self {
        Self::of_text(&format!("{node}\n{service}\n{address}\n{port}"))
    }

    /// All digests that stand for an instance.
    pub fn all_of(node: &Node, service: &Service) -> [Self; 3] {
        let name = node.name.key();
        [
            Self::of_endpoint(&name, &Endpoint::of(node, service)),
            Self::of(&name, &service.id.key()),
            Self::of(&name, &Key::default()),
        ]
    }

    fn of_text(text: &str) -> Self {
        Self(u32::from_be_bytes(hash(text)))
    }
}

/// Stands for a role at an endpoint. It has 64 bits, so that nobody can choose a name with the digest of another role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoleDigest(pub u64);

impl RoleDigest {
    pub fn of(node: &Node, instance: &Service, role: &str) -> Self {
        let Endpoint { service, address, port } = Endpoint::of(node, instance);
        // Without a port, two instances need not be the same program.
        let id = if port == 0 { instance.id.key() } else { Key::default() };
        let text = format!("{}\n{service}\n{address}\n{port}\n{id}\n{}", node.name.key(), Key::new(role));
        Self(u64::from_be_bytes(hash(&text)))
    }
}

/// Stands for the name of a service or a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameDigest(pub u32);

impl NameDigest {
    pub fn of_service(name: &Key) -> Self {
        Self(u32::from_be_bytes(hash(&format!("service\n{name}"))))
    }

    pub fn of_node(name: &Key) -> Self {
        Self(u32::from_be_bytes(hash(&format!("node\n{name}"))))
    }

    pub(super) fn of(topic: &Topic) -> Option<Self> {
        match topic {
            Topic::Service(name) => Some(Self::of_service(name)),
            Topic::Node(name) => Some(Self::of_node(name)),
            _ => None,
        }
    }
}

fn hash<const BYTES: usize>(text: &str) -> [u8; BYTES] {
    let hash = digest(&SHA256, text.as_bytes());
    std::array::from_fn(|index| hash.as_ref()[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_have_their_recorded_values() {
        let node = Node { name: "Host".into(), address: "192.0.2.1".into(), ..Node::default() };
        let service = Service { id: "Web-1".into(), name: "Web".into(), port: 80, ..Service::default() };
        assert_eq!(
            InstanceDigest::all_of(&node, &service).map(|digest| digest.0),
            [0x7c7b_7a9e, 0xa998_8979, 0xd329_be9e]
        );
        assert_eq!(RoleDigest::of(&node, &service, "Primary").0, 0x22f6_d3b7_7640_a63c);
        assert_eq!(NameDigest::of_service(&service.name.key()).0, 0xa81f_f3c0);
    }
}
