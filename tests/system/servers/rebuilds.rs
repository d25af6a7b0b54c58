//! Restores in a cluster of `lictor init`, also after its servers were started again without their data.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    binary,
    cluster::Cluster,
    command::succeeded,
    doctor,
    http::Client,
    wait,
};
use serde_json::{Value, json};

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

fn server_with_further_files() -> Cluster {
    Cluster::init_with(&binary::path("lictor"), 1, 0, Agent::with_config_directory)
}

fn start_without_data(cluster: &mut Cluster) {
    cluster.kill_servers();
    fs::remove_dir_all(cluster.servers[0].data_directory()).unwrap();
    cluster.servers[0].start();
}

fn rebuild(cluster: &mut Cluster) {
    start_without_data(cluster);
    cluster.settle();
}

fn restore(client: Client, snapshot: &[u8]) -> Vec<String> {
    restore_at("/v1/snapshot", client, snapshot)
}

/// Restores a snapshot, and returns the descriptions of the tokens after the leader has completed the registry.
fn restore_at(path: &str, client: Client, snapshot: &[u8]) -> Vec<String> {
    client.require("PUT", path, snapshot).unwrap();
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

#[test]
fn a_cluster_in_place_of_the_expected_one_answers_lookups_only_after_a_restore() {
    let mut cluster = server_with_further_files();
    let id = succeeded(&mut cluster.files().admin(&["operator", "cluster-id"]));
    let db = json!({"Node": "vm", "Address": "10.8.0.1", "Service": {"Service": "db"}});
    cluster.servers[0].http().put("/v1/catalog/register", &db).unwrap();
    let snapshot = save(&second_admin(&cluster.servers[0]));

    let ready = |server: &Agent| server.http().send("GET", "/v1/lictor/ready", &[], b"").map(|found| found.text());
    let wait_for_db = |server: &Agent| {
        wait::until("the server is ready and finds db", LIMIT, || {
            let found = (ready(server)?, server.dns().addresses("db.service.consul")?);
            wait::ensure(found.0 == "ready" && found.1.len() == 1, || format!("{found:?}"))
        });
    };
    cluster.servers[0].write_file("expected.hcl", &format!("expected_cluster_id = \"{id}\""));
    cluster.kill_servers();
    cluster.servers[0].start();
    wait_for_db(&cluster.servers[0]);

    start_without_data(&mut cluster);
    let server = &cluster.servers[0];
    wait::until("the new cluster takes a write, and asks for a restore", LIMIT, || {
        server.http().put("/v1/kv/written", &json!(1))?;
        let reason = ready(server)?;
        wait::ensure(reason.contains("restore a snapshot"), || reason.clone())
    });
    assert!(server.dns().addresses("db.service.consul").is_err());
    assert!(server.http().json("/v1/health/service/db").unwrap_err().contains("restore a snapshot"));
    assert!(server.http().get("/v1/snapshot").unwrap().text().contains("restore a snapshot"));

    let other = Cluster::start(1, 0);
    wait::until("the other cluster has an ID", LIMIT, || {
        let lineage = other.servers[0].http().json("/v1/status/cluster")?;
        wait::ensure(lineage["ClusterID"].is_string(), || lineage.to_string())
    });
    let wrong = save(&other.servers[0].http());
    let refusal = server.http().send("PUT", "/v1/snapshot", &[], &wrong).unwrap();
    assert!(refusal.status == 409 && refusal.text().contains("but expected_cluster_id is"), "{}", refusal.text());
    assert!(ready(server).unwrap().contains("restore a snapshot"));

    // The second time stands for another backup of the lost cluster.
    for _ in 0..2 {
        restore(server.http(), &snapshot);
        wait_for_db(server);
    }

    // The setting still names the first cluster when its successor is lost.
    let snapshot = save(&server.http());
    start_without_data(&mut cluster);
    let server = &cluster.servers[0];
    wait::until("the new cluster takes a write", LIMIT, || server.http().put("/v1/kv/written", &json!(1)));
    restore(server.http(), &snapshot);
    wait_for_db(server);
}

#[test]
fn a_restore_leaves_a_kept_policy_and_its_tokens_as_they_are() {
    let mut cluster = server_with_further_files();
    let create_policy = |server: &Agent, prefix: &str| {
        let rules = format!("key_prefix \"{prefix}\" {{ policy = \"write\" }}");
        server.http().put("/v1/acl/policy", &json!({"Name": "sync", "Rules": rules})).unwrap();
    };
    let create_token = |server: &Agent, description: &str| {
        let token = json!({"Description": description, "Policies": [{"Name": "sync"}]});
        let created = server.http().put("/v1/acl/token", &token).unwrap();
        serde_json::from_slice::<Value>(&created.body).unwrap()["SecretID"].as_str().unwrap().to_owned()
    };
    let added = |tokens: Vec<String>| tokens.into_iter().filter(|text| text.starts_with("Sync")).collect::<Vec<_>>();
    let writes = |server: &Agent, secret: &str| {
        ["new", "old"].map(|folder| {
            let path = format!("/v1/kv/{folder}/a");
            server.http().showing(None).send("PUT", &path, &[("X-Consul-Token", secret)], b"").unwrap().status
        })
    };

    let server = &cluster.servers[0];
    server.write_file("kept.hcl", r#"acl { keep_on_restore = ["sync"] }"#);
    create_policy(server, "old/");
    let archived = create_token(server, "Sync, old");
    let snapshot = save(&second_admin(server));

    // In a new installation, the archive's tokens get the present policy.
    rebuild(&mut cluster);
    let server = &cluster.servers[0];
    create_policy(server, "new/");
    let present = create_token(server, "Sync, new");
    assert_eq!(added(restore(server.http(), &snapshot)), ["Sync, new", "Sync, old"]);
    assert_eq!([writes(server, &present), writes(server, &archived)], [[200, 403]; 2]);

    // From then on it is the same policy, and a deleted token does not return.
    let own = server.http().showing(None).send("GET", "/v1/acl/token/self", &[("X-Consul-Token", &archived)], b"");
    let own: Value = serde_json::from_slice(&own.unwrap().body).unwrap();
    server.http().require("DELETE", &format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap()), &[]).unwrap();
    let refusal = server.http().require("PUT", "/v1/snapshot", &snapshot).err().unwrap();
    assert!(refusal.contains("409 the snapshot is of the cluster"), "{refusal}");
    assert_eq!(added(restore_at("/v1/snapshot?force", server.http(), &snapshot)), ["Sync, new"]);

    // Without a present policy, there is nothing to keep.
    rebuild(&mut cluster);
    assert_eq!(added(restore(cluster.servers[0].http(), &snapshot)), ["Sync, old"]);
    assert_eq!(writes(&cluster.servers[0], &archived), [403, 200]);
}
