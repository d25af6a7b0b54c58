//! `lictor why` names each way in which an instance can be absent, agrees with DNS, and keeps to the caller's rights.

use super::*;
use crate::access::rules::{USED_MODE, bare_sidecar, create_query, start_alone};

const DNS_RULES: &str = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
    service "secret" { policy = "deny" } node "secret-node" { policy = "deny" }"#;

/// The exit code, and the kinds of all findings and reasons in their order.
fn why(agent: &Agent, token: &str, name: &str) -> Result<(i32, String, Value), String> {
    let (code, output) = run(agent, token, &format!("why -format=json {name}"));
    let why: Value = serde_json::from_str(&output).map_err(|_| output)?;
    let of_instances = why["Instances"].as_array().unwrap().iter().flat_map(|row| row["Reasons"].as_array().unwrap());
    let reasons = why["Findings"].as_array().unwrap().iter().chain(of_instances);
    Ok((code, reasons.map(|reason| reason["Kind"].as_str().unwrap()).collect::<Vec<_>>().join(" "), why))
}

fn expect(agent: &Agent, name: &str, has_answer: bool, kinds: &str) -> Value {
    wait::until(&format!("why {name} says {kinds:?}"), LIMIT, || {
        let (code, found, why) = why(agent, MANAGEMENT, name)?;
        let served = why["Instances"].as_array().unwrap().iter().filter(|row| row["Served"] == true).count();
        let answered = agent.dns().over_tcp().ports(why["Name"].as_str().unwrap()).unwrap_or_default().len();
        let agrees = why["Service"] == "" || served == answered;
        wait::ensure((code, found.as_str()) == (if has_answer { 0 } else { 2 }, kinds) && agrees, || {
            format!("{code} {why}, DNS {answered}")
        })?;
        Ok::<_, String>(why)
    })
}

/// Registers one instance of a service on its own node, with these further fields.
fn instance(server: &Agent, node: &str, mut service: Value, checks: Value) {
    service["Port"] = 80.into();
    put(
        server,
        "/v1/catalog/register",
        &json!({"Node": node, "Address": "192.0.2.1", "Service": service, "Checks": checks}),
    );
}

fn fill(server: &Agent, host: &Agent) {
    let check = |id: &str, service: &str, status: &str| json!([{"CheckID": id, "Name": id, "ServiceID": service, "Status": status, "Output": "disk\nfull"}]);
    for (name, checks) in [
        ("healthy", json!([])),
        ("critical", check("c", "critical", "critical")),
        ("warning", check("c", "warning", "warning")),
        ("node-check", check("c", "", "critical")),
        ("node-maintenance", check("_node_maintenance", "", "critical")),
        ("drained", json!([])),
        ("weighted", json!([])),
        ("secret", json!([])),
        ("with.dot", json!([])),
    ] {
        instance(server, &format!("on-{name}"), json!({"Service": name}), checks);
    }
    instance(server, "secret-node", json!({"Service": "hidden"}), json!([]));
    instance(server, "a", json!({"Service": "no-address", "Address": "a..b"}), json!([]));
    instance(server, "a", json!({"Service": "typo", "Meta": {"lookup-prefer": "rack"}}), json!([]));
    instance(server, "a", json!({"Service": "zoned", "Meta": {"lookup-prefer": "zone"}}), json!([]));
    let near = json!({"lookup-prefer": "node"});
    let resort = json!({"lookup-when-unhealthy": "all"});
    instance(server, "a", json!({"Service": "near", "Meta": near}), json!([]));
    instance(server, "b", json!({"Service": "resort", "Meta": resort}), check("c", "resort", "critical"));
    put(host, "/v1/agent/service/register", &json!({"Name": "near", "Port": 81, "Meta": near}));
    instance(server, "a", json!({"Service": "near-invalid", "Meta": near}), json!([]));
    put(host, "/v1/agent/service/register", &json!({"Name": "near-invalid", "Address": "a..b", "Meta": near}));
    put(host, "/v1/agent/service/register", &json!({"Name": "resting", "Port": 82}));
    put(host, "/v1/agent/service/maintenance/resting?enable=true", &Value::Null);
    put(host, "/v1/lictor/drains/drained?reason=kernel&force", &Value::Null);
    put(host, "/v1/lictor/drains/weighted?reason=canary&weight=3", &Value::Null);
    create_query(server, &json!({"Name": "find", "Service": {"Service": "critical"}}));
}

#[test]
fn each_way_to_be_absent_has_its_reason() {
    let mut server = server();
    let for_dns = own_token("dns", token(&server, "dns", DNS_RULES));
    let host = sidecar("host", &server).argument(for_dns).argument("-hcl=dns_config { only_passing = true }");
    // The agent's token may write its node, but no service.
    let host = host.argument(r#"-hcl=service { name = "refused" port = 83 }"#).argument(USED_MODE).started_unsettled();
    let mut gone = sidecar("gone", &server).started();
    put(&gone, "/v1/agent/service/register", &json!({"Name": "on-dead-node", "Port": 84}));
    gone.kill();
    let tokenless = bare_sidecar("tokenless", &server)
        .argument(own_token("dns", "5ec2e700-0000-4000-8000-00000000dead"))
        .started_unsettled();
    fill(&server, &host);
    for (name, has_answer, kinds) in [
        ("healthy", true, ""),
        ("consul", true, ""),
        ("HEALTHY.service.dc1.consul.", true, ""),
        ("_healthy._tcp.consul", true, ""),
        ("critical", false, "check"),
        ("warning", false, "warning"),
        ("node-check", false, "check"),
        ("on-dead-node", false, "node"),
        ("resting", false, "maintenance"),
        ("node-maintenance", false, "maintenance"),
        ("drained", false, "drain"),
        ("weighted", true, "weight"),
        ("v2.healthy.service.consul", false, "tag"),
        ("healthy.service.admin.port.consul", false, "port"),
        ("no-address", false, "address"),
        ("secret", false, "dns-token dns-token"),
        ("hidden", false, "dns-token"),
        ("near", true, "distant"),
        ("near-invalid", true, "address"),
        ("resort", true, "last-resort check"),
        ("typo", true, "policy"),
        ("zoned", true, "policy"),
        ("refused", false, "refused"),
        ("haelthy", false, "unknown"),
        ("with.dot", false, "name"),
        ("example.com", false, "name"),
        ("a..b", false, "name"),
        ("service.consul", false, "name"),
        ("healthy.service.dc9.consul", false, "datacenter"),
        ("a.node.consul", true, ""),
        ("secret-node.node.consul", false, "dns-token"),
        ("nobody.node.consul", false, "unknown"),
        ("find.query.consul", false, "query"),
    ] {
        expect(&host, name, has_answer, kinds);
    }
    assert_eq!(expect(&host, "haelthy", false, "unknown")["Similar"], json!(["healthy"]));
    let (code, text) = run(&host, MANAGEMENT, "why critical");
    let parts = [
        "critical.service.consul has no answer at host (NXDOMAIN)",
        "check \"c\" is critical (since 20",
        "| disk\n",
        "fix the cause",
    ];
    assert!(code == 2 && parts.iter().all(|part| text.contains(part)), "{text}");
    expect(&tokenless, "healthy", false, "withheld dns-token unavailable");
    keeps_to_the_rights(&server, &host);
    explains_without_servers(&mut server, &host);
}

fn explains_without_servers(server: &mut Agent, host: &Agent) {
    let strict = sidecar("strict", server).argument("-hcl=discovery_max_stale = \"1s\"");
    let strict = strict.argument(own_token("dns", MANAGEMENT)).started();
    expect(&strict, "healthy", true, "");
    server.kill();
    expect(host, "near", true, "stale distant");
    expect(host, "drained", false, "stale drain");
    expect(host, "never-asked", false, "unavailable stale");
    let mut fresh = Agent::sidecar("fresh");
    start_alone(&mut fresh);
    for (agent, token, kind) in [(&strict, MANAGEMENT, "too-old"), (&fresh, "", "no-state")] {
        wait::until(&format!("why says {kind}"), LIMIT, || {
            let (code, kinds, why) = why(agent, token, "healthy")?;
            wait::ensure(code == 2 && kinds.starts_with(kind) && why["Code"] == "SERVFAIL", || why.to_string())
        });
    }
}

/// What a caller may not read is the same as what does not exist.
fn keeps_to_the_rights(server: &Agent, host: &Agent) {
    let rules =
        r#"service_prefix "" { policy = "read" } service "healthy" { policy = "deny" } node "a" { policy = "read" }"#;
    let limited = token(server, "limited", rules);
    let about = |name: &str| {
        let (_, _, mut why) = wait::until("the token is known", LIMIT, || why(host, limited, name));
        why["LastContactMs"].take();
        why.to_string().replace(name, "NAME")
    };
    let unknown = about("nothing-like-it");
    assert!(unknown.contains("that your token may read") && !unknown.contains("NXDOMAIN"), "{unknown}");
    for name in ["weighted", "critical", "refused", "haelthy"] {
        assert_eq!(about(name), unknown);
    }
    for name in ["healthy", "on-healthy.node.consul", "find.query.consul", "1.2.0.192.in-addr.arpa"] {
        let (code, text) = run(host, limited, &format!("why {name}"));
        assert!(code == 1 && text.contains("Permission denied"), "{name}: {text}");
    }
}

#[test]
fn results_below_a_threshold_are_logged_and_not_taken_for_a_fault() {
    let cluster = lictor_tests::cluster::Cluster::init(1, 0);
    let server = &cluster.servers[0];
    let open = server.address(server.ports.http).to_string();
    for (name, target, status, message) in [
        (
            "warming",
            open.as_str(),
            "critical",
            "Check passed but has not reached success threshold: check=service:warming",
        ),
        ("dying", "127.0.0.1:1", "passing", "Check failed but has not reached failure threshold: check=service:dying"),
    ] {
        let check = json!({"TCP": target, "Interval": "1s", "Status": status,
            "SuccessBeforePassing": 1000, "FailuresBeforeCritical": 1000});
        put(server, "/v1/agent/service/register", &json!({"Name": name, "Check": check}));
        server.wait_for_log(message, LIMIT);
    }
    let text = super::everyday::expect(&cluster, "why warming", 2, "or not have reached its threshold");
    assert!(!text.contains("fix the cause"), "{text}");
}
