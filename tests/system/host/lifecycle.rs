//! In a cluster of `lictor init`, lookups show what a host's agent knows: after stops, crashes, restores and rollbacks.

use std::{fs, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    former, installed,
    mocks::web::Web,
    tier, wait,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::observability::monitoring::prometheus::Prometheus;

/// Longest time until a change is visible, on a busy machine. An agent writes its first coordinate within half of it.
const LIMIT: Duration = Duration::from_secs(60);
const FAILED_WRITES: &str = r#"lictor_writes_total{outcome="failed"}"#;
/// The token of the service `app`.
const APP_TOKEN: &str = "00000000-aaaa-4000-8000-000000000001";

fn cluster_with_token(sidecars: usize) -> Cluster {
    let cluster = Cluster::init(1, sidecars);
    let token = json!({"SecretID": APP_TOKEN, "ServiceIdentities": [{"ServiceName": "app"}]});
    cluster.servers[0].http().put("/v1/acl/token", &token).unwrap();
    cluster
}

fn register(agent: &Agent, id: &str, check: &Value) {
    let service = json!({"ID": id, "Name": "app", "Port": 80, "Check": check});
    agent.http().showing(Some(APP_TOKEN)).put("/v1/agent/service/register", &service).unwrap();
}

fn ttl() -> Value {
    json!({"TTL": "1h", "Status": "passing"})
}

fn ask(agent: &Agent, path: &str) {
    agent.http().require("PUT", &format!("/v1/agent/{path}"), b"").unwrap();
}

fn wait_for_passing(cluster: &Cluster, expected: &[&str]) {
    wait::until(&format!("{expected:?} pass"), LIMIT, || {
        let passing = cluster.servers[0].passing("app")?;
        wait::ensure(passing == expected, || format!("{passing:?}"))
    });
}

#[test]
fn a_server_reports_health_without_the_token_of_a_service_and_lends_no_permission() {
    let mut cluster = cluster_with_token(0);
    let server = &mut cluster.servers[0];
    for id in ["fails", "goes", "stays"] {
        register(server, id, &ttl());
    }
    server.kill();
    fs::remove_file(server.data_directory().join("registrations.journal")).unwrap();
    server.start();
    cluster.settle();

    let server = &cluster.servers[0];
    ask(server, "check/fail/service:fails");
    ask(server, "service/deregister/goes");
    wait_for_passing(&cluster, &["stays"]);

    // The agent accepts this check from the operator, but writes it with the token of its service.
    register(server, "stays", &ttl());
    let check = json!({"ID": "serfHealth", "Name": "c", "ServiceID": "stays", "TTL": "1h"});
    server.http().put("/v1/agent/check/register", &check).unwrap();
    wait::until("the check of the node is refused", LIMIT, || {
        wait::ensure(server.log().contains("Missing node:write"), || server.log())
    });
}

#[test]
fn a_restore_changes_nothing_on_a_host_that_is_down() {
    let mut cluster = cluster_with_token(1);
    let host = &mut cluster.sidecars[0];
    for id in ["fails", "retired"] {
        register(host, id, &ttl());
    }
    let snapshot = cluster.servers[0].http().require("GET", "/v1/snapshot", b"").unwrap().body;
    register(host, "newer", &ttl());
    ask(host, "check/fail/service:fails");
    ask(host, "service/deregister/retired");
    host.kill();

    cluster.servers[0].http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    host.start();
    wait_for_passing(&cluster, &["newer"]);
}

#[test]
fn an_alias_check_returns_without_servers() {
    let mut cluster = cluster_with_token(1);
    register(&cluster.sidecars[0], "target", &ttl());
    register(&cluster.sidecars[0], "alias", &json!({"AliasService": "target"}));
    wait_for_passing(&cluster, &["alias", "target"]);
    cluster.kill_servers();

    let host = &mut cluster.sidecars[0];
    host.terminate();
    host.start();
    wait::until("the alias passes", LIMIT, || {
        let checks = host.http().json("/v1/agent/checks")?;
        wait::ensure(checks["service:alias"]["Status"] == "passing", || checks.to_string())
    });
}

#[test]
fn a_host_that_returns_runs_its_checks_first() {
    let mut cluster = cluster_with_token(1);
    let host = &mut cluster.sidecars[0];
    let programs = [("alive", Web::start("alive")), ("dead", Web::start("dead"))];
    for (id, program) in &programs {
        let url = format!("http://127.0.0.1:{}/health", program.port);
        // Each process runs the check once within a minute, which does not reach this threshold.
        register(
            host,
            id,
            &json!({"HTTP": url, "Interval": "100000h", "Status": "passing", "FailuresBeforeCritical": 3}),
        );
    }
    programs[1].1.set_health(503);

    host.signal(Signal::USR2);
    host.wait_for_end();
    host.start();
    cluster.settle();
    wait_for_passing(&cluster, &["alive", "dead"]);

    cluster.sidecars[0].terminate();
    wait_for_passing(&cluster, &[]);
    cluster.sidecars[0].start();
    wait::until("the reason is in the registry and the log", LIMIT, || {
        let critical = cluster.servers[0].http().json("/v1/health/state/critical")?;
        wait::ensure(texts(&critical, "/Output").concat().contains("health: 503"), || critical.to_string())?;
        let log = cluster.sidecars[0].log();
        wait::ensure(log.contains("[WARN]  agent: Check is now critical: check=service:dead"), || log.clone())
    });
    wait_for_passing(&cluster, &["alive"]);
}

#[test]
fn changes_under_the_previous_release_outlive_the_next_upgrade() {
    let Some(former) = former::find() else { return };
    let mut cluster = cluster_with_token(1);
    let host = &mut cluster.sidecars[0];
    for id in ["goes", "stays"] {
        register(host, id, &ttl());
    }
    host.kill();
    host.roll_back(&former);
    host.start();
    cluster.settle();

    let host = &mut cluster.sidecars[0];
    register(host, "newer", &ttl());
    ask(host, "service/deregister/goes");
    host.kill();
    host.upgrade();
    host.start();
    cluster.settle();
    let services = cluster.sidecars[0].http().json("/v1/agent/services").unwrap();
    assert_eq!(services.as_object().unwrap().keys().collect::<Vec<_>>(), ["newer", "stays"]);
    wait_for_passing(&cluster, &["newer", "stays"]);
}

#[tier(programs)]
#[test]
fn an_idle_cluster_has_no_failed_write_no_warning_and_no_alert() {
    let Some(program) = installed::find("prometheus", "prometheus") else { return };
    let cluster = Cluster::init(3, 1);
    // A server may rightly warn while the others have not started.
    let formed: Vec<usize> = cluster.agents().map(|agent| agent.log().len()).collect();
    let http = cluster.servers[0].http();
    let own = http.json("/v1/acl/token/self").unwrap();
    let directory = TempDir::new().unwrap();
    let prometheus =
        Prometheus::start_with_token(&program, directory.path(), own["SecretID"].as_str(), cluster.agents());
    prometheus.wait_until_up(4);

    wait::until("every agent has written its coordinate", LIMIT, || {
        let nodes = texts(&http.json("/v1/coordinate/nodes")?, "/Node");
        wait::ensure(nodes.len() == 4, || format!("{nodes:?}"))
    });
    // Latency alerts are ignored: they depend on the machine.
    prometheus.wait_until_quiet(|alert| alert.ends_with("Slow"));
    for (agent, formed) in cluster.agents().zip(formed) {
        let log = agent.log();
        assert_eq!(agent.gauge(FAILED_WRITES), Ok(0), "{log}");
        assert!(!log.contains("registration rejected") && !log.contains("[ERROR]"), "{log}");
        assert!(!log[formed..].contains("[WARN]"), "{log}");
    }
}
