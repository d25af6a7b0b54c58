//! A page whose own name resolves to an agent (DNS rebinding).

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use lictor_tests::{agent::Agent, cluster::Cluster, tier};
use serde_json::json;

const BROWSER: &str = "User-Agent: Mozilla/5.0\r\n";
const NODES: &str = "GET /v1/catalog/nodes?stale";

/// Whether the agent refuses a request for its `Host`.
fn is_refused(agent: &Agent, request: &str, host: &str, headers: &str) -> bool {
    let mut stream = TcpStream::connect(agent.address(agent.ports.http)).unwrap();
    let text = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(text.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.starts_with("HTTP/1.1 403") && response.contains("http_config.allowed_hosts")
}

#[tier(quick)]
#[test]
fn without_access_control_a_browser_needs_a_name_of_the_agent() {
    let agent =
        Agent::dev("Host-1").argument(r#"-hcl=http_config { allowed_hosts = ["Registry.example."] }"#).started();
    // These requests also fill the response cache.
    for host in
        "127.0.0.1:8500 [::1]:8500 localhost a.localhost:1 host-1:8500 consul.service.Consul. registry.example:80"
            .split(' ')
    {
        assert!(!is_refused(&agent, NODES, host, BROWSER), "{host}");
    }
    for host in "site.test:8500 127.0.0.1.site.test localhost.site.test host-1.site.test notconsul a.registry.example"
        .split(' ')
    {
        assert!(!is_refused(&agent, NODES, host, "User-Agent: curl/8\r\n"), "{host}");
        for request in [NODES, "GET /ui/", "PUT /v1/kv/a", "GET /v1/kv/a?token=any"] {
            assert!(is_refused(&agent, request, host, BROWSER), "{request} {host}");
        }
    }
    assert_eq!(agent.http().get("/v1/kv/a").unwrap().status, 404);
}

#[test]
fn with_access_control_any_name_works_unless_a_caller_without_a_token_gets_something() {
    let cluster = Cluster::init(1, 1);
    let agent = &cluster.sidecars[0];
    let with_token = |secret: &str| format!("{BROWSER}X-Consul-Token: {secret}\r\n");
    let refusals = |request| {
        let callers =
            [BROWSER.to_owned(), with_token("anonymous"), with_token("unknown"), with_token(cluster.files().token())];
        callers.map(|headers| is_refused(agent, request, "proxy.example", &headers))
    };
    assert_eq!(refusals(NODES), [false; 4]);
    assert_eq!(refusals("PUT /v1/acl/bootstrap"), [true, true, true, false]);

    let token = json!({"NodeIdentities": [{"NodeName": "any", "Datacenter": "dc1"}]});
    let lent = agent.http().put("/v1/acl/token", &token).unwrap().text();
    let lent: serde_json::Value = serde_json::from_str(&lent).unwrap();
    agent.http().put("/v1/agent/token/default", &json!({"Token": lent["SecretID"]})).unwrap();
    assert_eq!(refusals(NODES), [true, true, true, false]);
    assert_eq!(refusals("GET /ui/"), [false; 4]);
}
