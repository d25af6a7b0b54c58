//! Many containers, restarts of either side, conflicts and tokens, against an engine that the test serves.

use std::{ops::Range, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    mocks::engine::MockEngine,
    wait,
};
use serde_json::{Value, json};

use super::{LIMIT, wait_for_count, wait_for_passing};

const MANAGEMENT: &str = "5ca1ab1e-0000-4000-8000-00000000000a";
const CONTAINERS: &str = "5ca1ab1e-0000-4000-8000-00000000000b";
const UNREACHABLE: &str = "cannot follow the container engine";
/// How long a test looks for a change that must not happen.
const WATCHED: Duration = Duration::from_millis(500);

fn labels(service: &str, id: &str) -> Value {
    json!({"lictor.service": service, "lictor.id": id, "lictor.port": "80"})
}

fn names(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("c{number}")).collect()
}

/// The modification indexes of the services and checks of `web`.
fn indexes(agent: &Agent) -> Result<Value, String> {
    let rows = agent.http().json("/v1/health/service/web")?;
    let of = |row: &Value| {
        let checks = row["Checks"].as_array().into_iter().flatten().filter(|check| check["ServiceID"] != "");
        json!([row["Service"]["ModifyIndex"], checks.map(|check| check["ModifyIndex"].clone()).collect::<Value>()])
    };
    Ok(rows.as_array().into_iter().flatten().map(of).collect())
}

fn reload(agent: &Agent, settings: &str) {
    agent.write_file("docker.hcl", settings);
    agent.http().put("/v1/agent/reload", &Value::Null).unwrap();
}

#[test]
fn restarts_amid_changes_leave_nothing_stale() {
    let engine = MockEngine::start();
    let run = |numbers| names(numbers).iter().for_each(|name| engine.run(name, &labels("web", name)));
    let remove = |numbers| names(numbers).iter().for_each(|name| engine.remove(name));
    run(0..50);
    let server = Agent::server("server", 1).started();
    let mut host =
        Agent::sidecar("host").joining([&server.ports]).argument(format!("-hcl={}", engine.stanza(""))).started();
    wait_for_passing(&server, "web", &names(0..50));
    run(50..100);
    wait_for_passing(&server, "web", &names(0..100));
    // From now on, a new process trusts the journal more than the servers.
    let journal = host.data_directory().join("registrations.journal");
    wait::until("the journal is written", LIMIT, || wait::ensure(journal.exists(), String::new));

    // The agent is killed while containers come and go.
    remove(0..10);
    run(100..110);
    host.kill();
    remove(10..20);
    run(110..120);
    host.start();
    remove(20..30);
    run(120..130);
    wait_for_passing(&server, "web", &names(30..130));
    wait_for_count(&server, "web", 100);

    // Neither an outage of the engine nor a restart of the agent during it writes anything.
    let before = indexes(&server).unwrap();
    engine.set_down(true);
    host.wait_for_log(UNREACHABLE, LIMIT);
    host.kill();
    host.start();
    let warnings = || host.log().matches(UNREACHABLE).count();
    wait::until("the second process warns", LIMIT, || wait::ensure(warnings() >= 2, || host.log()));
    wait::hold("the services stay", WATCHED, || {
        wait::ensure(indexes(&server)? == before, || "they have changed".into())
    });
    assert_eq!(warnings(), 2, "each process warns once");
    engine.set_down(false);
    run(130..131);
    wait_for_passing(&server, "web", &names(30..131));
    remove(130..131);
    wait_for_count(&server, "web", 100);
    assert_eq!(indexes(&server).unwrap(), before);

    // The engine restarts and loses events. A container that it does not describe stays as it is.
    engine.set_down(true);
    engine.set_broken(&["c40"]);
    engine.set_health("c40", "unhealthy");
    remove(30..40);
    run(130..140);
    engine.set_down(false);
    host.wait_for_log("broken on purpose", LIMIT);
    wait_for_passing(&server, "web", &names(40..140));
    engine.set_broken(&[]);
    wait_for_passing(&server, "web", &names(41..140));

    // A host that has left does not return with containers that may have ended.
    assert!(host.terminate().success());
    wait_for_count(&server, "web", 0);
    engine.set_down(true);
    remove(40..50);
    host.start();
    wait_for_count(&server, "web", 100);
    assert!(server.passing("web").unwrap().is_empty());
    engine.set_down(false);
    wait_for_passing(&server, "web", &names(50..140));
    wait_for_count(&server, "web", 90);
}

#[test]
fn other_services_and_containers_are_unaffected() {
    let engine = MockEngine::start();
    let mut agent = Agent::server("host", 1).with_config_directory().argument("-enable-script-checks");
    agent.write_file("docker.hcl", &engine.stanza(""));
    agent.write_file("file.hcl", r#"service { name = "other" id = "from-file" }"#);
    agent = agent.started();
    let put = |agent: &Agent, path: &str, body| drop(agent.http().put(&format!("/v1/agent/{path}"), &body).unwrap());
    put(&agent, "service/register", json!({"Name": "other", "ID": "by-http"}));
    engine.run("script", &json!({"lictor.service": "web", "lictor.check.args": "/bin/true"}));
    engine.run("servers", &labels("Consul", "servers"));
    for id in ["from-file", "by-http", "consul", "good"] {
        engine.run(id, &labels("web", id));
    }
    wait_for_passing(&agent, "web", &["good"]);
    agent.wait_for_log("lictor.check.args: a container cannot make the agent run a command", LIMIT);
    let meta = agent.http().json("/v1/agent/service/good").unwrap()["Meta"].take();
    put(&agent, "service/register", json!({"Name": "other", "ID": "copy", "Meta": meta}));
    // The agent undoes this at its next attempt for the refused containers.
    put(&agent, "service/deregister/good", Value::Null);
    engine.set_health("script", "healthy");
    wait_for_passing(&agent, "web", &["good"]);
    wait::until("each refused container has one warning", LIMIT, || {
        wait::ensure(agent.log().matches("container not registered").count() == 5, || agent.log())
    });

    put(&agent, "service/maintenance/good?enable=true", Value::Null);
    engine.set_health("good", "healthy");
    agent.kill();
    agent.start();
    agent.wait_for_log("following the container engine", LIMIT);
    wait_for_passing(&agent, "other", &["by-http", "copy", "from-file"]);
    put(&agent, "service/deregister/by-http", Value::Null);
    wait_for_passing(&agent, "web", &["by-http"]);

    // A client takes the ID of a container that is in maintenance. Only an operator ends that.
    put(&agent, "service/register", json!({"Name": "other", "ID": "good"}));
    reload(&agent, "");
    wait_for_count(&agent, "web", 0);
    wait_for_count(&agent, "other", 3);
    wait_for_passing(&agent, "other", &["copy", "from-file"]);
    put(&agent, "service/maintenance/good?enable=false", Value::Null);
    wait_for_passing(&agent, "other", &["copy", "from-file", "good"]);
    reload(&agent, &engine.stanza(r#"required_labels = ["lictor.id=by-http"]"#));
    engine.run("unselected", &labels("web", "unselected"));
    wait_for_passing(&agent, "web", &["by-http"]);

    agent.kill();
    agent.write_file("docker.hcl", "");
    agent.start();
    wait_for_passing(&agent, "other", &["copy", "from-file", "good"]);
    wait_for_count(&agent, "web", 0);
}

#[test]
fn the_token_limits_what_containers_register() {
    let engine = MockEngine::start();
    let tokens = format!(r#"tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }}"#);
    let acl = format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" {tokens} }}"#);
    let agent = Agent::dev("host").with_config_directory().argument(acl).with_token(MANAGEMENT).started();
    let token = json!({"SecretID": CONTAINERS, "ServiceIdentities": [{"ServiceName": "web"}]});
    wait::until("the token is created", LIMIT, || agent.http().put("/v1/acl/token", &token));
    reload(&agent, &engine.stanza(&format!("token = {CONTAINERS:?}")));
    engine.run("allowed", &labels("web", "allowed"));
    engine.run("denied", &labels("vault", "denied"));
    wait_for_passing(&agent, "web", &["allowed"]);
    agent.wait_for_log("docker.token may not write the service", LIMIT);
    lictor_tests::doctor::wait_for(&agent, &[("error containers host", "denied: docker.token")]);
    wait_for_count(&agent, "vault", 0);
    assert!(!agent.log().contains(CONTAINERS));

    reload(&agent, &engine.stanza(&format!("token = {MANAGEMENT:?}")));
    wait_for_passing(&agent, "vault", &["denied"]);
    engine.remove("allowed");
    wait_for_count(&agent, "web", 0);
}

#[test]
fn a_service_ends_with_the_container_whose_network_it_uses() {
    let engine = MockEngine::start();
    engine.run("owner", &json!({}));
    engine.run("dependant", &labels("web", "dependant"));
    engine.share_network("dependant", "owner");
    let agent = Agent::dev("host").argument(format!("-hcl={}", engine.stanza(""))).started();
    wait_for_passing(&agent, "web", &["dependant"]);
    engine.remove("owner");
    wait_for_count(&agent, "web", 0);
}

#[test]
fn an_unknown_token_registers_nothing_without_servers() {
    let engine = MockEngine::start();
    let mut server = crate::access::rules::server();
    let stanza = engine.stanza(&format!("token = {CONTAINERS:?}"));
    let host = crate::access::rules::sidecar("host", &server).argument(format!("-hcl={stanza}")).started();
    host.wait_for_log("following the container engine", LIMIT);
    server.kill();
    wait::until("the host has no leader", LIMIT, || {
        let answer = host.http().get("/v1/catalog/nodes?stale")?;
        wait::ensure(answer.header("x-consul-knownleader") == Some("false"), || answer.text())
    });
    engine.run("intruder", &labels("vault", "intruder"));
    host.wait_for_log("or is unknown", LIMIT);
    assert_eq!(host.http().json("/v1/catalog/service/vault?stale"), Ok(json!([])));
}

#[test]
fn containers_are_followed_after_a_restart_without_servers() {
    let engine = MockEngine::start();
    let mut server = Agent::server("server", 1).started();
    engine.run("before", &labels("web", "before"));
    let stanza = format!("-hcl={}", engine.stanza(""));
    let mut host = Agent::sidecar("host").joining([&server.ports]).argument(stanza).started();
    wait_for_passing(&server, "web", &["before"]);
    let stored = host.data_directory().join("last-good.state");
    wait::until("the state is stored", LIMIT, || wait::ensure(stored.exists(), String::new));
    // The stored state lacks this service, so a container can take its ID.
    host.http().put("/v1/agent/service/register", &json!({"Name": "other", "ID": "taken"})).unwrap();
    wait_for_passing(&server, "other", &["taken"]);
    server.kill();
    host.kill();
    engine.remove("before");
    ["during", "taken"].into_iter().for_each(|id| engine.run(id, &labels("web", id)));
    host.start();
    wait::until("the host serves the running containers", LIMIT, || {
        let ids = texts(&host.http().json("/v1/health/service/web?passing&stale")?, "/Service/ID");
        wait::ensure(ids.contains(&"during".into()) && !ids.contains(&"before".into()), || format!("{ids:?}"))
    });
    server.start();
    wait_for_passing(&server, "web", &["during"]);
    host.wait_for_log("another service of this agent has the ID", LIMIT);
    wait_for_passing(&server, "other", &["taken"]);
}
