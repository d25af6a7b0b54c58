//! Tokens of the primary datacenter in another one, and copies of another datacenter's services.

use lictor_tests::doctor;

use super::*;

const READS: &str = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
const NODES: &str = "/v1/catalog/nodes";

/// A server of `dc2`, whose primary datacenter is that of `primary`.
pub(super) fn secondary(primary: &Agent) -> Agent {
    let join = format!("-retry-join-wan={}", primary.address(primary.ports.serf_wan));
    unstarted_server("secondary")
        .argument("-datacenter=dc2")
        .argument(r#"-hcl=primary_datacenter = "dc1""#)
        .argument(join)
}

#[test]
fn global_tokens_work_without_replication_and_can_be_revoked() {
    let mut primary = server();
    let kept = token(&primary, "kept", READS);
    let revoked = token(&primary, "revoked", READS);
    let local = create_token(&primary, &json!({"Policies": [{"Name": "kept"}], "Local": true}));
    put(&primary, "/v1/acl/policy", &json!({"Name": "here", "Rules": READS, "Datacenters": ["dc1"]}));
    let elsewhere = create_token(&primary, &json!({"Policies": [{"Name": "here"}]}));
    let secondary = secondary(&primary).started();
    let host = bare_sidecar("host", &secondary).argument("-datacenter=dc2").argument(own_token("agent", MANAGEMENT));
    let host = host.argument(own_token("dns", kept)).started();
    put(&host, "/v1/agent/service/register", &json!({"Name": "web", "Port": 80}));
    wait::until("DNS has it", LIMIT, || {
        wait::ensure(host.dns().ports("web.service.consul")? == [80], || "no instance".into())
    });
    let unused = node_token(&primary, "unused");
    for agent in [&secondary, &host] {
        put(agent, "/v1/kv/a", &json!(1));
        let table = [
            (kept, 200, "secondary"),
            (revoked, 200, "secondary"),
            (elsewhere, 200, "[]"),
            (local, 403, "ACL not found"),
        ];
        for (token, status, text) in table {
            answers(agent, Some(token), NODES, (status, text)).unwrap();
        }
        answers(agent, Some(kept), "/v1/acl/token/self", (200, kept)).unwrap();
    }

    let client = host.http().showing(Some(revoked)).with_time_out(LIMIT);
    let index = client.get(NODES).unwrap().header("x-consul-index").unwrap().to_owned();
    let waiting = std::thread::spawn(move || client.get(&format!("{NODES}?index={index}&wait=10m")).unwrap().status);
    delete_token(&primary, revoked);
    assert_eq!(waiting.join().unwrap(), 403);
    put(&primary, "/v1/acl/token/00000000-0000-0000-0000-000000000002", &json!({"Policies": [{"Name": "kept"}]}));
    wait_for_answer(&host, None, NODES, (200, "secondary"));

    primary.kill();
    for agent in [&secondary, &host] {
        answers(agent, Some(unused), NODES, (500, "cannot be checked")).unwrap();
        wait::hold("a known token keeps working", WATCH, || answers(agent, Some(kept), NODES, (200, "secondary")));
    }
    let mut secondary = secondary;
    secondary.kill();
    start_alone(&mut secondary);
    wait_for_answer(&secondary, None, "/v1/status/leader", (200, "127.0.0.1"));
    answers(&secondary, None, NODES, (500, "cannot be checked")).unwrap();
}

#[test]
fn a_datacenter_that_lacks_a_global_token_is_unavailable_and_not_empty() {
    let primary = server();
    let global = token(&primary, "reads", READS);
    let local = create_token(&primary, &json!({"Policies": [{"Name": "reads"}], "Local": true}));
    create_query(
        &primary,
        &json!({"Name": "web", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}}),
    );
    // Without a primary datacenter, it refuses the same tokens as a secondary that is cut off.
    let join = format!("-retry-join-wan={}", primary.address(primary.ports.serf_wan));
    let other = unstarted_server("other").argument("-datacenter=dc2").argument(join).started();
    register(&other, "a", "copied");
    put(&primary, "/v1/agent/token/dns", &json!({"Token": global}));
    let host = sidecar("host", &primary).argument(own_token("default", global)).argument(own_token("dns", MANAGEMENT));
    let host = host.argument(r#"-hcl=cache { remote = ["dc2:copied"] }"#).started();

    for agent in [&primary, &host] {
        for (token, path, expected) in [
            (global, "/v1/health/service/web?dc=dc2", (503, "lacks a global token")),
            (global, "/v1/query/web/execute", (503, "lacks a global token")),
            (local, "/v1/health/service/web?dc=dc2", (403, "ACL not found")),
            (local, "/v1/query/web/execute", (200, r#""Nodes":[]"#)),
        ] {
            wait_for_answer(agent, Some(token), path, expected);
        }
    }

    // The host reads its copy with its next token, which both datacenters have.
    wait_for_answer(&host, Some(global), "/v1/health/service/copied?dc=dc2&stale", (200, "192.0.2.1"));
    doctor::wait_for(&primary, &[("error remote-lookup server", "lacks a global token")]);
}

#[test]
fn a_remote_copy_gives_each_caller_what_the_other_datacenter_would() {
    let mut primary = server();
    for (node, service) in [("a", "whole"), ("a", "part"), ("b", "part")] {
        register(&primary, node, service);
    }
    let dns = token(&primary, "dns", r#"service_prefix "" { policy = "read" } node "a" { policy = "read" }"#);
    put(&primary, "/v1/acl/policy", &json!({"Name": "there", "Rules": READS, "Datacenters": ["dc2"]}));
    let other_datacenter = create_token(&primary, &json!({"Policies": [{"Name": "there"}]}));
    let secondary = secondary(&primary).started();
    let host = bare_sidecar("host", &secondary).argument("-datacenter=dc2").argument(own_token("dns", dns));
    let host = host.argument(own_token("agent", token(&primary, "agent", r#"node "host" { policy = "write" }"#)));
    let host = host.argument(r#"-hcl=cache { remote = ["dc1:whole", "dc1:part"] }"#).started();
    let path = |service: &str| format!("/v1/health/service/{service}?dc=dc1&stale");
    let count =
        |token, service| Ok::<_, String>(host.http().showing(token).json(&path(service))?.as_array().unwrap().len());
    wait::until("the incomplete copy is reported", LIMIT, || {
        wait::ensure(host.log().contains("sees all instances"), || host.log())
    });
    wait::hold("the copies hide nothing, and show no more", WATCH, || {
        let found = [Some(MANAGEMENT), Some(dns), Some(other_datacenter), None]
            .map(|token| [count(token, "whole"), count(token, "part")]);
        wait::ensure(found == [[1, 2], [1, 1], [0, 0], [0, 0]].map(|row| row.map(Ok)), || format!("{found:?}"))
    });

    primary.kill();
    assert_eq!([count(Some(MANAGEMENT), "whole"), count(Some(dns), "part")], [Ok(1), Ok(1)]);
    assert!(count(Some(MANAGEMENT), "part").is_err());
    assert_eq!(host.dns().ports("whole.service.dc1.consul").unwrap(), [80]);
}
