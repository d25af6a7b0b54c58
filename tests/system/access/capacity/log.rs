//! Callers cannot fill the Raft log.

use std::fs;

use lictor_tests::{agent::Agent, binary, cluster::Cluster, wait};
use serde_json::json;

use super::WITHIN;

#[test]
fn commands_without_an_effect_and_a_permission_do_not_reach_the_log() {
    const REPETITIONS: u64 = 40;
    let cluster = Cluster::init(1, 1);
    let admin = cluster.servers[0].http();
    let index = |value: &str| {
        admin.require("PUT", "/v1/kv/mark", value.as_bytes()).unwrap();
        admin.json("/v1/kv/mark").unwrap()[0]["ModifyIndex"].as_u64().unwrap()
    };

    let unknown = uuid::Uuid::new_v4();
    let node = json!({"Node": "server-1", "Address": "127.0.0.1", "SkipNodeUpdate": true}).to_string();
    for (method, path, body, status) in [
        ("PUT", "/v1/catalog/register", node.as_str(), 200),
        ("PUT", &format!("/v1/session/destroy/{unknown}"), "", 200),
        ("DELETE", &format!("/v1/query/{unknown}"), "", 500),
        ("PUT", "/v1/acl/bootstrap", "", 403),
    ] {
        let before = index("before");
        for agent in cluster.agents().flat_map(|agent| std::iter::repeat_n(agent, REPETITIONS as usize)) {
            let answer = agent.http().showing(None).send(method, path, &[], body.as_bytes()).unwrap();
            assert_eq!(answer.status, status, "{path}: {}", answer.text());
        }
        // The cluster writes a few entries itself.
        assert!(index("after") - before < REPETITIONS, "{path}");
    }
}

#[test]
fn few_large_entries_shorten_the_log() {
    // This makes the limit 32 MiB, and would keep all of the entries below.
    let configure = |agent: Agent| agent.argument("-hcl=raft_trailing_logs = 512");
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 0, configure);
    let server = &mut cluster.servers[0];
    let value = vec![b'a'; 500_000];
    for _ in 0..160 {
        server.http().require("PUT", "/v1/kv/large", &value).unwrap();
    }

    wait::until("the log is short", WITHIN, || {
        let segments = fs::read_dir(server.data_directory().join("raft/log")).unwrap();
        let bytes: u64 = segments.filter_map(|segment| Some(segment.ok()?.metadata().ok()?.len())).sum();
        wait::ensure(bytes < 48 << 20, || format!("{bytes} bytes"))
    });
    server.kill();
    server.start();
    cluster.settle();
    assert!(cluster.servers[0].http().get("/v1/kv/large?raw").unwrap().body == value);
}
