//! A drain reaches every host, outlasts registrations, restarts and a restore, and ends automatically.

use lictor_tests::former;

use super::*;
use crate::access::rules::USED_MODE;

#[test]
fn a_drain_holds_until_it_ends() {
    let mut server = server();
    let for_dns = own_token("dns", token(&server, "dns", READS_CATALOG));
    let [mut host, other] = ["host", "other"].map(|name| sidecar(name, &server).argument(&for_dns).started());
    let web = |port: u16| json!({"Name": "web", "Port": port, "Weights": {"Passing": 9, "Warning": 1}});
    put(&host, "/v1/agent/service/register", &web(1));
    put(&other, "/v1/agent/service/register", &web(2));
    let writer = token(&server, "writer", r#"service "web" { policy = "write" }"#);
    let reader = token(&server, "reader", READS_CATALOG);
    let drain = "drain -service=web -node=host -reason=kernel";
    wait_for_output(&other, writer, drain, &["web", "host", "no traffic", "(in 30m)", "kernel", "token "]);
    // The agent that has acknowledged it already answers without the instance.
    assert_eq!(other.dns().ports("web.service.consul"), Ok(vec![2]));
    wait_for_ports(&host, "web", &[2]);
    assert_eq!(host.http().get("/v1/agent/health/service/name/web?format=text").unwrap().text(), "maintenance");
    for (token, command, text) in [
        (reader, drain, "Permission denied"),
        (
            writer,
            "drain -service=web -node=other -reason=too",
            "without a healthy instance: force it if that is intended (-force)",
        ),
        (writer, "drain -service=web -node=hots -reason=typo", "No instance of service \"web\" on node \"hots\""),
        (writer, "drain -service=web -node= -reason=unset", "-node"),
        (writer, "drain -service=web -for=soon -reason=x", "Invalid duration \"soon\""),
        (writer, "drain -service=web -weight=0 -reason=x", "Invalid weight \"0\""),
        (writer, "drain -service=web", "-reason is missing"),
        (writer, "undrain -service=web -node=other", "There is no drain"),
    ] {
        let (code, output) = run(&other, token, command);
        assert!(code == 1 && output.contains(text), "{command}: {output}");
    }
    assert_eq!(other.http().send("DELETE", "/v1/lictor/drains/web?node=", &[], b"").unwrap().status, 400);
    assert!(!wait_for_output(&other, reader, "drain -list", &["kernel"]).contains("token "));

    let snapshot = server.http().get("/v1/snapshot").unwrap().body;
    put(&host, "/v1/agent/service/deregister/web", &Value::Null);
    put(&host, "/v1/agent/service/register", &web(3));
    assert_eq!(run(&host, MANAGEMENT, "leave").0, 0);
    host.wait_for_end();
    server.kill();
    server.start();
    host.start();
    wait_for_output(&host, reader, "why web", &["NOT SERVED  web on host, 127.0.0.1:3", "It is drained: kernel"]);
    wait_for_output(&other, writer, "undrain -service=web", &["The drain has ended"]);
    wait_for_ports(&host, "web", &[2, 3]);
    server.http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    wait_for_output(&host, reader, "why web", &["NOT SERVED  web on host, 127.0.0.1:3"]);
    // The host shows its registration before it has written it again. Killed in between, it would adopt the restored one.
    wait_for_output(&other, reader, "why web", &["NOT SERVED  web on host, 127.0.0.1:3"]);

    // A restarted agent takes its registration from the servers, and must not take the drain's weight for its own.
    wait_for_output(&other, writer, &format!("{drain} -weight=2"), &["weight 2"]);
    host.kill();
    host.start();
    assert_eq!(weight(&host), 2);
    // If the server's restart took long enough for an outage, gossip has the host as gone for some seconds more.
    wait::until("the drain is the only reason", LIMIT, || {
        let why = other.http().json("/v1/lictor/why/web")?;
        let reasons = lictor_tests::agent::texts(&why["Instances"][0]["Reasons"], "/Summary");
        wait::ensure(reasons == ["A drain has changed its weight from 9 to 2"], || why.to_string())
    });
    wait_for_output(&other, writer, &format!("{drain} -for=1s"), &[]);
    wait_for_output(&other, reader, "drain -list", &["There are no drains"]);
    wait_for_ports(&other, "web", &[2, 3]);
    assert_eq!(weight(&other), 9);
    wait_for_output(&other, MANAGEMENT, "history -service=web -kind=maintenance", &["kernel", "at other"]);
}

/// The weight that Consul's clients see for the instance on `host`.
fn weight(agent: &Agent) -> Value {
    wait::until("the agent answers", LIMIT, || agent.http().json("/v1/health/service/web"))[0]["Service"]["Weights"]["Passing"].take()
}

#[test]
fn drains_hold_during_an_upgrade() {
    let Some(former) = former::find() else { return };
    let mut server = Agent::server("server", 1).of_program(&former).started();
    let mut old = Agent::sidecar("old").of_program(&former).joining([&server.ports]).started();
    let new = Agent::sidecar("new").joining([&server.ports]).started();
    put(
        &old,
        "/v1/agent/service/register",
        &json!({"Name": "web", "Port": 1, "Check": {"TTL": "1h", "Status": "passing"}}),
    );
    wait_for_ports(&new, "web", &[1]);
    wait_for_output(&new, "", "drain -service=web -force -reason=test", &["no traffic"]);
    wait_for_output(&old, "", "operator upgrade status", &["0.6.0"]);
    crate::servers::upgrade::upgrade(&mut server);
    wait_for_ports(&old, "web", &[]);
    put(&old, "/v1/agent/check/warn/service:web", &Value::Null);
    wait::until("the new status arrives", LIMIT, || {
        let output = run(&new, "", "why web").1;
        wait::ensure(output.contains("warns") && output.contains("It is drained"), || output)
    });
    wait_for_output(&new, "", "consumers web", &["new", "dns", "old"]);

    let mut partial =
        Agent::sidecar("partial").of_program(&former).joining([&server.ports]).argument(USED_MODE).started();
    put(&new, "/v1/agent/service/register", &json!({"Name": "api", "Port": 2}));
    wait_for_output(&new, "", "drain -service=api -weight=7 -reason=test", &["weight 7"]);
    for agent in [&mut old, &mut partial] {
        wait_for_own_weight(agent, 7);
        crate::servers::upgrade::upgrade(agent);
        wait_for_own_weight(agent, 7);
    }
}

/// Waits for the weight that an agent's own copy gives the instance of `api`.
fn wait_for_own_weight(agent: &Agent, expected: u64) {
    wait::until(&format!("{} has the weight {expected}", agent.name), LIMIT, || {
        let rows = agent.http().json("/v1/health/service/api?stale")?;
        wait::ensure(rows[0]["Service"]["Weights"]["Passing"] == expected, || rows.to_string())
    });
}
