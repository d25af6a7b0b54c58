//! Restores in a cluster of `lictor init`, also after its servers were started again without their data.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    doctor,
    http::Client,
    wait,
};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(60);
const SECRET: &str = "5ca1ab1e-0000-4000-8000-000000000002";

/// Creates a management token with [`SECRET`], and returns a client that uses it.
fn second_admin(server: &Agent) -> Client {
    let token = json!({"SecretID": SECRET, "Description": "Second", "Policies": [{"Name": "global-management"}]});
    server.http().put("/v1/acl/token", &token).unwrap();
    server.http().showing(Some(SECRET))
}

fn save(client: &Client) -> Vec<u8> {
    client.require("GET", "/v1/snapshot", &[]).unwrap().body
}

fn rebuild(cluster: &mut Cluster) {
    cluster.kill_servers();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    cluster.settle();
}

/// Restores a snapshot, and returns the descriptions of the tokens after the leader has completed the registry.
fn restore(client: Client, snapshot: &[u8]) -> Vec<String> {
    client.require("PUT", "/v1/snapshot", snapshot).unwrap();
    let client = client.showing(Some(SECRET));
    wait::until("the servers have a secret again", LIMIT, || client.require("POST", "/v1/operator/rotate-secret", &[]));
    texts(&client.json("/v1/acl/tokens").unwrap(), "/Description")
}

#[test]
fn deleted_initial_tokens_stay_deleted_and_those_of_other_files_stay_valid() {
    let mut cluster = Cluster::init(1, 0);
    let admin = second_admin(&cluster.servers[0]);
    for token in admin.json("/v1/acl/tokens").unwrap().as_array().unwrap() {
        if token["Description"].as_str().unwrap().starts_with("Initial") {
            admin.require("DELETE", &format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap()), &[]).unwrap();
        }
    }
    let snapshot = save(&admin);
    assert_eq!(restore(admin, &snapshot), ["Anonymous Token", "Second"]);

    rebuild(&mut cluster);
    assert_eq!(restore(cluster.servers[0].http(), &snapshot), ["Anonymous Token", "Second"]);

    let other = Cluster::init(1, 0);
    let tokens = restore(other.servers[0].http(), &snapshot);
    assert_eq!(tokens, ["Anonymous Token", "Initial DNS Token", "Initial Management Token", "Second"]);
    other.servers[0].http().put("/v1/kv/written", &json!(1)).unwrap();
}

#[test]
fn a_second_datacenter_keeps_its_tokens_until_the_rebuilt_primary_is_restored() {
    let mut first = Cluster::init(1, 0);
    let snapshot = save(&second_admin(&first.servers[0]));
    let mut second = first.add_datacenter("dc2", 1, 0);
    let remote = second.servers[0].http().showing(Some(SECRET));
    let wait_for_replication = |is_paused: bool| {
        wait::until(&format!("replication is paused: {is_paused}"), LIMIT, || {
            let report = remote.json("/v1/acl/replication")?;
            let error = report["LastErrorMessage"].as_str().unwrap_or_default();
            let works = error.is_empty() && report["ReplicatedTokenIndex"].as_u64() > Some(0);
            wait::ensure(if is_paused { error.contains("is a new cluster") } else { works }, || report.to_string())
        });
        remote.put("/v1/kv/written", &json!(1)).unwrap();
    };
    wait_for_replication(false);

    rebuild(&mut first);
    wait_for_replication(true);
    second.kill_servers();
    second.servers[0].start();
    wait_for_replication(true);
    doctor::wait_for(&second.servers[0], &[("warning replication", "is a new cluster")]);

    restore(first.servers[0].http(), &snapshot);
    wait_for_replication(false);
}
