//! A restore changes the data, but not which hosts belong to the cluster.

use std::{fs, time::Duration};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use serde_json::{Value, json};

use super::{LIMIT, admin, delete_tokens, finds, restore, save, secrets, valid, wait_until_working};

fn keep_answering(hosts: &[&Agent]) {
    wait::hold("lookups", Duration::from_secs(3), || {
        hosts.iter().try_for_each(|host| finds(host, "server-1.node.consul"))
    });
}

#[test]
fn newer_hosts_and_invitations_stay_and_excluded_hosts_stay_away() {
    let mut cluster = Cluster::init(1, 1);
    let snapshot = save(&cluster);
    cluster.sidecars[0].terminate();
    delete_tokens(&cluster, &cluster.sidecars[0]);
    let newer = cluster.files().invite("newer").started();
    let issued = secrets(&newer);
    let mut invited = cluster.files().invite("invited");

    let warnings = restore(&cluster, &snapshot);
    assert!(warnings.starts_with("these tokens stay deleted") && warnings.contains("sidecar-1"), "{warnings}");
    keep_answering(&[&newer]);
    wait_until_working(&newer);
    assert_eq!(valid(&cluster, &issued).len(), 2);
    assert_eq!(valid(&cluster, &secrets(&cluster.sidecars[0])).len(), 0);
    invited.start();
    wait_until_working(&invited);
}

#[test]
fn hosts_that_lose_a_token_of_their_own_are_named_and_keep_answering() {
    let cluster = Cluster::init(1, 0);
    let snapshot = save(&cluster);
    let hosts = ["all", "used"].map(|mode| {
        let grants = json!({
            "NodeIdentities": [{"NodeName": mode, "Datacenter": "dc1"}],
            "ServiceIdentities": [{"ServiceName": "api"}, {"ServiceName": "unused"}],
            "TemplatedPolicies": [{"TemplateName": "builtin/dns"}],
        });
        let token: Value =
            serde_json::from_slice(&cluster.servers[0].http().put("/v1/acl/token", &grants).unwrap().body).unwrap();
        let tokens = json!({"agent": token["SecretID"], "dns": token["SecretID"]});
        let host = cluster.files().invite(mode).with_config_directory();
        host.write_file("own.json", &json!({"acl": {"tokens": tokens}, "catalog_copy": {"mode": mode}}).to_string());
        host.started()
    });
    keep_answering(&hosts.each_ref());
    hosts[0].http().put("/v1/agent/service/register", &json!({"Name": "api"})).unwrap();
    wait::until("the service", LIMIT, || finds(&cluster.servers[0], "api.service.consul"));

    let warnings = restore(&cluster, &snapshot);
    assert!(warnings.contains("lacks a token of these services: api."), "{warnings}");
    assert!(warnings.contains("lacks a token of these nodes: all, used."), "{warnings}");
    hosts.iter().for_each(|host| host.wait_for_log("server rejects this node", LIMIT));
    keep_answering(&hosts.each_ref());
}

#[test]
fn after_a_rebuild_a_newer_host_returns_with_an_invitation_of_the_snapshot() {
    let mut cluster = Cluster::init(1, 1);
    let newer = cluster.files().invite("newer");
    let snapshot = save(&cluster);
    let newer = newer.started();

    cluster.kill_servers();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
    wait::until("both hosts gossip with the new cluster", LIMIT, || {
        ["newer.node.consul", "sidecar-1.node.consul"].iter().try_for_each(|name| finds(&cluster.servers[0], name))
    });
    keep_answering(&[&newer, &cluster.sidecars[0]]);

    let warnings = restore(&cluster, &snapshot);
    assert!(warnings.contains("the snapshot lacks them: newer."), "{warnings}");
    assert!(warnings.contains("admits these hosts again: (open invitations), sidecar-1."), "{warnings}");
    wait_until_working(&cluster.sidecars[0]);
    wait_until_working(&newer);

    // A reload reads the settings of the start again, which have the former tokens.
    admin(&cluster, &["reload", &format!("-http-addr=http://{}", newer.address(newer.ports.http))]);
    keep_answering(&[&newer]);
}
