//! A write waits for a leader as long as `rpc_hold_timeout` says, and for its response as `rpc_client_timeout` says.

use std::{
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, cluster::Cluster, wait};
use rustix::process::Signal;
use serde_json::json;

use super::HEAL_LIMIT;

const SHORT_HOLD: &str = r#"-hcl=performance { rpc_hold_timeout = "1s" }"#;
const SHORT_CLIENT_TIMEOUT: &str = r#"-hcl=limits { rpc_client_timeout = "1s" }"#;
/// Well below the default of `rpc_hold_timeout`, which is 7 s.
const SHORT_HOLD_LIMIT: Duration = Duration::from_secs(4);
const STALL: Duration = Duration::from_secs(3);
const PATH: &str = "/v1/kv/timeouts";

/// Starts a server and a sidecar that has written through it.
fn connected(configure: impl Fn(Agent) -> Agent) -> Cluster {
    let cluster = Cluster::start_with(1, 1, configure);
    wait::until("a first write", HEAL_LIMIT, || cluster.sidecars[0].http().put(PATH, &json!("first")));
    cluster
}

#[test]
fn a_stalled_server_delays_a_write() {
    let mut cluster = connected(|agent| agent);
    let client = cluster.sidecars[0].http();
    cluster.servers[0].freeze();
    let write = thread::spawn(move || client.put(PATH, &json!("second")));
    let stalled = wait::attempt(STALL, || wait::ensure(write.is_finished(), String::new)).is_err();
    cluster.servers[0].signal(Signal::CONT);
    assert_eq!(write.join().unwrap().unwrap().text().trim(), "true");
    assert!(stalled, "the write was acknowledged while the server was stopped");
    assert_eq!(client.json(&format!("{PATH}?raw")).unwrap(), "second");
}

#[test]
fn rpc_hold_timeout_limits_the_wait_for_a_leader() {
    let mut cluster = connected(|agent| agent.argument(SHORT_HOLD));
    cluster.kill_servers();
    let mut lone_server = Agent::server("one-of-three", 3).argument(SHORT_HOLD);
    lone_server.start();
    wait::until("the server answers", HEAL_LIMIT, || lone_server.http().json("/v1/agent/self"));
    for agent in [&cluster.sidecars[0], &lone_server] {
        let start = Instant::now();
        let answer = agent.http().send("PUT", PATH, &[], b"second").unwrap();
        let time = start.elapsed();
        assert_eq!(answer.status, 500, "{}: {}", agent.name, answer.text());
        assert!(time < SHORT_HOLD_LIMIT, "{} answered after {time:?}: {}", agent.name, answer.text());
    }
}

#[test]
fn rpc_client_timeout_limits_the_wait_for_a_response() {
    let mut cluster = connected(|agent| agent.argument(SHORT_CLIENT_TIMEOUT));
    cluster.servers[0].freeze();
    let answer = cluster.sidecars[0].http().send("PUT", PATH, &[], b"second").unwrap();
    assert_eq!(answer.status, 500, "{}", answer.text());
    assert!(answer.text().contains("may or may not"), "{}", answer.text());
}
