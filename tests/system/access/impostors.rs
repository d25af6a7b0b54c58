//! Agents with the gossip key, but without a certificate and a token, claim the identities of servers.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    wait,
};
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(60);
/// Longer than the pause between two passes of the leader.
const PASS: Duration = Duration::from_secs(6);

/// Gives an agent the gossip key, and the address of the first server.
fn with_key(agent: Agent, cluster: &Cluster) -> Agent {
    let server = &cluster.servers[0];
    let rings = server.http().json("/v1/operator/keyring").unwrap();
    let key = rings[0]["Keys"].as_object().unwrap().keys().next().unwrap();
    agent.argument(format!("-encrypt={key}")).joining_at([server.address(server.ports.serf_lan)])
}

fn identity(server: &Agent) -> Value {
    serde_json::from_slice(&fs::read(server.data_directory().join("server.json")).unwrap()).unwrap()
}

fn raft_addresses(server: &Agent) -> Result<Vec<String>, String> {
    Ok(texts(&server.http().json("/v1/operator/raft/configuration")?["Servers"], "/Address"))
}

fn wait_until_unproven(server: &Agent, name: &str) {
    wait::until("the claim is logged", WITHIN, || {
        let log = server.log();
        wait::ensure(log.lines().any(|line| line.contains("has not proven it") && line.contains(name)), || log.clone())
    });
}

#[test]
fn the_raft_id_of_a_voter_redirects_and_announces_nothing() {
    let cluster = Cluster::init(3, 0);
    let server = &cluster.servers[0];
    let addresses = raft_addresses(server).unwrap();

    let impersonate = |voter: &Agent| {
        let mut impostor = with_key(Agent::server(&format!("twin-of-{}", voter.name), 3), &cluster);
        let claimed = json!({
            "format": 3, "raft_id": identity(voter)["raft_id"], "node_id": uuid::Uuid::new_v4().to_string(),
            "name": impostor.name, "datacenter": "dc1",
        });
        fs::create_dir_all(impostor.data_directory()).unwrap();
        fs::write(impostor.data_directory().join("server.json"), claimed.to_string()).unwrap();
        impostor.start();
        impostor
    };
    let impostors: Vec<Agent> = cluster.servers.iter().map(impersonate).collect();
    impostors.iter().for_each(|impostor| wait_until_unproven(server, &impostor.name));

    wait::hold("writes succeed", PASS, || server.http().require("PUT", "/v1/kv/a", b"1").map(drop));
    assert_eq!(raft_addresses(server).unwrap(), addresses);
    let announced = texts(&server.http().json("/v1/catalog/service/consul").unwrap(), "/Node");
    assert_eq!(announced, ["server-1", "server-2", "server-3"]);
}

#[test]
fn the_name_and_the_id_of_a_stopped_server_replace_and_move_nothing() {
    let mut cluster = Cluster::init(3, 0);
    let node_id = identity(&cluster.servers[2])["node_id"].as_str().unwrap().to_owned();
    let mut with_id = with_key(Agent::sidecar("db-1"), &cluster).argument(format!("-node-id={node_id}"));
    let mut with_name = with_key(Agent::server("server-3", 3), &cluster);
    let addresses = raft_addresses(&cluster.servers[0]).unwrap();
    let external = json!({"Node": "db-1", "Address": "127.0.0.200", "Service": {"Service": "postgres"}});
    cluster.servers[0].http().put("/v1/catalog/register", &external).unwrap();

    cluster.servers[2].kill();
    let server = &cluster.servers[0];
    wait::until("the server has failed", WITHIN, || {
        let status = server.check_status("server-3", "serfHealth")?;
        wait::ensure(status.as_deref() == Some("critical"), || format!("{status:?}"))
    });

    with_id.start();
    wait::until("the member has joined", WITHIN, || {
        let names = texts(&server.http().json("/v1/agent/members")?, "/Name");
        wait::ensure(names.contains(&"db-1".into()), || format!("{names:?}"))
    });
    wait::hold("the node stays", PASS, || {
        let found = texts(&server.http().json("/v1/catalog/service/postgres")?, "/Address");
        wait::ensure(found == ["127.0.0.200"], || format!("{found:?}"))
    });

    with_name.start();
    wait_until_unproven(server, "server-3");
    assert_eq!(raft_addresses(server).unwrap(), addresses);
}
