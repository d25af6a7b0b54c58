//! An agent that has only the gossip key claims to be an existing server.

use std::{fs, thread};

use lictor_tests::{agent::texts, wait};
use serde_json::{Value, json};

use super::{Outcome, Performed, gather, one_server};
use crate::{
    installation::{Installation, Node, datacenter_name, node},
    oracles::Violation,
    schedule::Step,
    timeline::now,
};

pub fn run(installation: &mut Installation, step: Step) -> Performed {
    // Every agent must learn that the impostor is gone, or a later rotation of the key would wait for it.
    gather(installation)?;
    let impostor = start(installation, step)?;
    let name = impostor.name.clone();
    let operator = installation.operator(step.datacenter);
    let lists = |path: &str| Ok::<_, String>(operator.json(path)?.to_string().contains(&name));
    installation.retry(|_| Ok(wait::ensure(lists("/v1/catalog/nodes")?, || format!("{name} has not joined"))?))?;

    thread::sleep(step.pause);
    for path in ["/v1/operator/raft/configuration", "/v1/catalog/service/consul"] {
        let is_listed = installation.retry(|_| Ok(lists(path)?))?;
        wait::ensure(!is_listed, || format!("{path} has {name}, which has no certificate"))?;
    }

    drop(impostor);
    gather(installation)?;
    installation.retry(|_| {
        operator.send("PUT", &format!("/v1/agent/force-leave/{name}?prune"), &[], b"")?;
        let nodes = texts(&operator.json("/v1/catalog/nodes")?, "/Node");
        Ok(wait::ensure(!nodes.contains(&name), || format!("{name} stays in the catalog"))?)
    })?;
    Ok(Outcome::Done)
}

fn start(installation: &Installation, step: Step) -> Result<Node, Violation> {
    let voter = &installation.nodes[one_server(installation, step)];
    let number = now().as_millis();
    let mut impostor = installation.new_node(format!("impostor-{number}"), step.datacenter, 0, true)?;

    let identity = fs::read(voter.data_directory().join("server.json")).map_err(|error| error.to_string())?;
    let mut identity: Value = serde_json::from_slice(&identity).map_err(|error| error.to_string())?;
    identity["name"] = impostor.name.clone().into();
    identity["node_id"] = format!("00000000-0000-4000-8000-{number:012x}").into();
    node::write(&impostor.data_directory().join("server.json"), identity.to_string())?;

    impostor.write_settings(&json!({
        "server": true, "node_name": impostor.name, "datacenter": datacenter_name(step.datacenter),
        "data_dir": impostor.data_directory(), "bind_addr": impostor.address(), "ports": {"serf_wan": -1},
        "encrypt": installation.gossip_key, "retry_join": [voter.address()], "retry_interval": "1s",
    }))?;
    impostor.start(&installation.programs.agent(&impostor)?, &installation.clock_of(&impostor)?);
    Ok(impostor)
}
