//! A sidecar returns the memory of a copy that it has dropped.

use std::{ops::Range, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(30);
/// Without a purge, jemalloc takes longer than this to return most of the memory.
const RETURN_LIMIT: Duration = Duration::from_secs(6);

/// Registers 100 instances of more than a KiB on each node.
fn register(server: &Agent, nodes: Range<usize>) {
    for node in nodes.map(|number| format!("node-{number}")) {
        let mut operations = vec![json!({"Node": {"Verb": "set", "Node": {"Node": node, "Address": "10.0.0.1"}}})];
        operations.extend((0..100).map(|id| {
            let service = json!({"ID": format!("{id}"), "Service": node, "Tags": [format!("{node}-{id:01000}")]});
            json!({"Service": {"Verb": "set", "Node": node, "Service": service}})
        }));
        server.http().put("/v1/txn", &json!(operations)).unwrap();
    }
}

#[test]
fn a_sidecar_shrinks_when_it_stops_copying_everything() {
    let cluster = Cluster::init(1, 1);
    let sidecar = &cluster.sidecars[0];
    let empty = sidecar.memory().resident;

    register(&cluster.servers[0], 0..190);
    wait::until("the sidecar has the last service", LIMIT, || {
        let ports = sidecar.dns().over_tcp().ports("node-189.service.consul")?;
        wait::ensure(!ports.is_empty(), || "it has no instance".to_owned())
    });
    let growth = sidecar.memory().resident - empty;
    assert!(growth > 20 << 20, "{growth}");

    register(&cluster.servers[0], 190..201);
    sidecar.wait_for_log("with copies of used services only", LIMIT);
    wait::until("two thirds of the memory are returned", RETURN_LIMIT, || {
        let kept = sidecar.memory().resident.saturating_sub(empty);
        wait::ensure(kept < growth / 3, || format!("{kept} of {growth} bytes are kept"))
    });
}
