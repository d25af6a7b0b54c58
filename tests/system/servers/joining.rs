//! A join goes on after its first answer. In each test the late server has no targets, so the earlier ones must find it.

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(60);

fn wait_for_rows(agent: &Agent, path: &str, count: usize) {
    wait::until(&format!("{path} has {count} rows"), LIMIT, || {
        let rows = agent.http().json(path)?;
        wait::ensure(rows.as_array().is_some_and(|rows| rows.len() == count), || rows.to_string())
    });
}

#[test]
fn founders_that_have_found_too_few_keep_joining() {
    let [first, mut second, mut late] = ["first", "second", "late"].map(|name| Agent::server(name, 3));
    let targets = [first.ports, second.ports, late.ports];
    let mut first = first.joining(&targets);
    first.start();
    first.wait_for_log("joined", LIMIT);

    second.start();
    wait_for_rows(&first, "/v1/agent/members", 2);
    late.start();
    wait::until("the cluster exists", LIMIT, || late.http().put("/v1/kv/a", &json!(1)));
}

#[test]
fn a_leader_that_has_found_only_itself_keeps_joining_and_running() {
    let first = Agent::server("first", 1);
    let host = Agent::sidecar("host");
    let remote = Agent::server("remote", 1).argument("-datacenter=dc2");
    let lan = [first.ports, host.ports];
    let wan = [&first, &remote].map(|server| format!("-retry-join-wan={}", server.address(server.ports.serf_wan)));
    let first = first.joining(&lan).argument("-retry-max=1").argument("-retry-interval-wan=1s");
    let first = wan.into_iter().fold(first, Agent::argument).started();

    let _late = [host.started_unsettled(), remote.started()];
    wait_for_rows(&first, "/v1/agent/members", 2);
    wait_for_rows(&first, "/v1/catalog/datacenters", 2);
}
