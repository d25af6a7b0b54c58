//! Which instance gets a request, when it is repeated, and what operators learn.

use std::sync::{Arc, Barrier};

use super::*;
use crate::access::rules::{USED_MODE, create_query, delete_token, token};

#[test]
fn names_select_as_in_dns() {
    let (proxy, agent) = Proxy::of_dev_agent();
    let [blue, green, admin, far] = ["blue", "green", "admin", "far"].map(Instance::named);
    register(&agent, "web", blue.port, json!({"Tags": ["blue"], "Weights": {"Passing": 3, "Warning": 1}}));
    let named = json!([{"Name": "main", "Port": green.port, "Default": true}, {"Name": "admin", "Port": admin.port}]);
    register(&agent, "web", 0, json!({"Ports": named}));
    create_query(&agent, &json!({"Name": "others", "Service": {"Service": "web", "Tags": ["!blue"]}}));

    for (host, expected) in [
        ("web.service.dc1.consul.", "blue green"),
        ("blue.web.localhost:8580", "blue"),
        ("web.service.admin.port.consul", "admin"),
        ("others.query.localhost", "green"),
    ] {
        assert_eq!(proxy.reached(host), expected, "{host}");
    }
    assert!((72..=78).contains(&proxy.answers("web.localhost", 100)["blue"]));

    for (service, address) in [("named", "local.node.consul"), ("own", "own.service.consul")] {
        let instance = json!({"Service": service, "Address": address, "Port": far.port});
        put(&agent, "/v1/catalog/register", &json!({"Node": "local", "Address": "127.0.0.1", "Service": instance}));
        assert_eq!(proxy.reached(&format!("{service}.localhost")), "far");
    }

    // A distant instance stands in for a nearby one that is dead, and not yet critical.
    let service = json!({"Service": "near", "Port": far.port});
    put(&agent, "/v1/catalog/register", &json!({"Node": "far", "Address": "localhost", "Service": service}));
    for (port, expected) in [(blue.port, "blue"), (ports::free(), "far")] {
        register(&agent, "near", port, json!({"ID": "near", "Meta": {"lookup-prefer": "node"}}));
        assert_eq!(proxy.reached("near.localhost"), expected);
    }
}

#[tier(quick)]
#[test]
fn only_requests_that_do_no_harm_twice_are_repeated() {
    let (proxy, agent) = Proxy::of_dev_agent();
    let good = Instance::named("good");
    let crashing = Instance::start(|peer| drop(peer.message()));
    for (service, port) in [("dead", good.port), ("dead", ports::free()), ("web", good.port), ("web", crashing.port)] {
        register(&agent, service, port, json!({}));
    }

    for (method, service, bytes, expected) in [
        ("POST", "dead", 100_000, 4),
        ("GET", "web", 0, 4),
        ("PUT", "web", 60_000, 4),
        ("PUT", "web", 70_000, 2),
        ("POST", "web", 0, 2),
        ("POST", "web", 10, 2),
    ] {
        let body = "x".repeat(bytes);
        let request = format!("{method} / HTTP/1.1\nHost: {service}.localhost\nContent-Length: {bytes}\n\n{body}");
        let answered = (0..4)
            .map(|_| proxy.send(&request))
            .filter(|response| response.contains("\ngood\n") && response.ends_with(&body));
        assert_eq!(answered.count(), expected, "{method} of {bytes} bytes to {service}");
    }

    let silent = Instance::start(|peer| drop(peer.rest()));
    register(&agent, "silent", silent.port, json!({"Meta": {"proxy-timeout": "100ms"}}));
    assert_has(&proxy.get("silent.localhost"), &["504 gateway timeout", "proxy-timeout"]);
}

#[test]
fn a_drain_lets_requests_finish_and_operators_see_the_traffic() {
    let (proxy, cluster) = Proxy::of_cluster(1, &[]);
    let host = &cluster.sidecars[0];
    let step = Arc::new(Barrier::new(2));
    let of_instance = step.clone();
    let slow = Instance::start(move |peer| {
        peer.head();
        peer.send("HTTP/1.1 200 OK\nConnection: close\nContent-Length: 4\n\n");
        of_instance.wait();
        peer.send("done");
    });
    register(host, "web", slow.port, json!({}));

    let mut open = Peer::connect(proxy.0);
    assert_has(&open.send("GET / HTTP/1.1\nHost: web.localhost\nConnection: close\n\n").head().unwrap(), &["200 ok"]);
    succeeded(&mut cluster.files().admin(&["drain", "-service=web", "-reason=kernel", "-force"]));
    wait::until("the host knows the drain", LIMIT, || wait::ensure(host.passing("web")?.is_empty(), String::new));
    assert_has(&proxy.get("web.localhost"), &["503 service unavailable", "proxy-status: lictor", "kernel"]);
    step.wait();
    assert_eq!(open.rest(), "done");
    assert_has(&proxy.get("wep.localhost"), &["503 service unavailable", "Similar names: web"]);

    let metrics = host.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
    assert_has(
        &metrics,
        &[
            r#"lictor_proxy_requests_total{service="web"} 2"#,
            r#"lictor_proxy_requests_total{service="-"} 1"#,
            r#"lictor_proxy_errors_total{source="proxy",service="web"} 1"#,
            r#"lictor_proxy_response_seconds_count{service="web"} 2"#,
        ],
    );
    wait::until("the leader knows the traffic", LIMIT, || {
        let table = succeeded(&mut cluster.files().admin(&["consumers", "web"]));
        wait::ensure(table.split_once("Mean latency\n").is_some_and(|(_, rows)| rows.starts_with(&host.name)), || table)
    });
}

#[test]
fn the_token_limits_the_services_also_after_a_restore() {
    let (proxy, cluster) = Proxy::of_cluster(1, &[USED_MODE]);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    for name in ["web", "db"] {
        register(server, name, Instance::named(name).port, json!({}));
        proxy.wait_for(&format!("{name}.localhost"), "200 ok");
    }
    let snapshot = server.http().get("/v1/snapshot").unwrap().body;

    let secret = token(server, "proxy", r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#);
    host.write_file("token.hcl", &format!(r#"service_proxy {{ token = "{secret}" }}"#));
    put(host, "/v1/agent/reload", &Value::Null);
    assert_has(&proxy.get("db.localhost"), &["503 service unavailable", "Permission denied"]);
    assert_eq!(proxy.reached("web.localhost"), "web");

    let of_query = token(server, "all", r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#);
    let template = json!({"Type": "name_prefix_match"});
    create_query(server, &json!({"Token": of_query, "Template": template, "Service": {"Service": "${name.full}"}}));
    proxy.wait_for("web.query.localhost", "200 ok");
    assert_has(&proxy.get("db.query.localhost"), &["503 service unavailable"]);

    server.http().require("PUT", "/v1/snapshot", &snapshot).unwrap();
    proxy.wait_for("web.localhost", "token is not accepted");
}

#[test]
fn a_revoked_token_of_dns_or_of_a_query_ends_the_calls_at_once() {
    let (proxy, cluster) = Proxy::of_cluster(1, &[]);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    register(server, "web", Instance::named("web").port, json!({}));
    let rules = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let [of_query, of_dns] = ["query", "dns"].map(|name| token(host, name, rules));
    create_query(host, &json!({"Name": "web", "Token": of_query, "Service": {"Service": "web"}}));
    put(host, "/v1/agent/token/dns", &json!({"Token": of_dns}));

    for (name, secret) in [("web.query.localhost", of_query), ("web.localhost", of_dns)] {
        proxy.wait_for(name, "200 ok");
        delete_token(host, secret);
        assert_has(&proxy.get(name), &["503 service unavailable"]);
    }
}

#[test]
fn other_datacenters_and_failover_outlast_the_servers() {
    let (proxy, mut cluster) = Proxy::of_cluster(1, &[]);
    let other = cluster.add_datacenter("dc2", 1, 0);
    register(&other.servers[0], "web", Instance::named("remote").port, json!({}));
    let query = json!({"Name": "any", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}});
    create_query(&cluster.servers[0], &query);

    let names = ["web.service.dc2.consul", "any.query.localhost"];
    names.iter().for_each(|name| proxy.wait_for(name, "remote"));
    cluster.kill_servers();
    wait::hold("the instances stay", Duration::from_secs(8), || {
        let reached = names.map(|name| proxy.reached(name));
        wait::ensure(reached == ["remote"; 2], || reached.join(", "))
    });

    register(&cluster.sidecars[0], "web", Instance::named("local").port, json!({}));
    proxy.wait_for("any.query.localhost", "\nlocal\n");
}
