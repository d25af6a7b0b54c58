//! Decodes the responses of other nodes into instances, or into a small state from which a question is then answered.
//!
//! Only the fields that lookups need are decoded. Missing fields count as empty, whatever version sent the response.

use std::{collections::BTreeMap, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, QueryCommand, Registration},
    model::{
        Check, Index, Locality, MeshFields, Meta, NamedPort, Node, PreparedQuery, Service, ServiceAddress,
        ServiceQuery, Status, Weights,
    },
    state::{Instance, State, StateWithKeys},
};
use serde::Deserialize;
use smol_str::SmolStr;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RemoteNode {
    node: SmolStr,
    address: SmolStr,
    datacenter: SmolStr,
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
    #[serde(skip)]
    is_native: bool,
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
}

/// The catalog state with the rows of a response.
pub struct RemoteRows {
    pub state: State,
    /// The datacenter of the rows; empty if there are no rows.
    pub datacenter: SmolStr,
}

impl RemoteRows {
    /// A state without rows, which differs from an unloaded state.
    pub fn empty() -> Self {
        remote_rows(Vec::new(), false)
    }

    /// A state with a query that has this name and returns these instances. They are created in this order.
    pub fn of_query(
        name: &str,
        service: &SmolStr,
        dns_ttl: SmolStr,
        datacenter: SmolStr,
        instances: impl Iterator<Item = Registration>,
    ) -> Self {
        let mut state = state_of(instances.map(|mut instance| {
            // The instances are selected already, and the query may have ignored some checks.
            instance.checks.clear();
            // Mesh proxies have another name than their service.
            instance.service.iter_mut().for_each(|own| own.name = service.clone().into());
            instance
        }));

        let service = ServiceQuery { service: service.clone(), ..ServiceQuery::default() };
        let query = PreparedQuery { name: name.into(), service, dns_ttl, ..PreparedQuery::default() };
        apply(&mut state, &Command::Query(QueryCommand::Create(Box::new(query))));
        Self { state: state.without_keys(), datacenter }
    }

    /// Whether the state has no node.
    pub fn is_empty(&self) -> bool {
        self.state.nodes().next().is_none()
    }
}

/// Decodes one row of `/v1/health/service/:name`.
pub fn instance(row: &str) -> serde_json::Result<Instance> {
    let Registration { node, service, checks, .. } = serde_json::from_str::<RemoteInstance>(row)?.into();
    let service = Service { node: node.name.clone(), ..service.unwrap_or_default() };
    Ok(Instance {
        node: Arc::new(node),
        service: Arc::new(service),
        checks: checks.into_iter().map(Arc::new).collect(),
        hint: None,
    })
}

/// Decodes a response of `/v1/health/service/:name`. If `in_wan`, WAN addresses are used where they exist.
pub fn instances(body: &[u8], in_wan: bool) -> serde_json::Result<RemoteRows> {
    let mut rows: Vec<RemoteInstance> = serde_json::from_slice::<Option<_>>(body)?.unwrap_or_default();
    // The rows get new indexes. The last registration must remain the last, because it decides the lookup policies.
    rows.sort_by_key(|row| row.service.as_ref().map(|service| service.modify_index));
    Ok(remote_rows(rows, in_wan))
}

/// Decodes a response of `/v1/catalog/node/:name`, which is null if the node does not exist.
pub fn node(body: &[u8], in_wan: bool) -> serde_json::Result<RemoteRows> {
    let row: Option<RemoteInstance> = serde_json::from_slice(body)?;
    Ok(remote_rows(row.into_iter().collect(), in_wan))
}

/// Decodes a response of `/v1/catalog/nodes`.
pub fn nodes(body: &[u8]) -> serde_json::Result<RemoteRows> {
    let rows: Option<Vec<RemoteNode>> = serde_json::from_slice(body)?;
    let row = |node| RemoteInstance { node, ..RemoteInstance::default() };
    Ok(remote_rows(rows.unwrap_or_default().into_iter().map(row).collect(), false))
}

/// Decodes a response of `/v1/health/connect/:name`. The state has these instances as those of the service itself,
/// which need no proxy.
pub fn connect(body: &[u8], name: &str, in_wan: bool) -> serde_json::Result<RemoteRows> {
    let mut rows: Vec<RemoteInstance> = serde_json::from_slice::<Option<_>>(body)?.unwrap_or_default();
    for service in rows.iter_mut().filter_map(|row| row.service.as_mut()) {
        service.service = name.into();
        service.is_native = true;
    }
    Ok(remote_rows(rows, in_wan))
}

/// Decodes a response of `/v1/catalog/services`. The state has one
/// instance of each service, with all its tags and this address.
pub fn services(body: &[u8], address: &str) -> serde_json::Result<RemoteRows> {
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
    Ok(remote_rows(rows.into_iter().map(row).collect(), false))
}

/// Decodes a response of `/v1/query/:name/execute`, as [`RemoteRows::of_query`].
/// `uses_wan` selects the datacenters whose WAN addresses are used.
pub fn execution(body: &[u8], name: &str, uses_wan: impl Fn(&str) -> bool) -> serde_json::Result<RemoteRows> {
    let remote: RemoteExecution = serde_json::from_slice(body)?;
    let mut rows = remote.nodes.unwrap_or_default();
    if uses_wan(&remote.datacenter) {
        rows.iter_mut().for_each(RemoteInstance::use_wan_addresses);
    }
    Ok(RemoteRows::of_query(name, &remote.service, remote.dns.ttl, remote.datacenter, rows.into_iter().map(Into::into)))
}

fn remote_rows(mut rows: Vec<RemoteInstance>, in_wan: bool) -> RemoteRows {
    if in_wan {
        rows.iter_mut().for_each(RemoteInstance::use_wan_addresses);
    }
    let datacenter = rows.first().map(|row| row.node.datacenter.clone()).unwrap_or_default();
    RemoteRows { state: state_of(rows.into_iter().map(Into::into)).without_keys(), datacenter }
}

fn state_of(rows: impl Iterator<Item = Registration>) -> StateWithKeys {
    let mut state = StateWithKeys::default();
    // Raises the index, so that an empty response differs from a state without any response.
    apply(&mut state, &Command::UpdateCoordinates(Vec::new()));
    for row in rows {
        apply(&mut state, &Command::Register(Box::new(row)));
    }
    state
}

fn apply(state: &mut StateWithKeys, command: &Command) {
    let index = Index(state.index().0 + 1);
    state.apply(index, Time(0), command);
}

impl RemoteInstance {
    /// Replaces tagged LAN addresses by the WAN ones. `Address` and `Port` are the WAN ones already.
    fn use_wan_addresses(&mut self) {
        self.node.tagged_addresses.as_mut().map(use_wan_addresses);
        self.service.as_mut().and_then(|service| service.tagged_addresses.as_mut()).map(use_wan_addresses);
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
        let mesh = MeshFields { is_native: remote.is_native, ..MeshFields::default() };
        Self {
            mesh: mesh.into(),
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
        let rows: Vec<InstanceRow<'_>> = state.instances("web").map(|row| InstanceRow::new(row, "dc2")).collect();
        let remote_rows = instances(&serde_json::to_vec(&rows).unwrap(), false).unwrap();
        let shown = |state: &State| {
            let show = |row: &Instance| {
                (row.node.name.clone(), row.node.meta.clone(), row.service.weights, row.checks[0].status)
            };
            state.instances("web").map(|row| show(row)).collect::<Vec<_>>()
        };
        assert_eq!((shown(&remote_rows.state), remote_rows.datacenter.as_str()), (shown(&state), "dc2"));
    }

    #[test]
    fn sparse_responses_are_valid_and_others_rejected() {
        for body in ["[]", "null"] {
            let remote_rows = instances(body.as_bytes(), false).unwrap();
            assert!(remote_rows.state.index() > Index(0) && remote_rows.state.nodes().next().is_none());
        }
        assert!(node(b"null", false).unwrap().state.nodes().next().is_none());
        let remote_rows =
            execution(br#"{"Service": "web", "Nodes": null, "Datacenter": "dc3"}"#, "q", |_| false).unwrap();
        assert!(remote_rows.state.find_query("q").unwrap().is_some());
        assert_eq!(remote_rows.datacenter, "dc3");
        assert!(instances(b"No path", false).is_err() && node(b"[", false).is_err());
        assert!(execution(b"7", "q", |_| false).is_err() && instance("7").is_err());
    }

    #[test]
    fn lists_are_read() {
        let remote_rows = nodes(br#"[{"Node": "a.b", "Address": "10.0.0.1"}, {"Node": "b"}]"#).unwrap();
        assert_eq!(remote_rows.state.nodes().map(|node| node.name.as_str()).collect::<Vec<_>>(), ["a.b", "b"]);
        let remote_rows = services(br#"{"web": ["v1", "v2"], "db": []}"#, "").unwrap();
        assert!(remote_rows.state.instances("web").next().unwrap().has_tag("v2"));
        assert!(remote_rows.state.instances("db").next().is_some());
    }

    #[test]
    fn addresses_by_family_are_those_of_the_wan() {
        let body = br#"[{
            "Node": {"Node": "n", "Address": "198.51.100.1", "TaggedAddresses": {
                "lan_ipv4": "10.0.0.1", "lan_ipv6": "fd00::1", "wan_ipv4": "198.51.100.1"}},
            "Service": {"Service": "web", "TaggedAddresses": {
                "lan_ipv6": {"Address": "fd00::2"}, "wan_ipv6": {"Address": "2001:db8::2"}}}
        }]"#;
        for (in_wan, expected) in
            [(false, ["10.0.0.1", "fd00::1", "fd00::2"]), (true, ["198.51.100.1", "fd00::1", "2001:db8::2"])]
        {
            let remote_rows = instances(body, in_wan).unwrap();
            let row = remote_rows.state.instances("web").next().unwrap();
            let node = &row.node.tagged_addresses;
            let service = &row.service.tagged_addresses["lan_ipv6"].address;
            assert_eq!([&node["lan_ipv4"], &node["lan_ipv6"], service], expected);
        }
    }
}
