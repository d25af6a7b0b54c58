//! A node moves or gets another name only with a token that may write it.

use lictor_tests::agent::texts;

use super::*;

fn has_node(server: &Agent, service: &str, expected: &str) -> Result<(), String> {
    let instances = server.http().json(&format!("/v1/health/service/{service}?passing"))?;
    let found = [texts(&instances, "/Node/Node"), texts(&instances, "/Node/Address")].concat().join(" ");
    wait::ensure(found == expected, || format!("{service} is at {found:?}"))
}

#[test]
fn an_agent_without_a_token_takes_no_node() {
    const ID: &str = "7d1f6c1e-1111-4222-8333-444455556666";
    let server = server();
    register(&server, "db", "postgres");
    let vault = json!({"Node": "vault", "ID": ID, "Address": "192.0.2.2", "Service": {"Service": "vault"}});
    put(&server, "/v1/catalog/register", &vault);
    let by_name = bare_sidecar("db", &server).started_unsettled();
    // A token for its own name is not enough.
    let _by_id = sidecar("other", &server).argument(format!("-node-id={ID}")).started_unsettled();
    wait_for_answer(&server, Some(MANAGEMENT), "/v1/agent/members", (200, "\"other\""));
    wait::hold("the services stay", WATCH, || {
        has_node(&server, "postgres", "db 192.0.2.1").and(has_node(&server, "vault", "vault 192.0.2.2"))
    });

    put(&by_name, "/v1/agent/token/agent", &json!({"Token": node_token(&server, "db")}));
    wait_for_answer(&server, Some(MANAGEMENT), "/v1/catalog/node/db", (200, "127.0.0.1"));
}

#[test]
fn a_host_with_a_token_for_both_names_keeps_its_checks_under_the_new_one() {
    let server = server();
    let both = token(&server, "hosts", r#"node_prefix "host-" { policy = "write" }"#);
    let mut host = bare_sidecar("host-a", &server).argument(own_token("agent", both)).started();
    let check = json!({"TCP": server.address(server.ports.http).to_string(), "Interval": "100ms"});
    put(&host, "/v1/agent/service/register", &json!({"Name": "web", "Check": check}));
    wait::until("it passes", LIMIT, || has_node(&server, "web", "host-a 127.0.0.1"));
    host.kill();
    drop(std::fs::remove_file(host.data_directory().join("last-good.state")));
    host.rename("host-b");
    host.start();
    wait::until("it passes again", LIMIT, || has_node(&server, "web", "host-b 127.0.0.1"));
    wait_for_answer(&host, Some(MANAGEMENT), "/v1/agent/checks", (200, "passing"));
    // The leader renames the node by gossip, so the host may still lack its copy, which has the tokens.
    wait::until("it has its copy", LIMIT, || host.http().require("GET", "/v1/lictor/ready?synced", b""));
    let mut server = server;
    server.kill();
    wait_for_answer(&host, Some(MANAGEMENT), "/v1/agent/checks", (200, "critical"));
}
