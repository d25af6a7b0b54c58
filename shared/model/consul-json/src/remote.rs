//! Decodes the responses of other nodes into instances, or into a small state from which a question about nodes is then answered.
//!
//! Only the fields that lookups need are decoded. Missing fields count as empty, whatever version sent the response.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, CheckTag, Index, Locality, Meta, NamedPort, Node, Service, ServiceAddress, Status, Weights},
    state::{Instance, State, StateWithKeys},
    view::Contact,
};
use serde::Deserialize;
use smol_str::SmolStr;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteNode {
    node: SmolStr,
    address: SmolStr,
    tagged_addresses: Option<Meta>,
    meta: Option<Meta>,
    locality: Option<RemoteLocality>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteLocality {
    region: SmolStr,
    zone: SmolStr,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemotePort {
    name: SmolStr,
    port: u16,
    default: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteWeights {
    passing: u32,
    warning: u32,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteAddress {
    address: SmolStr,
    port: u16,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteServiceRow {
    #[serde(rename = "ID")]
    id: SmolStr,
    service: SmolStr,
    tags: Option<Vec<SmolStr>>,
    address: SmolStr,
    port: u16,
    ports: Option<Vec<RemotePort>>,
    locality: Option<RemoteLocality>,
    tagged_addresses: Option<BTreeMap<SmolStr, RemoteAddress>>,
    meta: Option<Meta>,
    weights: Option<RemoteWeights>,
    modify_index: u64,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteCheck {
    #[serde(rename = "CheckID")]
    id: SmolStr,
    name: SmolStr,
    status: SmolStr,
    notes: SmolStr,
    output: SmolStr,
    #[serde(rename = "ServiceID")]
    service_id: SmolStr,
    #[serde(rename = "Type")]
    kind: SmolStr,
    tagging: Option<RemoteTagging>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteTagging {
    tag: SmolStr,
    result: SmolStr,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteInstance {
    node: RemoteNode,
    service: Option<RemoteServiceRow>,
    checks: Option<Vec<RemoteCheck>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteTtl {
    #[serde(rename = "TTL")]
    ttl: SmolStr,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteExecution {
    service: SmolStr,
    nodes: Option<Vec<RemoteInstance>>,
    #[serde(rename = "DNS")]
    dns: RemoteTtl,
    datacenter: SmolStr,
    doubted: bool,
    known_leader: bool,
    /// In nanoseconds.
    last_contact: u64,
}

/// The result of a prepared query.
pub struct Executed {
    pub service: SmolStr,
    pub instances: Vec<Instance>,
    pub dns_ttl: SmolStr,
    pub datacenter: SmolStr,
    /// Whether gossip has all the instances as failed.
    pub is_doubted: bool,
    /// How current the instances were.
    pub contact: Contact,
}

/// A state without rows, which differs from an unloaded state.
pub fn empty() -> State {
    state_of([])
}

/// Decodes one row of `/v1/health/service/:name`. If `in_wan`, WAN addresses are used where they exist.
pub fn instance(row: &str, in_wan: bool) -> serde_json::Result<Instance> {
    Ok(serde_json::from_str::<RemoteInstance>(row)?.into_instance(in_wan))
}

/// Decodes a response of `/v1/catalog/node/:name`, which is null if the node does not exist.
pub fn node(body: &[u8], in_wan: bool) -> serde_json::Result<State> {
    let row: Option<RemoteInstance> = serde_json::from_slice(body)?;
    Ok(state_of(row.map(|row| row.with_addresses(in_wan))))
}

/// Decodes a response of `/v1/catalog/nodes`.
pub fn nodes(body: &[u8]) -> serde_json::Result<State> {
    let rows: Option<Vec<RemoteNode>> = serde_json::from_slice(body)?;
    let row = |node| RemoteInstance { node, ..RemoteInstance::default() };
    Ok(state_of(rows.into_iter().flatten().map(row)))
}

/// Decodes a response of `/v1/catalog/services`. The state has one
/// instance of each service, with all its tags and this address.
pub fn services(body: &[u8], address: &str) -> serde_json::Result<State> {
    let rows: BTreeMap<SmolStr, Vec<SmolStr>> = serde_json::from_slice(body)?;
    let row = |(service, tags): (SmolStr, _)| {
        let node = RemoteNode { node: service.clone(), ..RemoteNode::default() };
        let service = RemoteServiceRow {
            id: service.clone(),
            service,
            tags: Some(tags),
            address: address.into(),
            ..RemoteServiceRow::default()
        };
        RemoteInstance { node, service: Some(service), checks: None }
    };
    Ok(state_of(rows.into_iter().map(row)))
}

/// Decodes a response of `/v1/query/:name/execute`. `uses_wan` selects the datacenters whose WAN addresses are used.
pub fn execution(body: &[u8], uses_wan: impl Fn(&str) -> bool) -> serde_json::Result<Executed> {
    let remote: RemoteExecution = serde_json::from_slice(body)?;
    let in_wan = uses_wan(&remote.datacenter);
    Ok(Executed {
        service: remote.service,
        instances: remote.nodes.into_iter().flatten().map(|row| row.into_instance(in_wan)).collect(),
        dns_ttl: remote.dns.ttl,
        datacenter: remote.datacenter,
        is_doubted: remote.doubted,
        contact: Contact::new(remote.known_leader, Duration::from_nanos(remote.last_contact)),
    })
}

fn state_of(rows: impl IntoIterator<Item = RemoteInstance>) -> State {
    let mut state = StateWithKeys::default();
    // Raises the index, so that an empty response differs from a state without any response.
    apply(&mut state, &Command::UpdateCoordinates(Vec::new()));
    for row in rows {
        apply(&mut state, &Command::Register(Box::new(row.into())));
    }
    state.without_keys()
}

fn apply(state: &mut StateWithKeys, command: &Command) {
    let index = Index(state.index().0 + 1);
    state.apply(index, Time(0), command);
}

impl RemoteInstance {
    fn into_instance(self, in_wan: bool) -> Instance {
        let Registration { node, service, checks, .. } = self.with_addresses(in_wan).into();
        let service = Service { node: node.name.clone(), ..service.unwrap_or_default() };
        let checks = checks.into_iter().map(Arc::new).collect();
        Instance { node: Arc::new(node), service: Arc::new(service), checks, hint: None }
    }

    /// If `in_wan`, replaces tagged LAN addresses by the WAN ones. `Address` and `Port` are the WAN ones already.
    fn with_addresses(mut self, in_wan: bool) -> Self {
        if in_wan {
            self.node.tagged_addresses.as_mut().map(use_wan_addresses);
            self.service.as_mut().and_then(|service| service.tagged_addresses.as_mut()).map(use_wan_addresses);
        }
        self
    }
}

fn use_wan_addresses<A>(tagged: &mut BTreeMap<SmolStr, A>) {
    for (lan, wan) in [("lan_ipv4", "wan_ipv4"), ("lan_ipv6", "wan_ipv6")] {
        if let Some(address) = tagged.remove(wan) {
            tagged.insert(lan.into(), address);
        }
    }
}

impl From<RemoteInstance> for Registration {
    fn from(remote: RemoteInstance) -> Self {
        let node = Node {
            name: remote.node.node.into(),
            address: remote.node.address,
            tagged_addresses: remote.node.tagged_addresses.unwrap_or_default(),
            meta: remote.node.meta.unwrap_or_default(),
            locality: remote.node.locality.and_then(|remote| Locality::new(remote.region, remote.zone)),
            ..Node::default()
        };
        let checks = remote.checks.unwrap_or_default().into_iter().map(|check| Check {
            id: check.id.into(),
            status: Status::parse(&check.status).unwrap_or_default(),
            tag: check.tagging.map(|own| Box::new(CheckTag { name: own.tag, result: Status::parse(&own.result) })),
            service_id: check.service_id.into(),
            kind: check.kind,
            name: check.name,
            notes: check.notes,
            output: check.output,
            ..Check::default()
        });
        Self { node, service: remote.service.map(Service::from), checks: checks.collect(), skip_node_update: false }
    }
}

impl From<RemoteServiceRow> for Service {
    fn from(remote: RemoteServiceRow) -> Self {
        let address = |(network, remote): (SmolStr, RemoteAddress)| {
            (network, ServiceAddress { address: remote.address, port: remote.port })
        };
        let weights = remote.weights.map(|remote| Weights { passing: remote.passing, warning: remote.warning });
        let port = |remote: RemotePort| NamedPort { name: remote.name, port: remote.port, is_default: remote.default };
        Self {
            id: remote.id.into(),
            name: remote.service.into(),
            tags: remote.tags.unwrap_or_default(),
            address: remote.address,
            port: remote.port,
            ports: remote.ports.into_iter().flatten().map(port).collect(),
            locality: remote.locality.and_then(|remote| Locality::new(remote.region, remote.zone)),
            meta: remote.meta.unwrap_or_default(),
            tagged_addresses: remote.tagged_addresses.unwrap_or_default().into_iter().map(address).collect(),
            weights: weights.unwrap_or_default(),
            modify_index: Index(remote.modify_index),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::InstanceRow;

    #[test]
    fn responses_decode_to_the_same_rows() {
        let mut state = StateWithKeys::default();
        let service = Service {
            id: "web-1".into(),
            name: "web".into(),
            tags: vec!["a".into()],
            port: 80,
            weights: Weights { passing: 5, warning: 2 },
            ..Service::default()
        };
        let check = Check { id: "c".into(), service_id: "web-1".into(), status: Status::Warning, ..Check::default() };
        let meta: Meta = [("rack".into(), "r1".into())].into();
        let node = Node { name: "n".into(), address: "10.0.0.1".into(), meta, ..Node::default() };
        let checks = vec![check];
        apply(
            &mut state,
            &Command::Register(Box::new(Registration {
                node,
                service: Some(service),
                checks,
                skip_node_update: false,
            })),
        );
        let sent = state.instances("web").next().unwrap();
        let received = instance(&serde_json::to_string(&InstanceRow::new(sent, "dc2")).unwrap(), false).unwrap();
        let show =
            |row: &Instance| (row.node.name.clone(), row.node.meta.clone(), row.service.weights, row.checks[0].status);
        assert_eq!(show(&received), show(sent));
    }

    #[test]
    fn sparse_responses_are_valid_and_others_rejected() {
        let missing = node(b"null", false).unwrap();
        assert!(missing.index() > Index(0) && missing.nodes().next().is_none());
        let executed = execution(br#"{"Service": "web", "Nodes": null, "Datacenter": "dc3"}"#, |_| false).unwrap();
        assert_eq!((executed.instances.len(), executed.datacenter.as_str()), (0, "dc3"));
        assert!(node(b"[", false).is_err() && execution(b"7", |_| false).is_err() && instance("7", false).is_err());
    }

    #[test]
    fn lists_are_read() {
        let state = nodes(br#"[{"Node": "a.b", "Address": "10.0.0.1"}, {"Node": "b"}]"#).unwrap();
        assert_eq!(state.nodes().map(|node| node.name.as_str()).collect::<Vec<_>>(), ["a.b", "b"]);
        let state = services(br#"{"web": ["v1", "v2"], "db": []}"#, "").unwrap();
        assert!(state.instances("web").next().unwrap().has_tag("v2"));
        assert!(state.instances("db").next().is_some());
    }

    #[test]
    fn addresses_by_family_are_those_of_the_wan() {
        let text = r#"{
            "Node": {"Node": "n", "Address": "198.51.100.1", "TaggedAddresses": {
                "lan_ipv4": "10.0.0.1", "lan_ipv6": "fd00::1", "wan_ipv4": "198.51.100.1"}},
            "Service": {"Service": "web", "TaggedAddresses": {
                "lan_ipv6": {"Address": "fd00::2"}, "wan_ipv6": {"Address": "2001:db8::2"}}}
        }"#;
        for (in_wan, expected) in
            [(false, ["10.0.0.1", "fd00::1", "fd00::2"]), (true, ["198.51.100.1", "fd00::1", "2001:db8::2"])]
        {
            let row = instance(text, in_wan).unwrap();
            let node = &row.node.tagged_addresses;
            let service = &row.service.tagged_addresses["lan_ipv6"].address;
            assert_eq!([&node["lan_ipv4"], &node["lan_ipv6"], service], expected);
        }
    }
}
