//! Whenever a host stays broken, `lictor doctor` reports it. No agent can repair these faults automatically.

use std::fs;

use lictor_tests::{cluster::Cluster, doctor, installed, tier};

use super::*;
use crate::access::{rules::bare_sidecar, tls::authority::Authority};

fn set_dns_token(agent: &Agent, secret: &Value) {
    put(agent, "/v1/agent/token/dns", &json!({"Token": secret}));
}

fn path_of(token: &Value) -> String {
    format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap())
}

#[test]
fn a_new_cluster_is_well_until_its_tokens_for_dns_fail() {
    let cluster = Cluster::init(3, 1);
    let server = &cluster.servers[0];
    wait::until("nothing is wrong", LIMIT, || {
        let lines = doctor::findings(server)?;
        // Reports may be on their way, and a busy machine delays a follower. No probe may fail meanwhile.
        let is_of_probe = |line: &String| ["lookup", "write", "connection"].map(Some).contains(&line.split(' ').nth(1));
        assert!(!lines.iter().any(is_of_probe), "{lines:?}");
        wait::ensure(lines.is_empty(), || lines.join("\n"))
    });

    let limited = r#"service "web" { policy = "read" } node "other" { policy = "read" }"#;
    set_dns_token(server, &token(server, "limited", limited).into());
    set_dns_token(&cluster.servers[1], &token(server, "services", r#"service_prefix "" { policy = "read" }"#).into());
    set_dns_token(&cluster.servers[2], &"9e1d1e4f-0000-4000-8000-00000000dead".into());
    let empty = put(server, "/v1/acl/token", &json!({}));
    set_dns_token(&cluster.sidecars[0], &empty["SecretID"]);
    let expected = [
        ("error lookup server-2", "may read no node"),
        ("error lookup server-3", "does not exist"),
        ("error lookup sidecar-1", "may read no service"),
    ];
    doctor::wait_for(server, &expected);

    put(server, &path_of(&empty), &json!({"TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}));
    wait::until("only the two servers have findings", LIMIT, || {
        let lines = doctor::findings(server)?;
        wait::ensure(lines.len() == 2, || lines.join("\n"))
    });
}

#[test]
fn tokens_for_dns_are_tried_in_other_datacenters() {
    let primary = server();
    let dns = json!([{"TemplateName": "builtin/dns"}]);
    let only_here = json!([{"TemplateName": "builtin/dns", "Datacenters": ["dc1"]}]);
    let local = put(&primary, "/v1/acl/token", &json!({"TemplatedPolicies": dns, "Local": true}));
    let global = put(&primary, "/v1/acl/token", &json!({"TemplatedPolicies": only_here}));
    let mut secondary = Agent::server("secondary", 1)
        .argument("-datacenter=dc2")
        .argument(r#"-hcl=primary_datacenter = "dc1" acl { enabled = true default_policy = "deny" }"#)
        .argument(format!("-retry-join-wan={}", primary.address(primary.ports.serf_wan)));
    secondary.start();
    set_dns_token(&primary, &global["SecretID"]);
    let host = sidecar("host", &primary).argument(own_token("dns", local["SecretID"].as_str().unwrap())).started();
    let _without = sidecar("without", &primary).started();
    let expected = [
        ("error remote-lookup host", "in dc2: the token for DNS is refused: ACL not found"),
        ("warning remote-lookup server", "in dc2: the token for DNS does not see"),
        ("warning lookup without", "it has no token"),
    ];
    doctor::wait_for(&primary, &expected);

    put(&primary, &path_of(&global), &json!({"TemplatedPolicies": dns}));
    set_dns_token(&host, &global["SecretID"]);
    doctor::wait_for_none(&primary, "remote-lookup");
}

#[test]
fn a_lost_trust_shows_while_open_connections_still_work() {
    let authority = Authority::new();
    let cluster = Cluster::start_with(1, 2, |agent| {
        let own = agent.directory();
        authority.issue(&[if agent.name.starts_with("server") { "-server" } else { "-client" }]).put_into(own);
        fs::copy(authority.ca(), own.join("ca.pem")).unwrap();
        let [ca, certificate, key] = ["ca.pem", "own.pem", "own-key.pem"].map(|name| own.join(name));
        let agent = agent.argument("-hcl=verify_incoming = true verify_outgoing = true");
        agent.argument(format!("-hcl=ca_file = {ca:?} cert_file = {certificate:?} key_file = {key:?}"))
    });
    let reload = |agent: &Agent| assert_eq!(run(agent, "", "reload").0, 0);
    let write = |agent: &Agent| drop(put(agent, "/v1/kv/a", &json!(1)));
    let server = &cluster.servers[0];
    cluster.sidecars.iter().for_each(write);
    doctor::wait_for_none(server, " silent ");

    let stranger = Authority::new();
    let trusted = cluster.sidecars[0].directory().join("ca.pem");
    fs::copy(stranger.ca(), &trusted).unwrap();
    stranger.issue(&["-client"]).put_into(cluster.sidecars[1].directory());
    cluster.sidecars.iter().for_each(reload);
    let expected =
        [("error connection sidecar-1", "invalid peer certificate"), ("error connection sidecar-2", "to server-1: ")];
    doctor::wait_for(server, &expected);
    cluster.sidecars.iter().for_each(write);

    fs::copy(authority.ca(), &trusted).unwrap();
    reload(&cluster.sidecars[0]);
    doctor::wait_for_none(server, "sidecar-1");
}

#[test]
fn a_host_that_may_no_longer_write_falls_silent() {
    let server = server();
    let own = put(&server, "/v1/acl/token", &json!({"NodeIdentities": [{"NodeName": "host", "Datacenter": "dc1"}]}));
    let _host = bare_sidecar("host", &server).argument(own_token("agent", own["SecretID"].as_str().unwrap())).started();
    doctor::wait_for_none(&server, " silent ");
    put(&server, &path_of(&own), &json!({}));
    doctor::wait_for(&server, &[("warning silent host", "")]);
}

#[tier(programs)]
#[test]
fn a_clock_that_is_days_ahead_is_named_instead_of_the_certificate() {
    let Some(_) = installed::find("faketime", "faketime") else { return };
    let cluster = Cluster::init(1, 0);
    let mut host = cluster.files().invite("early");
    host.set_environment(&installed::fake_clock(("FAKETIME", "+4d".into())).unwrap());
    host.start();
    doctor::wait_for(&cluster.servers[0], &[("error clock early", "4 days ahead")]);
    doctor::wait_for_none(&cluster.servers[0], " certificate early");
}

#[test]
fn both_sides_report_a_contact_between_clusters() {
    let [one, other] = ["one", "other"].map(|name| Agent::server(name, 1).started());
    for server in [&one, &other] {
        // HTTP has the ID earlier than gossip.
        wait::until("it has stored its cluster ID", LIMIT, || {
            let log = server.log();
            wait::ensure(log.contains("cluster ID stored"), || log)
        });
    }

    let address = other.address(other.ports.serf_lan).to_string();
    assert!(!one.command(&["join", &address]).status.success());
    doctor::wait_for(&one, &[("warning other-cluster one", &address)]);
    doctor::wait_for(&other, &[("warning other-cluster other", "different clusters")]);
}
