//! Nodes, services and checks. Each has a record, and every record repeats the node. The records of a node are
//! adjacent.

use std::{collections::BTreeMap, sync::Arc};

use lictor_registry::{
    fields::{Fields, Strictness, mesh},
    model::{
        AGENTLESS_NODE, Check, ConsulRecord, Index, Locality, MeshFields, NamedPort, Node, Origin, SERF_HEALTH,
        SERVER_SERVICE, SentEmpty, Service, ServiceAddress, Status, Weights,
    },
    state::Record,
};
use serde::Deserialize;
use serde_json::{Value, json};
use smol_str::SmolStr;

use super::{
    super::{
        fields::{Text, decode, index, is_local, pairs, sent_empty, texts},
        kinds,
        rows::catalog::{CheckRow, LocalityRow, RegisterRow, ServiceRow},
    },
    ConvertedRecords,
};

/// Converts records of nodes and remembers the last node.
#[derive(Default)]
pub struct Catalog {
    node: SmolStr,
    /// Whether it was a Consul server.
    is_server: bool,
    /// The first datacenter that a record has named.
    pub datacenter: SmolStr,
}

impl Catalog {
    /// Returns the rows of a record. `archive` is the index of the archive.
    pub fn records(&mut self, value: &[u8], archive: Index) -> ConvertedRecords {
        let row: RegisterRow = decode(value)?;
        let service_namespace = row.service.as_ref().map(|service| &service.namespace);
        let namespace = service_namespace.or(row.check.as_ref().map(|check| &check.namespace));
        if !is_local(namespace.unwrap_or(&Text::default()), &row.partition, &row.peer_name) || row.node.0.is_empty() {
            return Ok(None);
        }
        if self.datacenter.is_empty() {
            self.datacenter = row.datacenter.0;
        }

        let name = row.node.0.clone();
        let mut records = Vec::with_capacity(2);
        if name != self.node {
            self.node = name.clone();
            self.is_server = false;
            let node = Node {
                name: name.clone().into(),
                id: row.id.id(),
                address: row.address.0,
                sent_empty: sent_empty([
                    (row.tagged_addresses.as_ref().map(BTreeMap::is_empty), SentEmpty::TAGGED_ADDRESSES),
                    (row.node_meta.as_ref().map(BTreeMap::is_empty), SentEmpty::META),
                ]),
                tagged_addresses: pairs(row.tagged_addresses),
                meta: pairs(row.node_meta),
                locality: locality(row.locality),
                create_index: index(row.create_index, archive),
                modify_index: index(row.modify_index, archive),
            };
            let changed = node.modify_index;
            records.push(Record::Node(Arc::new(node), changed));
        }

        if let Some(service) = row.service {
            self.is_server |= service.id.0 == SERVER_SERVICE && service.service.0 == SERVER_SERVICE;
            let uses_mesh = service.uses_mesh();
            let proxy = proxy_settings(value).unwrap_or_default();
            let Some(service) = service.into_service(&name, proxy, archive) else { return Ok(None) };
            records.push(Record::Service(Arc::new(service)));
            if uses_mesh {
                let original = ConsulRecord { kind: kinds::REGISTER, value: value.to_vec().into() };
                records.push(Record::Consul(Arc::new(original)));
            }
        }

        if let Some(check) = row.check {
            let mut check = check.into_check(&name, archive);
            if self.is_server && check.id.as_str() == SERF_HEALTH {
                // Mark Consul's servers as critical: those that are not members here are then removed, as Consul
                // removes servers that are not in its pool after a restore.
                check.status = Status::Critical;
            }
            records.push(Record::Check(Arc::new(check)));
        }
        Ok(Some(records))
    }
}

fn origin(node: &str) -> Origin {
    if node == AGENTLESS_NODE { Origin::Agent } else { Origin::Catalog }
}

fn locality(row: Option<LocalityRow>) -> Option<Box<Locality>> {
    row.and_then(|row| Locality::new(row.region.0, row.zone.0))
}

/// The settings of the proxy in a record, as a registration would store them. `None` if a registration would be
/// refused.
fn proxy_settings(record: &[u8]) -> Option<SmolStr> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Registered {
        service: Proxied,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Proxied {
        proxy: Value,
    }

    let mut proxy = decode::<Registered>(record).ok()?.service.proxy;
    remove_zeros(&mut proxy);
    let service = json!({"Proxy": proxy});
    mesh::read(&mut Fields::of(&service, Strictness::Body).ok()?).ok().map(|(fields, _)| fields.proxy)
}

/// Go writes every field of a structure, also those that are not set. The values in `Config` and `Arguments` are the user's.
fn remove_zeros(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_zeros),
        Value::Object(members) => members.retain(|name, member| {
            if name != "Config" && name != "Arguments" {
                remove_zeros(member);
            }
            ![Value::Null, json!(false), json!(0), json!(""), json!([]), json!({})].contains(member)
        }),
        _ => {}
    }
}

impl ServiceRow {
    /// Whether it has fields that services here do not have.
    fn uses_mesh(&self) -> bool {
        !self.kind.0.is_empty() || self.connect.native || !self.socket_path.0.is_empty()
    }

    /// `None` if its numbers are out of range here.
    fn into_service(self, node: &SmolStr, proxy: SmolStr, archive: Index) -> Option<Service> {
        let weights = self.weights.map(|weights| {
            let weight = |weight: i64| u32::try_from(weight).ok();
            Some(Weights { passing: weight(weights.passing)?, warning: weight(weights.warning)? })
        });
        let addresses = self.tagged_addresses.into_iter().flatten().map(|(network, address)| {
            let port = address.port.try_into().ok()?;
            Some((network.0, ServiceAddress { address: address.address.0, port }))
        });
        let mesh = MeshFields {
            kind: self.kind.0,
            socket_path: self.socket_path.0,
            is_native: self.connect.native,
            destination: self.proxy.destination_service_name.0.into(),
            proxy,
            is_sidecar: false,
        };
        let ports = self.ports.into_iter().flatten();
        let ports = ports
            .map(|row| Some(NamedPort { name: row.name.0, port: row.port.try_into().ok()?, is_default: row.default }));
        let ports: Vec<NamedPort> = ports.collect::<Option<_>>()?;

        Some(Service {
            drain_weight: None,
            mesh: mesh.into(),
            node: node.clone().into(),
            id: self.id.0.into(),
            name: self.service.0.into(),
            tags: texts(self.tags),
            address: self.address.0,
            port: NamedPort::default_of(&ports).or(self.port.try_into().ok())?,
            ports,
            locality: locality(self.locality),
            sent_empty: sent_empty([(self.meta.as_ref().map(BTreeMap::is_empty), SentEmpty::META)]),
            meta: pairs(self.meta),
            tagged_addresses: addresses.collect::<Option<_>>()?,
            weights: weights.unwrap_or_else(|| Some(Weights::default()))?,
            enable_tag_override: self.enable_tag_override,
            origin: origin(node),
            create_index: index(self.create_index, archive),
            modify_index: index(self.modify_index, archive),
        })
    }
}

impl CheckRow {
    fn into_check(self, node: &SmolStr, archive: Index) -> Check {
        let runs = self.lictor_definition.filter(|_| node == AGENTLESS_NODE);
        Check {
            node: node.clone().into(),
            id: self.id.0.into(),
            name: self.name.0,
            status: Status::parse(&self.status.0).unwrap_or_default(),
            notes: self.notes.0,
            output: self.output.0,
            service_id: self.service_id.0.into(),
            service_name: self.service_name.0.into(),
            kind: self.kind.0,
            interval: self.interval.0,
            timeout: self.timeout.0,
            definition: self.definition.into(),
            runs: runs.map(|definition| Box::new(definition.0)),
            origin: origin(node),
            create_index: index(self.create_index, archive),
            modify_index: index(self.modify_index, archive),
            ..Check::default()
        }
        .with_defined_tag()
    }
}
