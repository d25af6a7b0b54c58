//! A role counts like a service: drains protect its last instance, and `status` and `doctor` report a vacant one.

use lictor_tests::cluster::Cluster;

use super::{
    everyday::{admin, expect, new_token},
    *,
};

/// Waits until a command has this exit code and this text.
fn wait_for(cluster: &Cluster, command: &str, code: i32, text: &str) {
    wait::until(&format!("`{command}` prints {text:?}"), LIMIT, || {
        let (found, output) = admin(cluster, command);
        wait::ensure(found == code && output.contains(text), || format!("{found}: {output}"))
    });
}

#[test]
fn the_only_primary_is_drained_only_by_force_and_then_missed() {
    let mut cluster = Cluster::init(1, 2);
    for (host, result) in cluster.sidecars.iter().zip(["pass", "fail"]) {
        let role = json!({"CheckID": "role", "TTL": "1h", "Tag": "primary"});
        put(host, "/v1/agent/service/register", &json!({"Name": "api"}));
        put(host, "/v1/agent/service/register", &json!({"Name": "db", "Check": role}));
        put(host, &format!("/v1/agent/check/{result}/role"), &Value::Null);
    }
    let [primary, replica] = [0, 1].map(|at| cluster.sidecars[at].name.clone());
    wait_for(&cluster, "status", 0, "db passing 2 0 0 0");

    // This token reads only the replica's node, and gets neither a false alarm nor a way around the guard.
    let rules = format!(r#"service_prefix "" {{ policy = "write" }} node "{replica}" {{ policy = "read" }}"#);
    let limited = new_token(&cluster, &rules);
    wait_for(&cluster, &format!("status -token={limited}"), 0, "db passing 1 0 0 0");

    let remedy = r#"in the role "primary": force it if that is intended (-force)"#;
    expect(&cluster, &format!("drain db -node={primary} -reason=disk -token={limited}"), 1, remedy);
    let refused = expect(&cluster, &format!("drain -node={primary} -reason=kernel"), 1, remedy);
    assert!(refused.contains("Nothing was drained"), "{refused}");
    expect(&cluster, "drain -list", 0, "There are no drains");
    let path = format!("/v1/lictor/drains/db?last&node={primary}");
    let server = &cluster.servers[0];
    assert_eq!(server.http().json(&path), Ok(json!({"OfService": false, "OfRoles": ["primary"]})));
    let reader = token(server, "reader", READS_CATALOG);
    assert_eq!(server.http().showing(Some(reader)).get(&path).unwrap().status, 403);

    expect(&cluster, &format!("drain -node={replica} -reason=kernel"), 0, "no traffic");
    expect(&cluster, &format!("undrain -node={replica}"), 0, "have ended");
    expect(&cluster, &format!("drain -node={primary} -reason=kernel -force"), 0, "no traffic");
    let vacancy = "Role without a healthy instance db primary";
    expect(&cluster, "status", 2, "db down 1 0 0 1");
    expect(&cluster, "status db", 2, vacancy);
    expect(&cluster, "status api", 0, "1 service: passing");
    expect(&cluster, "status -format=json", 2, r#""VacantRoles": [ "primary" ]"#);
    expect(&cluster, "doctor", 3, r#"ERROR No healthy instance of "db" has the role "primary""#);
    assert_eq!(server.http().json("/v1/internal/ui/overview").unwrap()["ServiceStates"]["Down"], 1);

    let host = &cluster.sidecars[0];
    let at_host = format!("status -http-addr=http://{}", host.address(host.ports.http));
    wait_for(&cluster, &at_host, 2, vacancy);
    cluster.kill_servers();
    wait_for(&cluster, &at_host, 2, "No leader is known");
    expect(&cluster, &at_host, 2, vacancy);
}

#[test]
fn a_primary_on_a_lost_server_is_missed_in_the_outage() {
    let mut cluster = Cluster::init(1, 1);
    for (agent, result) in cluster.agents().zip(["pass", "fail"]) {
        let role = json!({"CheckID": "role", "TTL": "1h", "Tag": "primary"});
        put(agent, "/v1/agent/service/register", &json!({"Name": "db", "Check": role}));
        put(agent, &format!("/v1/agent/check/{result}/role"), &Value::Null);
    }
    let host = &cluster.sidecars[0];
    let at_host = format!("-http-addr=http://{}", host.address(host.ports.http));
    wait_for(&cluster, &format!("status {at_host}"), 0, "db passing 2 0 0 0");

    cluster.kill_servers();
    wait_for(&cluster, &format!("status {at_host}"), 2, "Role without a healthy instance db primary");
    expect(&cluster, &format!("doctor {at_host}"), 3, r#"No healthy instance of "db" has the role "primary""#);
}
