//! An agent finds the server to join at the Kubernetes API, here a mock on loopback, and works during an outage of it.

use std::{fs, path::Path, time::Duration};

use lictor_tests::{agent::Agent, mocks::web::Web, wait};
use serde_json::json;

/// Longest time until an agent has repeated a lookup several times, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
const FAILED: &str = "cannot discover members; retrying";

/// Writes a kubeconfig file for the API server at this port.
fn write_access(path: &Path, port: u16) {
    let access = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "local", "user": "lictor"}}],
        "clusters": [{"name": "local", "cluster": {"server": format!("http://127.0.0.1:{port}")}}],
        "users": [{"name": "lictor", "user": {"token": "5ecre7"}}],
    });
    fs::write(path, access.to_string()).unwrap();
}

/// The lookups with this outcome.
fn lookups(agent: &Agent, outcome: &str) -> Result<f64, String> {
    let metrics = agent.http().get("/v1/agent/metrics?format=prometheus")?.text();
    let name = format!("lictor_discoveries_total{{outcome=\"{outcome}\"}} ");
    let value = metrics.lines().find_map(|line| line.strip_prefix(&name));
    value.and_then(|value| value.parse().ok()).ok_or_else(|| format!("no {name}"))
}

#[test]
fn members_are_found_at_a_provider_after_its_outage() {
    let server = Agent::server("server", 1).started();
    let port = server.ports.serf_lan.to_string();
    let pod = json!({
        "metadata": {"annotations": {"consul.hashicorp.com/auto-join-port": port}},
        "status": {"phase": "Running", "podIP": "127.0.0.1"},
    });
    let api = Web::start(&json!({"kind": "PodList", "metadata": {}, "items": [pod]}).to_string());
    let closed = Web::start("").port;

    let mut agent = Agent::sidecar("sidecar").argument("-retry-interval=1s");
    let access = agent.directory().join("kubeconfig");
    write_access(&access, closed);
    let entry = format!("provider=k8s kubeconfig={} label_selector=app=lictor", access.display());
    agent = agent.argument(format!("-retry-join={entry}"));
    agent.start();
    wait::until("the agent repeats failed lookups", LIMIT, || {
        let failed = lookups(&agent, "failed")?;
        wait::ensure(failed >= 4.0, || format!("{failed} lookups"))
    });
    assert_eq!(agent.log().matches(FAILED).count(), 1, "{}", agent.log());
    agent.http().json("/v1/agent/services").unwrap();

    write_access(&access, api.port);
    agent.wait_for_http();
    let log = agent.log();
    assert!(log.contains("members discovered") && !log.contains("5ecre7"), "{log}");
    assert!(lookups(&agent, "done").unwrap() >= 1.0);
}

#[test]
fn agents_without_a_provider_look_up_nothing() {
    let agent = Agent::dev("alone").started();
    assert_eq!((lookups(&agent, "done"), lookups(&agent, "failed")), (Ok(0.0), Ok(0.0)));
}
