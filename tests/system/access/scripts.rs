//! Who may register a check that runs a program.

use std::time::Duration;

use lictor_tests::{
    agent::Agent,
    http,
    namespaces::{Network, enter_test},
    wait,
};
use serde_json::{Value, json};

const MANAGEMENT: &str = "9e1d1e4f-0000-4000-8000-000000000001";

fn acl(policy: &str, tokens: &str) -> String {
    format!(
        r#"-hcl=acl {{ enabled = true default_policy = "{policy}" tokens {{ initial_management = "{MANAGEMENT}" {tokens} }} }}"#
    )
}

/// Whether the agent takes the check in each form of a registration.
fn takes(client: &http::Client, headers: &[(&str, &str)], check: &Value) -> [bool; 3] {
    let mut named = check.clone();
    named["Name"] = json!("named");
    let registrations = [
        ("check", named),
        ("service", json!({"Name": "web", "Checks": [{"TTL": "1h"}, check]})),
        ("service", json!({"Name": "db", "Port": 1, "Connect": {"SidecarService": {"Check": check}}})),
    ];
    registrations.map(|(kind, body)| {
        let answer =
            client.send("PUT", &format!("/v1/agent/{kind}/register"), headers, body.to_string().as_bytes()).unwrap();
        assert!(
            answer.status == 200 || (answer.status == 403 && answer.text().contains(" refused: ")),
            "{}",
            answer.text()
        );
        answer.status == 200
    })
}

fn script() -> Value {
    json!({"Args": ["true"], "Interval": "1h"})
}

#[test]
fn a_script_from_another_host_needs_its_own_token_under_acls_that_deny() {
    if !enter_test() {
        return;
    }
    let network = Network::of(1);
    let lent = format!(r#"default = "{MANAGEMENT}""#);
    for (settings, token, is_taken) in [
        ("-hcl=acl { enabled = false }".to_owned(), Some(MANAGEMENT), false),
        (acl("allow", ""), Some(MANAGEMENT), false),
        (acl("deny", &lent), None, false),
        (acl("deny", ""), Some(MANAGEMENT), true),
    ] {
        let agent =
            Agent::server("server", 1).on(&network.hosts[0]).argument("-enable-script-checks").argument(&settings);
        let agent = agent.with_token(MANAGEMENT).started();
        let client = agent.http().showing(token);

        let in_container = json!({"Args": ["true"], "DockerContainerID": "c", "Interval": "1h"});
        let writing = json!({"HTTP": "http://127.0.0.1:1/", "Method": "PUT", "Interval": "1h"});
        for check in [script(), in_container, writing] {
            assert_eq!(
                takes(&client, &[("X-Forwarded-For", "127.0.0.1")], &check),
                [is_taken; 3],
                "{settings} {check}"
            );
        }
        assert_eq!(agent.http().json("/v1/agent/checks").unwrap() != json!({}), is_taken, "{settings}");
        assert_eq!(
            takes(&client, &[], &json!({"HTTP": "http://127.0.0.1:1/", "Interval": "1h"})),
            [true; 3],
            "{settings}"
        );
    }
}

#[test]
fn a_program_on_the_host_needs_no_token_unless_it_is_a_reverse_proxy() {
    let agent = Agent::dev("open").argument("-enable-script-checks").started();
    assert_eq!(takes(&agent.http(), &[("X-Forwarded-For", "203.0.113.9")], &script()), [false; 3]);
    assert_eq!(takes(&agent.http(), &[], &script()), [true; 3]);
}

#[test]
fn no_address_is_local_at_an_agent_that_relays_for_other_hosts() {
    if !enter_test() {
        return;
    }
    for (settings, is_taken) in [
        ("service_proxy { enabled = true }", true),
        (r#"service_proxy { forward { "0.0.0.0:5432" = "db" } }"#, false),
        (r#"agentless { checks = true networks = ["127.0.0.0/8"] }"#, false),
        ("mesh { enabled = true }", false),
    ] {
        let agent =
            Agent::dev("relay").argument("-enable-script-checks").argument(format!("-hcl={settings}")).started();
        if settings.starts_with("mesh") {
            wait::until("the mesh is on", Duration::from_secs(40), || {
                agent.http().json("/v1/agent/connect/ca/leaf/web")
            });
        }
        assert_eq!(takes(&agent.http(), &[], &script()), [is_taken; 3], "{settings}");
    }
}

#[test]
fn a_sidecar_without_a_view_takes_a_registered_proxy_for_a_running_mesh() {
    let mut agent = Agent::sidecar("alone").argument("-enable-script-checks");
    agent.start();
    wait::until("the agent answers", Duration::from_secs(20), || agent.http().json("/v1/agent/self"));
    let register = |path: &str, body: Value| {
        agent.http().send("PUT", &format!("/v1/agent/{path}/register"), &[], body.to_string().as_bytes()).unwrap()
    };
    let check = json!({"Name": "script", "Args": ["true"], "Interval": "1h"});
    assert_eq!(register("check", check.clone()).status, 200);

    let service = json!({"Name": "db", "Port": 1, "Connect": {"SidecarService": {}}});
    assert_eq!(register("service", service).status, 200);
    let refused = register("check", check);
    assert!(refused.status == 403 && refused.text().contains("the mesh"), "{}", refused.text());
}
