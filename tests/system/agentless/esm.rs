//! What remains of a set-up for consul-esm.

use lictor_tests::former;

use super::*;

/// Registers a node that asks for pings, with a service of the same name.
fn register(agent: &Agent, name: &str, mut check: Value) {
    check["Status"] = "passing".into();
    let registration = json!({
        "Node": name, "Address": OTHER_HOST, "NodeMeta": {"external-node": "true", "external-probe": "true"},
        "Service": {"Service": name, "Port": 80}, "Check": check,
    });
    put(agent, "/v1/catalog/register", &registration);
}

#[test]
fn a_node_that_relies_on_pings_is_named_and_stays_in_dns() {
    let agent = Agent::dev("host").started();
    let target = format!("{OTHER_HOST}:1");
    for (name, check, is_named) in [
        ("undefined", json!({"Name": "alive"}), true),
        ("udp", json!({"Name": "alive", "Definition": {"UDP": target}}), true),
        ("node", json!({"Name": "alive", "Definition": {"TCP": target}}), false),
        ("db", json!({"Name": "alive", "ServiceID": "db", "Definition": {"TCP": target}}), false),
    ] {
        register(&agent, name, check);
        wait_in_dns(&agent, name, 1);
        let diagnosis = agent.http().get("/v1/lictor/doctor").unwrap().text();
        assert_eq!(
            diagnosis.contains(&format!(r#"\"external-probe\" on \"{name}\""#)),
            is_named,
            "{name}: {diagnosis}"
        );
    }
    wait_for(&agent, "/v1/lictor/why/udp", "external-probe");
}

#[test]
fn the_ping_check_is_named_once_consul_esm_has_died() {
    let agent = Agent::dev("host").started();
    let esm = json!({"Name": "consul-esm", "Check": {"TTL": "1h", "Status": "passing"}});
    put(&agent, "/v1/agent/service/register", &esm);
    register(&agent, "db", json!({"Name": "externalNodeHealth"}));
    wait_for(&agent, "/v1/lictor/agentless/checks", "[]");

    put(&agent, "/v1/agent/check/fail/service:consul-esm", &Value::Null);
    for path in ["/v1/lictor/why/db", "/v1/lictor/doctor"] {
        wait_for(&agent, path, "only consul-esm updates it");
    }
}

#[test]
fn a_sidecar_of_the_former_release_can_read_the_list() {
    let Some(former) = former::find() else { return };
    let server = Agent::server("server", 1).argument("-hcl=upgrade { hold = true }").started();
    let host = Agent::sidecar("host").of_program(&former).joining([&server.ports]).started();
    wait_for(&host, "/v1/lictor/agentless/checks", "[]");

    register(&server, "db", json!({"Name": "externalNodeHealth"}));
    register(&server, "db", json!({"Name": "system", "Definition": {"OSService": "db"}}));
    wait_for(&host, "/v1/lictor/agentless/checks", "needs an agent");
}
