//! A cluster of `lictor init` gets further servers and datacenters, and remains one registry.

use std::{fs, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, doctor, former, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(40);

fn wait_for_key(agent: &Agent) {
    wait::until(&format!("{} has the key", agent.name), LIMIT, || agent.http().json("/v1/kv/kept?raw&dc=dc1"));
}

#[test]
fn the_first_server_of_a_grown_cluster_returns_with_a_new_disk() {
    let mut cluster = Cluster::init(1, 0);
    cluster.servers[0].http().put("/v1/kv/kept", &json!(1)).unwrap();
    cluster.add_server();
    cluster.add_server();

    let first = &mut cluster.servers[0];
    assert!(first.terminate().success());
    fs::remove_dir_all(first.data_directory()).unwrap();
    first.start();
    cluster.servers.iter().for_each(wait_for_key);
    cluster.settle();
}

#[test]
fn the_first_servers_join_an_added_one_that_was_recovered() {
    let mut cluster = Cluster::init(3, 0);
    cluster.servers[0].http().put("/v1/kv/kept", &json!(1)).unwrap();
    cluster.add_server();
    cluster.kill_servers();

    let (survivor, lost) = cluster.servers.split_last_mut().unwrap();
    let id = fs::read_to_string(survivor.data_directory().join("node-id")).unwrap();
    let peers = json!([{"id": id.trim(), "address": survivor.address(survivor.ports.server)}]);
    fs::write(survivor.data_directory().join("raft/peers.json"), peers.to_string()).unwrap();
    survivor.start();
    wait_for_key(survivor);

    for server in lost {
        fs::remove_dir_all(server.data_directory()).unwrap();
        server.start();
    }
    cluster.servers.iter().for_each(wait_for_key);
    cluster.settle();
}

#[test]
fn the_files_of_the_previous_release_get_a_server_and_a_datacenter() {
    let Some(former) = former::find() else { return };
    let mut first = Cluster::init_with(&former, 1, 0, |agent| agent);
    first.servers[0].http().put("/v1/kv/kept", &json!(1)).unwrap();
    first.add_server();

    let mut second = first.add_datacenter("dc2", 1, 1);
    second.add_server();
    second.agents().for_each(wait_for_key);
}

#[test]
fn the_doctor_misses_the_address_of_an_added_server_until_its_file_is_copied() {
    let mut cluster = Cluster::init(1, 0);
    cluster.add_server();
    let [first, added] = [0, 1].map(|number| cluster.servers[number].address(0).ip().to_string());
    let file = cluster.files().directory().join(format!("{first}/join-{added}.hcl"));
    let aside = file.with_extension("aside");

    cluster.servers[0].kill();
    fs::rename(&file, &aside).unwrap();
    cluster.servers[0].start();
    doctor::wait_for(&cluster.servers[0], &[("warning join server-1", &added)]);

    fs::rename(&aside, &file).unwrap();
    doctor::wait_for_none(&cluster.servers[0], "warning join");
}
