//! Sidecars that copy only the services and nodes that their hosts use give the same answers as servers.

use std::{fmt::Debug, time::Duration};

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{
    agent::{Agent, texts},
    cluster::Cluster,
    dns::Transport,
    http,
    mocks::public_dns::Upstream,
    wait,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(20);
const USED_MODE: &str = r#"-hcl=catalog_copy { mode = "used" }"#;

/// Requests whose answers depend on the catalog, and on nothing that differs between agents.
const PATHS: &[&str] = &[
    "/v1/health/service/web",
    "/v1/health/service/web?passing",
    "/v1/health/service/web?passing&tag=v2",
    "/v1/health/service/web?stale&filter=Node.Node==\"host-3\"",
    "/v1/health/service/absent",
    "/v1/health/checks/web",
    "/v1/health/node/host-1",
    "/v1/health/node/absent",
    "/v1/health/state/critical",
    "/v1/health/state/any?stale",
    "/v1/health/connect/web",
    "/v1/catalog/service/api",
    "/v1/catalog/service/api?near=host-2",
    "/v1/catalog/service/api?near=_agent&node-meta=rack:r1",
    "/v1/catalog/connect/web",
    "/v1/catalog/node/host-2",
    "/v1/catalog/node-services/host-2",
    "/v1/catalog/node/absent",
    "/v1/catalog/nodes",
    "/v1/catalog/nodes?filter=Meta.rack==r1",
    "/v1/catalog/services",
    "/v1/catalog/services?stale&node-meta=rack:r1",
    "/v1/catalog/datacenters",
    "/v1/catalog/services?filter=ServiceAddress==`10.0.8.7`",
    "/v1/internal/ui/overview",
    "/v1/internal/ui/nodes?summary",
    "/v1/internal/ui/node/host-1",
    "/v1/internal/ui/services",
    "/v1/query",
    "/v1/query/nearby/explain",
    "/v1/query/mesh/execute",
    "/v1/kv/a?keys",
    "/v1/operator/autopilot/configuration",
    "/v1/operator/usage",
];

const NAMES: &[(&str, RecordType)] = &[
    ("web.service.consul", RecordType::A),
    ("v2.web.service.consul", RecordType::SRV),
    ("_web._v1.service.consul", RecordType::SRV),
    ("_v1.service.consul", RecordType::A),
    ("absent.service.consul", RecordType::A),
    ("web.connect.consul", RecordType::A),
    ("host-1.node.consul", RecordType::A),
    ("host-1.node.consul", RecordType::TXT),
    ("host-1.node.dc1.consul", RecordType::AAAA),
    ("absent.node.consul", RecordType::A),
    ("c.node.consul", RecordType::A),
    ("alias.service.consul", RecordType::A),
    ("nearby.query.consul", RecordType::A),
    ("plain.query.consul", RecordType::SRV),
    ("mesh.query.consul", RecordType::SRV),
    ("absent.query.consul", RecordType::A),
    ("1.9.0.10.in-addr.arpa", RecordType::PTR),
    ("7.8.0.10.in-addr.arpa", RecordType::PTR),
    ("8.0.10.in-addr.arpa", RecordType::A),
    ("consul", RecordType::NS),
];

fn register(server: &Agent, body: &Value) {
    assert_eq!(server.http().put("/v1/catalog/register", body).unwrap().text(), "true");
}

fn create_query(server: &Agent, name: &str, service: &Value) {
    let query = json!({"Name": name, "Service": service}).to_string();
    assert_eq!(server.http().send("POST", "/v1/query", &[], query.as_bytes()).unwrap().status, 200);
}

fn fill(server: &Agent) {
    for number in 1..=6 {
        let node = format!("host-{number}");
        let rack = format!("r{}", number % 2);
        let tag = format!("v{}", number % 3);
        let status = if number == 4 { "critical" } else { "passing" };
        for (service, port) in [("web", 80), ("api", 81)] {
            register(
                server,
                &json!({
                    "Node": node, "Address": format!("10.0.9.{number}"), "NodeMeta": {"rack": rack},
                    "Service": {"ID": format!("{service}-{number}"), "Service": service, "Port": port, "Tags": [tag]},
                    "Check": {"CheckID": format!("{service}-ok"), "ServiceID": format!("{service}-{number}"), "Status": status},
                }),
            );
        }
    }
    register(server, &json!({"Node": "a.b.c", "Address": "10.0.9.100"}));
    let service = json!({"Service": "alias", "Address": "host-2.node.consul"});
    register(server, &json!({"Node": "host-1", "Address": "10.0.9.1", "Service": service}));
    let service = json!({"Service": "addressed", "Address": "10.0.8.7"});
    register(server, &json!({"Node": "host-1", "Address": "10.0.9.1", "Service": service}));
    let service = json!({"Service": "web-proxy", "Kind": "connect-proxy", "Port": 90, "Proxy": {"DestinationServiceName": "web"}});
    register(server, &json!({"Node": "host-5", "Address": "10.0.9.5", "Service": service}));
    for (name, service) in [
        ("nearby", json!({"Service": "api", "Near": "_agent"})),
        ("plain", json!({"Service": "api"})),
        ("mesh", json!({"Service": "web", "Connect": true})),
    ] {
        create_query(server, name, &service);
    }
    server.http().put("/v1/kv/a/b", &json!(1)).unwrap();
}

/// Compares what two agents answer, until both are equal.
fn compare<A: Debug + PartialEq>(what: &str, ask: impl Fn(&Agent) -> Result<A, String>, agents: [&Agent; 2]) {
    wait::until(what, LIMIT, || {
        let [server, sidecar] = agents.map(&ask);
        let server = server?;
        let sidecar = sidecar?;
        wait::ensure(server == sidecar, || format!("{what}\n server: {server:?}\nsidecar: {sidecar:?}"))
    });
}

fn http_answer(agent: &Agent, path: &str) -> Result<(u16, Option<String>, String), String> {
    let answer = agent.http().get(path)?;
    Ok((answer.status, answer.header("x-consul-index").map(str::to_owned), answer.text()))
}

fn dns_answer(agent: &Agent, name: &str, kind: RecordType) -> Result<(String, Vec<String>), String> {
    let answer = agent.dns().ask(Transport::Tcp, name, kind)?;
    let records = answer.answers.iter().chain(&answer.additionals).map(|record| record.to_string());
    let mut records: Vec<String> = records.collect();
    records.sort();
    Ok((format!("{:?} {}", answer.metadata.response_code, answer.metadata.authoritative), records))
}

#[test]
fn answers_are_those_of_a_server() {
    let mut cluster = Cluster::start_with(1, 1, |agent| agent.argument(USED_MODE));
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    fill(server);
    // A server answers the first question about a service, and the copy the later ones.
    for _ in 0..2 {
        for path in PATHS {
            compare(path, |agent| http_answer(agent, path), [server, sidecar]);
        }
    }
    for (name, kind) in NAMES {
        compare(&format!("{name} {kind}"), |agent| dns_answer(agent, name, *kind), [server, sidecar]);
    }
    assert_eq!(sidecar.dns().ports("mesh.query.consul").unwrap(), [90], "the port of the proxy");

    // A blocking query sees a change of a copied service, and one of a list that only servers have.
    for path in ["/v1/health/service/web", "/v1/catalog/services"] {
        let index = sidecar.http().get(path).unwrap().header("x-consul-index").unwrap().to_owned();
        let client: http::Client = sidecar.http().with_time_out(LIMIT);
        let waiting = std::thread::spawn(move || client.get(&format!("{path}?index={index}&wait=15s")));
        register(
            server,
            &json!({"Node": "host-7", "Address": "10.0.9.7", "Service": {"Service": "web", "Tags": [path]}}),
        );
        assert!(waiting.join().unwrap().unwrap().text().contains(path), "{path}");
    }

    // A server executes a transaction with a catalog operation. The copies must not stay behind.
    for (value, base64, port) in [("2", "Mg==", 2), ("3", "Mw==", 3)].repeat(10) {
        let key = json!({"KV": {"Verb": "set", "Key": "a/b", "Value": base64}});
        let row = json!({"ID": "moving", "Service": "moving", "Port": port});
        let service = json!({"Service": {"Verb": "set", "Node": "host-1", "Service": row}});
        sidecar.http().put("/v1/txn", &json!([key, service])).unwrap();
        assert_eq!(sidecar.dns().ports("moving.service.consul").unwrap(), [port]);
        assert_eq!(sidecar.http().get("/v1/kv/a/b?raw&stale").unwrap().text(), value);
    }
    let servers = sidecar.http().json("/v1/operator/autopilot/state").unwrap()["Servers"].clone();
    assert!(servers.as_object().unwrap().values().next().unwrap()["Meta"].is_object(), "{servers}");

    // Without servers, everything that was used is still answered, and what this host runs itself.
    sidecar.http().put("/v1/agent/service/register", &json!({"Name": "own", "Port": 82})).unwrap();
    let known = http_answer(sidecar, "/v1/health/service/web?stale").unwrap();
    cluster.kill_servers();
    let sidecar = &cluster.sidecars[0];
    assert_eq!(http_answer(sidecar, "/v1/health/service/web?stale").unwrap(), known);
    assert_eq!(sidecar.dns().addresses("host-1.node.consul").unwrap().len(), 1);
    sidecar.http().put("/v1/agent/service/register", &json!({"Name": "late", "Port": 83})).unwrap();
    for (service, port) in [("own", 82), ("late", 83)] {
        wait::until("the host's own services are answered", LIMIT, || {
            let ports = sidecar.dns().ports(&format!("{service}.service.consul"))?;
            wait::ensure(ports == [port], || format!("{service}: {ports:?}"))
        });
    }
    assert_eq!(sidecar.http().get("/v1/health/service/never-used?stale").unwrap().status, 500);
}

#[test]
fn nearest_instances_come_first() {
    let mut cluster = Cluster::start_with(1, 1, |agent| agent.argument(USED_MODE));
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    fill(server);
    for number in 1..=6 {
        let coordinate = json!({"Vec": [0, 0, 0, 0, 0, 0, 0, number * number], "Error": 1, "Height": 0.001});
        let update = json!({"Node": format!("host-{number}"), "Coord": coordinate});
        server.http().put("/v1/coordinate/update", &update).unwrap();
    }
    create_query(server, "near-host", &json!({"Service": "api", "Near": "host-5"}));
    create_query(server, "near-client", &json!({"Service": "api", "Near": "_ip"}));
    // The instance on host-4 is critical.
    let expected = [5, 6, 3, 2, 1];
    wait::until("the server has the coordinates", LIMIT, || {
        let rows = server.http().json("/v1/coordinate/nodes")?;
        let hosts = texts(&rows, "/Node").iter().filter(|node| node.starts_with("host-")).count();
        wait::ensure(hosts == 6, || rows.to_string())
    });
    wait::until("a heartbeat has named the leader", LIMIT, || {
        let answer = sidecar.http().get("/v1/health/service/consul?stale")?;
        wait::ensure(answer.header("x-consul-knownleader") == Some("true"), || format!("{answer:?}"))
    });
    let nodes = |path: &str, rows: &str| {
        let answer = sidecar.http().send("GET", path, &[("X-Forwarded-For", "10.0.9.5")], b"").unwrap();
        let answer: Value = serde_json::from_slice(&answer.body).unwrap();
        let rows = answer.pointer(rows).and_then(Value::as_array).unwrap();
        rows.iter().map(|row| row["Node"]["Node"].clone()).collect::<Vec<_>>()
    };
    for (path, rows) in [
        ("/v1/health/service/api?passing&near=host-5&index=1", ""),
        ("/v1/query/near-host/execute", "/Nodes"),
        ("/v1/query/near-client/execute", "/Nodes"),
    ] {
        assert_eq!(nodes(path, rows), expected.map(|number| format!("host-{number}")), "{path}");
    }
    let addresses = |sidecar: &Agent| {
        let answer = sidecar.dns().ask(Transport::Tcp, "near-host.query.consul", RecordType::A).unwrap();
        answer.answers.iter().map(|record| record.data.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(addresses(sidecar), expected.map(|number| format!("10.0.9.{number}")));

    // Without servers, the distances are unknown. The instances on the node itself still come first.
    sidecar.dns().addresses("api.service.consul").unwrap();
    cluster.kill_servers();
    let addresses = addresses(&cluster.sidecars[0]);
    assert_eq!((addresses.len(), addresses[0].as_str()), (5, "10.0.9.5"));
}

#[test]
fn searches_without_servers() {
    let upstream = Upstream::start();
    let recursor = format!("-recursor={}", upstream.address);
    let mut cluster = Cluster::start_with(1, 1, |agent| agent.argument(USED_MODE).argument(&recursor));
    let server = &cluster.servers[0];
    let sidecar = &cluster.sidecars[0];
    fill(server);
    // A query that a server executes also makes a copy of its service.
    assert_eq!(sidecar.http().json("/v1/query/nearby/execute").unwrap()["Nodes"].as_array().unwrap().len(), 5);
    wait::until("it is copied, besides the servers", LIMIT, || sidecar.has_instances(7));
    for name in ["web.service.consul", "host-1.node.consul"] {
        sidecar.dns().addresses(name).unwrap();
    }
    let reverse = |agent: &Agent, name| agent.dns().ask(Transport::Udp, name, RecordType::PTR).unwrap();
    let outside = reverse(server, "1.2.0.192.in-addr.arpa").metadata.response_code;
    assert_ne!(outside, ResponseCode::ServFail);

    cluster.kill_servers();
    let sidecar = &cluster.sidecars[0];
    assert_eq!(sidecar.http().json("/v1/query/nearby/execute").unwrap()["Nodes"].as_array().unwrap().len(), 5);
    assert_eq!(sidecar.http().get("/v1/query/mesh/execute").unwrap().status, 500, "the proxies are unknown");
    assert_eq!(reverse(sidecar, "1.9.0.10.in-addr.arpa").answers[0].data.to_string(), "host-1.node.dc1.consul.");
    assert_eq!(reverse(sidecar, "1.2.0.192.in-addr.arpa").metadata.response_code, outside);
}
