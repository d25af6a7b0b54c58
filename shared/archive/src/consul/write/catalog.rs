//! Nodes, services and checks. Each has a record, and every record repeats the node.
//!
//! Nodes with an agent are written without their IDs. A host's Consul agent has another ID than its sidecar, and Consul
//! reserves the name of a node with a passing `serfHealth` for that node's ID. It gives a node without an ID to the
//! first agent with its name, and the node stays healthy in the meantime.

use std::io::{self, Write};

use lictor_registry::{
    fields::mesh,
    model::{AGENTLESS_NODE, Check, CheckDefinition, NamedPort, Node, SERF_HEALTH, SentEmpty, Service},
    state::State,
};

use super::{
    super::{
        fields::{Text, list, map},
        kinds,
        rows::catalog::{
            AddressRow, CheckRow, ConnectRow, PortRow, PrivateDefinition, ProxyRow, RegisterRow, ServiceRow, WeightsRow,
        },
    },
    ConsulRecords, Output,
};

pub fn write(
    output: &mut Output<impl Write>,
    state: &State,
    datacenter: &str,
    originals: &ConsulRecords<'_>,
) -> io::Result<()> {
    for node in state.nodes() {
        let mut row = RegisterRow { datacenter: datacenter.into(), ..node_row(node) };
        if state.node_check(&node.name, SERF_HEALTH).is_some() {
            row.id = Text::default();
        }
        output.record(kinds::REGISTER, &row)?;

        for service in state.node_services(&node.name) {
            if let Some(original) = originals.service(&node.name.key(), &service.id.key(), service.modify_index) {
                output.raw(original)?;
                // The original repeats the node as it was then, so the current node must follow.
                row.service = None;
            } else {
                row.service = Some(service_row(service));
            }
            output.record(kinds::REGISTER, &row)?;
        }

        row.service = None;
        for check in state.node_checks(&node.name).filter(|check| !check.is_drain()) {
            row.check = Some(check_row(check));
            output.record(kinds::REGISTER, &row)?;
        }
    }
    Ok(())
}

fn node_row(node: &Node) -> RegisterRow {
    RegisterRow {
        id: node.id.map_or_default(Text::from),
        node: Text(node.name.0.clone()),
        address: Text(node.address.clone()),
        tagged_addresses: map(&node.tagged_addresses, node.sent_empty.has(SentEmpty::TAGGED_ADDRESSES)),
        node_meta: map(&node.meta, node.sent_empty.has(SentEmpty::META)),
        locality: node.locality.as_deref().map(Into::into),
        create_index: node.create_index.0,
        modify_index: node.modify_index.0,
        ..RegisterRow::default()
    }
}

fn service_row(service: &Service) -> ServiceRow {
    let addresses = service.tagged_addresses.iter().map(|(network, tagged)| {
        let address = AddressRow { address: Text(tagged.address.clone()), port: tagged.port.into() };
        (Text(network.clone()), address)
    });
    let port =
        |port: &NamedPort| PortRow { name: Text(port.name.clone()), port: port.port.into(), default: port.is_default };
    ServiceRow {
        id: Text(service.id.0.clone()),
        service: Text(service.name.0.clone()),
        tags: list(&service.tags, true),
        address: Text(service.address.clone()),
        port: service.port.into(),
        ports: (!service.ports.is_empty()).then(|| service.ports.iter().map(port).collect()),
        locality: service.locality.as_deref().map(Into::into),
        meta: map(&service.meta, service.sent_empty.has(SentEmpty::META)),
        tagged_addresses: (!service.tagged_addresses.is_empty()).then(|| addresses.collect()),
        weights: Some(WeightsRow { passing: service.weights.passing.into(), warning: service.weights.warning.into() }),
        enable_tag_override: service.enable_tag_override,
        kind: Text(service.mesh.kind.clone()),
        connect: ConnectRow { native: service.mesh.is_native },
        proxy: ProxyRow {
            destination_service_name: Text(service.mesh.destination.0.clone()),
            settings: mesh::settings(&service.mesh),
        },
        socket_path: Text(service.mesh.socket_path.clone()),
        create_index: service.create_index.0,
        modify_index: service.modify_index.0,
        ..ServiceRow::default()
    }
}

fn check_row(check: &Check) -> CheckRow {
    // Agents have the definitions of their own checks.
    let runs = check.runs.as_deref().filter(|_| check.node.as_str() == AGENTLESS_NODE);
    CheckRow {
        node: Text(check.node.0.clone()),
        id: Text(check.id.0.clone()),
        name: Text(check.name.clone()),
        status: check.status.as_str().into(),
        notes: Text(check.notes.clone()),
        output: Text(check.output.clone()),
        service_id: Text(check.service_id.0.clone()),
        service_name: Text(check.service_name.0.clone()),
        kind: Text(check.kind.clone()),
        interval: Text(check.interval.clone()),
        timeout: Text(check.timeout.clone()),
        definition: CheckDefinition::clone(&check.definition),
        lictor_definition: runs.cloned().map(PrivateDefinition),
        create_index: check.create_index.0,
        modify_index: check.modify_index.0,
        ..CheckRow::default()
    }
}
