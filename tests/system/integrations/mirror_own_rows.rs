//! The rows that only Lictor has, in a migration: issued tokens, agentless registrations and drains.

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    command::succeeded,
    mirror::Mirrored,
    wait,
};
use serde_json::{Value, json};

use super::{
    mirror::{LIMIT, put, register},
    mirror_restore::{TOKEN, guarded, restore, save},
};

fn agentless(server: Agent) -> Agent {
    server.argument("-hcl=agentless { registrations = true }")
}

fn register_agentless(server: &Agent, id: &str) {
    let service = json!({"Name": "web", "ID": id, "Address": "127.0.9.9", "Check": {"TTL": "1h", "Status": "passing"}});
    wait::until(id, LIMIT, || server.http().put("/v1/agent/service/register", &service));
}

fn wait_for_passing(server: &Agent, service: &str, expected: &[&str]) {
    wait::until(&format!("{expected:?} pass in {}", server.name), LIMIT, || {
        let found = server.passing(service)?;
        wait::ensure(found == expected, || format!("{found:?}"))
    });
}

#[test]
fn issued_tokens_stay_in_lictor() {
    let mut cluster = Cluster::init(1, 1);
    succeeded(&mut cluster.files().admin(&["invite", "-description=template"]));
    let mut mirrored = Mirrored::between(guarded(Agent::server("consul-1", 1)).started(), cluster.servers.remove(0));
    let [consul, lictor] = mirrored.clients();
    put(&lictor, "/v1/acl/token", &json!({"Description": "program"}));

    let admin = lictor.json("/v1/acl/token/self").unwrap();
    let token = format!("-token={}", admin["SecretID"].as_str().unwrap());
    let from_token = format!("-from-token={TOKEN}");
    mirrored.mirror(&["-both", &token, &from_token]);
    wait::until("no differences", LIMIT, || {
        let output = mirrored.command(&["diff", &token, &from_token]);
        wait::ensure(output.status.success(), || format!("{output:?}"))
    });

    let mut copied = texts(&consul.json("/v1/acl/tokens").unwrap(), "/Description");
    copied.retain(|text| admin["Description"] != *text && text != "Anonymous Token");
    assert_eq!(copied, ["program"]);
}

#[test]
fn after_a_restore_no_agentless_check_comes_back_without_its_definition() {
    let mut mirrored = Mirrored::start_with(agentless);
    let [consul, lictor] = mirrored.clients();
    mirrored.mirror(&["-both"]);
    register_agentless(&mirrored.lictor, "old");
    wait_for_passing(&mirrored.consul, "web", &["old"]);
    let snapshot = save(&mirrored.lictor, "lictor");
    register_agentless(&mirrored.lictor, "new");
    put(&lictor, "/v1/agent/check/fail/service:old", &Value::Null);
    wait_for_passing(&mirrored.consul, "web", &["new"]);

    mirrored.kill_mirror();
    restore(&mirrored.lictor, &snapshot);
    register(&consul, "later", 80);
    mirrored.mirror(&["-both"]);
    wait_for_passing(&mirrored.lictor, "app", &["app"]);
    wait_for_passing(&mirrored.consul, "web", &["new", "old"]);
    wait_for_passing(&mirrored.lictor, "web", &["old"]);
    put(&lictor, "/v1/agent/check/pass/service:old", &Value::Null);
}

#[test]
fn a_restore_names_removed_drains_and_agentless_instances_and_keeps_definitions() {
    let server = agentless(Agent::server("server", 1)).started();
    let client = server.http();
    register_agentless(&server, "old");
    for format in ["lictor", "consul"] {
        let snapshot = save(&server, format);
        register_agentless(&server, "new");
        let external = json!({
            "Node": "hosted", "Address": "127.0.9.8", "NodeMeta": {"external-node": "true"}, "Service": {"Service": "db"},
        });
        put(&client, "/v1/catalog/register", &external);
        put(&client, "/v1/lictor/drains/web?reason=broken&force", &Value::Null);

        let headers = client.require("PUT", "/v1/snapshot", &snapshot).unwrap().headers;
        for expected in [r#"drains: service "web". "#, "instances: web (_agentless/new), db (hosted/db). "] {
            assert!(headers.iter().any(|(_, text)| text.contains(expected)), "{headers:?}");
        }
        // A check without its definition refuses heartbeats.
        put(&client, "/v1/agent/check/pass/service:old", &Value::Null);
    }
}
