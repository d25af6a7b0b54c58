//! `lictor consumers` and `lictor top` know the lookups and requests of all agents, also after a change of the leader.

use lictor_tests::cluster::Cluster;

use super::*;

/// The consumers of a service as `NODE INTERFACE`, sorted.
fn consumers(agent: &Agent, service: &str) -> Result<Vec<String>, String> {
    let found = agent.http().json(&format!("/v1/lictor/usage/consumers/{service}"))?;
    let row = |row: &Value| format!("{} {}", row["Node"].as_str().unwrap(), row["Interface"].as_str().unwrap());
    let mut rows: Vec<_> = found["Consumers"].as_array().unwrap().iter().map(row).collect();
    rows.sort();
    Ok(rows)
}

fn wait_for_consumers(agent: &Agent, service: &str, expected: &[&str]) {
    wait::until(&format!("{service} has the consumers {expected:?}"), LIMIT, || {
        let found = consumers(agent, service)?;
        wait::ensure(found == expected, || format!("{found:?}"))
    });
}

#[test]
fn each_token_and_interface_is_counted_where_it_arrives() {
    let server = server();
    let host = sidecar("host", &server).argument(own_token("dns", token(&server, "dns", READS_CATALOG))).started();
    let quiet = sidecar("quiet", &server).argument("-hcl=usage { enabled = false }").started();
    ["db", "idle"].iter().for_each(|service| register(&server, "external", service));
    put(&host, "/v1/agent/service/register", &json!({"Name": "shop"}));
    let observer = token(&server, "observer", r#"operator = "read""#);
    let writer = token(&server, "writer", r#"key_prefix "" { policy = "write" }"#);
    // Equal permissions share a cached response.
    let readers = ["one", "two"].map(|name| token(&server, name, READS_CATALOG));
    wait_for_ports(&host, "db", &[80]);
    for _ in 0..20 {
        readers
            .iter()
            .for_each(|reader| _ = host.http().showing(Some(reader)).get("/v1/health/service/db?stale").unwrap());
        host.dns().ports("dbb.service.consul").unwrap();
        host.http().showing(Some(writer)).put("/v1/kv/jobs/queue/next", &json!(1)).unwrap();
    }
    quiet.http().get("/v1/health/service/idle").unwrap();
    host.http().get("/v1/health/service/idle?uncounted").unwrap();
    assert_eq!(run(&host, MANAGEMENT, "why idle").0, 0);

    wait_for_consumers(&quiet, "db", &["host dns", "host http", "host http"]);
    wait_for_output(&host, observer, "consumers db", &["host  shop", "Missing: quiet"]);
    let missing = wait_for_output(&host, observer, "consumers -missing", &["dbb"]);
    assert!(missing.lines().any(|line| line.split_whitespace().take(3).eq(["dbb", "db", "dns"])), "{missing}");
    assert!(!wait_for_output(&host, observer, "consumers -unused", &["idle", "shop"]).contains("db"));
    let accessor = host.http().showing(Some(writer)).json("/v1/acl/token/self").unwrap()["AccessorID"].take();
    wait_for_output(&host, observer, "top", &["jobs/queue/", accessor.as_str().unwrap()]);
    let top: Value = serde_json::from_str(&run(&host, observer, "top -format=json").1).unwrap();
    assert_eq!([&top["Prefixes"][0]["Name"], &top["Prefixes"][0]["Node"]], ["jobs/queue/", "host"]);
    for command in ["top", "consumers db", "consumers -unused"] {
        let (code, output) = run(&host, readers[0], command);
        assert!(code == 1 && output.contains("operator:read"), "{command}: {output}");
    }
}

#[test]
fn a_new_leader_knows_earlier_lookups() {
    let mut cluster = Cluster::start(3, 2);
    let leader = cluster.leader();
    let follower = &cluster.servers[(leader + 1) % 3];
    let slim = &cluster.sidecars[1];
    register(slim, "external", "db");
    wait_for_ports(slim, "db", &[80]);
    follower.http().get("/v1/catalog/service/db").unwrap();
    let of_follower = format!("{} http", follower.name);
    wait_for_consumers(follower, "db", &[&of_follower, "sidecar-2 dns"]);
    cluster.servers[leader].kill();
    wait_for_consumers(&cluster.sidecars[0], "db", &[&of_follower, "sidecar-2 dns"]);
}
