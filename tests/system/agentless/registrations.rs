//! Services that belong to the cluster.

use super::*;

const REGISTER: &str = "/v1/agent/service/register";
const PASS: &str = "/v1/agent/check/pass/service:web";

fn web(check: &Value) -> Value {
    json!({"Name": "web", "Address": OTHER_HOST, "Port": 80, "Check": check})
}

fn nodes(agent: &Agent) -> Vec<String> {
    texts(&agent.http().json("/v1/catalog/service/web").unwrap(), "/Node")
}

#[tier(quick)]
#[test]
fn every_agent_serves_every_route_with_the_token_of_the_service() {
    let cluster = cluster(1, 2, REGISTRATIONS);
    let own = token(&cluster.servers[0], "web", WRITES_WEB);
    let other = token(&cluster.servers[0], "db", r#"service "db" { policy = "write" }"#);
    let service = web(&json!({"TTL": "1h"}));
    let check = json!({"Name": "extra", "ServiceID": "web", "TTL": "1h"});
    let none = Value::Null;

    let mut agents = Vec::from_iter(cluster.agents()).into_iter().cycle().skip(1);
    for (path, body, health) in [
        ("service/register", &service, "critical"),
        ("check/pass/service:web", &none, "passing"),
        ("service/register", &service, "passing"),
        ("check/update/service:web", &json!({"Status": "warning", "Output": "busy"}), "warning"),
        ("service/maintenance/web?enable=true", &none, "maintenance"),
        ("service/maintenance/web?enable=false", &none, "warning"),
        ("check/register", &check, "critical"),
        ("check/deregister/extra", &none, "warning"),
        ("check/register", &check, "critical"),
        ("service/register?replace-existing-checks", &service, "warning"),
        ("check/fail/service:web", &none, "critical"),
    ] {
        let writer = agents.next().unwrap().http();
        let path = format!("/v1/agent/{path}");
        assert!(writer.showing(Some(other)).put(&path, body).unwrap_err().contains("Permission denied"), "{path}");
        writer.showing(Some(own)).put(&path, body).unwrap();

        let reader = agents.next().unwrap().http().showing(Some(own));
        for by in ["id", "name"] {
            assert_eq!(
                reader.get(&format!("/v1/agent/health/service/{by}/web?format=text")).unwrap().text(),
                health,
                "{path}"
            );
        }
    }

    let host = &cluster.sidecars[0];
    for path in ["/v1/agent/services", "/v1/agent/service/web", "/v1/agent/checks"] {
        let sees =
            |token| host.http().showing(Some(token)).json(path).is_ok_and(|body| body.to_string().contains("web"));
        assert_eq!((sees(own), sees(other)), (true, false), "{path}");
    }
    for (token, body, error) in [
        (other, json!({"Name": "db", "ID": "web", "Address": OTHER_HOST}), "Permission denied"),
        (
            other,
            json!({"Name": "db", "Address": OTHER_HOST, "Check": {"CheckID": "service:web", "TTL": "1h"}}),
            "Permission denied",
        ),
        (other, json!({"Name": "db", "ID": "web"}), "Permission denied"),
        (other, json!({"Name": "db", "Check": {"CheckID": "service:web", "TTL": "1h"}}), "Permission denied"),
        (
            own,
            json!({"Name": "web", "ID": "b", "Address": OTHER_HOST, "Check": {"CheckID": "service:web", "TTL": "1h"}}),
            "has this ID",
        ),
        (own, web(&json!({"Args": ["true"], "Interval": "1s"})), "cannot have a script check"),
        (own, web(&json!({"CheckID": "serfHealth", "TTL": "1h"})), "reserved"),
        (own, web(&json!({"CheckID": "_service_maintenance:db", "TTL": "1h"})), "reserved"),
    ] {
        assert!(host.http().showing(Some(token)).put(REGISTER, &body).unwrap_err().contains(error), "{body}");
    }
    assert_eq!(nodes(host), ["_agentless"]);

    host.http().showing(Some(own)).put("/v1/agent/service/deregister/web", &none).unwrap();
    assert!(nodes(host).is_empty());
    assert!(host.http().put(PASS, &none).unwrap_err().contains("Unknown check"));
}

#[test]
fn earlier_copies_give_way_and_a_restore_starts_the_ttl_again() {
    let cluster = cluster(1, 1, "");
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    let service = web(&json!({"TTL": "5s"}));
    let wait_for_nodes = |expected: &[&str]| {
        wait::until("the nodes", LIMIT, || wait::ensure(nodes(server) == expected, || nodes(server).join(" ")));
    };
    cluster.agents().for_each(|agent| _ = put(agent, REGISTER, &service));
    wait_for_nodes(&["server-1", "sidecar-1"]);

    cluster.agents().for_each(|agent| configure(agent, REGISTRATIONS));
    put(host, PASS, &Value::Null);
    wait_in_dns(server, "web", 1);
    put(server, REGISTER, &service);
    assert_eq!(server.check_status("_agentless", "service:web").unwrap().as_deref(), Some("passing"));
    wait_for_nodes(&["_agentless"]);
    put(host, REGISTER, &json!({"ID": "own", "Name": "web", "Address": host.address(0).ip(), "Check": {"TTL": "1h"}}));
    wait_for_nodes(&["_agentless", "sidecar-1"]);

    put(host, PASS, &Value::Null);
    let snapshot = server.http().get("/v1/snapshot").unwrap().body;
    wait_for(server, "/v1/health/checks/web", "TTL expired");
    server.http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    wait::hold("it has its TTL", Duration::from_secs(2), || {
        wait::ensure(server.passing("web")?.len() == 1, String::new)
    });
    wait_for(server, "/v1/health/checks/web", "TTL expired");
}

#[test]
fn an_id_in_the_cluster_and_the_same_at_an_agent_stay_with_their_services() {
    let cluster = cluster(1, 1, REGISTRATIONS);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    let db_token = token(server, "db", r#"service "db" { policy = "write" }"#);
    let as_db = host.http().showing(Some(db_token));
    let as_web = host.http().showing(Some(token(server, "web", WRITES_WEB)));

    for (id, is_registered_first) in [("web-1", true), ("web", false)] {
        let local = json!({"Name": "web", "ID": id, "Check": {"TTL": "1h"}});
        let shared = json!({"Name": "db", "ID": id, "Address": OTHER_HOST, "Check": {"TTL": "1h"}});
        if is_registered_first {
            as_web.put(REGISTER, &local).unwrap();
        }
        server.http().showing(Some(db_token)).put(REGISTER, &shared).unwrap();
        wait_for(host, "/v1/agent/health/service/name/db", "critical");

        let check = format!("service:{id}");
        as_web.put(REGISTER, &local).unwrap();
        as_web.put("/v1/agent/check/register", &json!({"Name": check, "ServiceID": id, "TTL": "1h"})).unwrap();
        for client in [&as_db, &host.http()] {
            client.put(REGISTER, &shared).unwrap();
        }
        for (client, service) in [(&as_db, "db"), (&as_web, "web")] {
            assert_eq!(client.json(&format!("/v1/agent/service/{id}")).unwrap()["Service"], service);
        }
        for (path, count) in [(format!("check/pass/{check}"), 1), (format!("service/deregister/{id}"), 0)] {
            for (client, service) in [(&as_db, "db"), (&as_web, "web")] {
                client.put(&format!("/v1/agent/{path}"), &Value::Null).unwrap();
                wait_in_dns(server, service, count);
            }
        }
    }
}

#[test]
fn the_doctor_names_a_copy_at_an_agent_without_the_setting() {
    let cluster = cluster(1, 1, "");
    let server = &cluster.servers[0];
    configure(server, REGISTRATIONS);
    cluster.agents().for_each(|agent| _ = put(agent, REGISTER, &web(&json!({"TTL": "1h"}))));
    wait_for(server, "/v1/lictor/doctor", r#"\"sidecar-1\" has its own copy"#);
}
