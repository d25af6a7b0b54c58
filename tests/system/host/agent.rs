//! The agent's own services and checks: configuration files, reload, check runners, and anti-entropy.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, mocks::web::Web, ports, process::Process, wait};
use rustix::process::Signal;
use serde_json::json;

/// Longest time until the result of a check that runs every 200 ms is in the catalog, on a busy machine.
const CHECK_LIMIT: Duration = Duration::from_secs(10);
/// Longest time until damage to the catalog is repaired.
const REPAIR_LIMIT: Duration = Duration::from_secs(90);

fn wait_for_passing(agent: &Agent, service: &str, wanted: &[&str]) {
    wait::until(&format!("passing instances of {service}: {wanted:?}"), CHECK_LIMIT, || {
        let passing = agent.passing(service)?;
        wait::ensure(passing == wanted, || format!("passing: {passing:?}"))
    });
}

#[test]
fn files_add_and_remove_services() {
    let agent = Agent::dev("node-a").with_config_directory();
    agent.write_file("one.json", r#"{"service": {"name": "one", "port": 1001}}"#);
    let mut agent = agent.started();
    wait_for_passing(&agent, "one", &["one"]);

    let two =
        r#"{"services": [{"name": "two", "id": "two-1", "port": 1002}, {"name": "two", "id": "two-2", "port": 1003}]}"#;
    agent.write_file("two.json", two);
    let output = agent.command(&["reload"]);
    assert!(output.status.success(), "{output:?}");
    wait_for_passing(&agent, "two", &["two-1", "two-2"]);

    agent.remove_file("one.json");
    agent.signal(Signal::HUP);
    wait_for_passing(&agent, "one", &[]);
    wait_for_passing(&agent, "two", &["two-1", "two-2"]);
}

#[test]
fn a_reload_warns_only_if_it_has_no_file_to_read() {
    for (setting, warns) in [("", true), (r#"dns_config { hosts_file = "/dev/null" }"#, false)] {
        let output = Agent::dev("node-a").argument(format!("-hcl={setting}")).started().command(&["reload"]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("reads no configuration files"),
            warns,
            "{setting}"
        );
    }
}

#[test]
fn a_reload_with_a_bad_file_changes_nothing_and_says_so() {
    let agent = Agent::dev("node-a").with_config_directory();
    agent.write_file("one.json", r#"{"service": {"name": "one", "port": 1001}}"#);
    let agent = agent.started();
    wait_for_passing(&agent, "one", &["one"]);

    agent.remove_file("one.json");
    agent.write_file("two.json", r#"{"service": {"name": "two", "port": 1002}}"#);
    agent.write_file("wrong.json", r#"{"service": {"name": "three", "prot": 1003}}"#);
    let output = agent.command(&["reload"]);
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(printed.contains("wrong.json") && printed.contains("prot"), "{printed}");
    let answer = agent.http().send("PUT", "/v1/agent/reload", &[], b"").unwrap();
    assert_eq!(answer.status, 500);
    assert!(answer.text().contains("wrong.json"), "{}", answer.text());
    wait_for_passing(&agent, "one", &["one"]);
    wait_for_passing(&agent, "two", &[]);

    agent.remove_file("wrong.json");
    let output = agent.command(&["reload"]);
    assert!(output.status.success(), "{output:?}");
    wait_for_passing(&agent, "one", &[]);
    wait_for_passing(&agent, "two", &["two"]);
}

#[test]
fn damage_to_the_catalog_is_repaired() {
    let cluster = Cluster::start(1, 1);
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    let service = json!({"ID": "web-1", "Name": "web", "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}});
    sidecar.http().put("/v1/agent/service/register", &service).unwrap();
    wait_for_passing(server, "web", &["web-1"]);

    let damage = json!({"Node": "sidecar-1", "ServiceID": "web-1"});
    server.http().put("/v1/catalog/deregister", &damage).unwrap();
    let (_, time) = wait::timed("the service is registered again", REPAIR_LIMIT, || {
        let passing = server.passing("web")?;
        wait::ensure(passing == ["web-1"], || format!("passing: {passing:?}"))
    });
    eprintln!("deregistered by another client: repaired after {time:?}");

    // The agent removes services of its node that it has not registered.
    let foreign = json!({"ID": "ghost-1", "Service": "ghost", "Port": 1});
    let body = json!({"Node": "sidecar-1", "Address": "127.0.0.1", "SkipNodeUpdate": true, "Service": foreign});
    server.http().put("/v1/catalog/register", &body).unwrap();
    let (_, time) = wait::timed("the foreign service is removed", REPAIR_LIMIT, || {
        let passing = server.passing("ghost")?;
        wait::ensure(passing.is_empty(), || format!("passing: {passing:?}"))
    });
    eprintln!("registered by another client: removed after {time:?}");
}

#[test]
fn a_ttl_check_expires_and_passes_again() {
    let agent = Agent::dev("node-a").started();
    let service = json!({"Name": "beat", "Port": 1, "Check": {"CheckID": "beat-ttl", "TTL": "1s"}});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
    for _ in 0..2 {
        // On a busy machine, the TTL may expire before the lookup.
        wait::until("the check passes", CHECK_LIMIT, || {
            agent.http().put("/v1/agent/check/pass/beat-ttl", &json!(null))?;
            let passing = agent.passing("beat")?;
            wait::ensure(passing == ["beat"], || format!("passing: {passing:?}"))
        });
        wait_for_passing(&agent, "beat", &[]);
    }
}

#[test]
fn a_tcp_check_follows_its_service() {
    let agent = Agent::dev("node-a").started();
    let port = ports::free();
    let start = || {
        let mut command = child::command(binary::path("hello"));
        Process::start("hello", agent.directory(), command.arg(format!("--listen=127.0.0.1:{port}")))
    };
    let check = json!({"TCP": format!("127.0.0.1:{port}"), "Interval": "200ms", "Timeout": "1s"});
    let service = json!({"Name": "hello", "Port": port, "Check": check});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
    for _ in 0..2 {
        let mut hello = start();
        wait_for_passing(&agent, "hello", &["hello"]);
        hello.kill();
        wait_for_passing(&agent, "hello", &[]);
    }
}

#[test]
fn an_http_check_follows_the_status_code() {
    let agent = Agent::dev("node-a").started();
    let web = Web::start("");
    let url = format!("http://127.0.0.1:{}/health", web.port);
    let check = json!({"CheckID": "web-http", "HTTP": url, "Interval": "200ms"});
    let service = json!({"Name": "web", "Port": web.port, "Check": check});
    agent.http().put("/v1/agent/service/register", &service).unwrap();
    for (code, expected) in [(200, "passing"), (429, "warning"), (500, "critical"), (204, "passing")] {
        web.set_health(code);
        wait::until(&format!("{code} is {expected}"), CHECK_LIMIT, || {
            let found = agent.check_status("node-a", "web-http")?;
            wait::ensure(found.as_deref() == Some(expected), || format!("{found:?}"))
        });
    }
}

#[test]
fn terminated_agent_frees_its_ports() {
    for signal in [Signal::TERM, Signal::INT] {
        let mut agent = Agent::dev("node-a").started();
        agent.signal(signal);
        let status = agent.wait_for_end();
        assert!(status.success(), "{signal:?}: {status}");
        for (name, port) in agent.ports.named() {
            assert!(ports::is_free(port), "{signal:?}: the {name} port {port} is still bound");
        }
    }
}

#[test]
fn an_agent_that_waits_for_a_join_can_be_stopped() {
    // Accepts the connection and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for signal in [Signal::INT, Signal::TERM] {
        let mut agent = Agent::sidecar("node-a").argument(format!("-join={}", silent.local_addr().unwrap()));
        agent.start();
        let held = silent.accept().unwrap();
        let asked = Instant::now();
        agent.signal(signal);
        assert!(agent.wait_for_end().success(), "{signal:?}");
        assert!(asked.elapsed() < Duration::from_secs(5), "{signal:?}: only after {:?}", asked.elapsed());
        drop(held);
    }
}

#[test]
fn log_tells_of_registrations_checks_and_failed_requests() {
    let agent = Agent::dev("node-a").started();
    let http = agent.http();
    let service = json!({"Name": "web", "Port": 1, "Check": {"CheckID": "alive", "TTL": "1h", "Status": "passing"}});
    http.put("/v1/agent/service/register", &service).unwrap();
    http.put("/v1/agent/check/fail/alive?note=broken", &json!(null)).unwrap();
    http.put("/v1/agent/service/deregister/web", &json!(null)).unwrap();
    let secret = "/v1/agent/check/pass/?token=a-secret";
    assert_eq!(http.send("PUT", secret, &[], b"").unwrap().status, 400);
    let lines = [
        "[INFO]  agent: Synced node info",
        "[INFO]  agent: Synced service: service=web",
        "[WARN]  agent: Check is now critical: check=alive output=broken service=web",
        "[INFO]  agent: Deregistered service: service=web",
        "[WARN]  http: Request error: error=\"Missing check ID\" from=127.0.0.1 method=PUT url=/v1/agent/check/pass/\n",
        "Consul agent running!",
    ];
    wait::until("the lines", CHECK_LIMIT, || {
        let log = agent.log();
        let missing: Vec<_> = lines.iter().filter(|line| !log.contains(**line)).collect();
        wait::ensure(missing.is_empty(), || format!("{missing:#?} in\n{log}"))
    });
    assert!(!agent.log().contains("a-secret"));
}
