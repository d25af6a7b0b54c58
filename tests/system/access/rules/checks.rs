//! What a check may read, and which checks a restarted agent runs.

use std::fs;

use lictor_acl::Credential;
use lictor_proto::client::Client as RpcClient;
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, CheckDefinition, Node, Origin, Service},
};
use lictor_tests::mocks::web::Web;

use super::*;

const CHECKS: &str = "/v1/agent/checks";

fn wait_for_output(agent: &Agent, check: &str, output: &str) {
    wait::until(&format!("{check} says {output:?}"), LIMIT, || {
        let found = agent.http().json(CHECKS)?[check]["Output"].clone();
        wait::ensure(found.as_str().is_some_and(|found| found.contains(output)), || found.to_string())
    });
}

#[test]
fn an_alias_sees_what_its_registration_may_also_after_a_restart() {
    let server = server();
    let check = json!({"Name": "database", "ServiceID": "payments", "Status": "critical", "Output": "hunter2"});
    let instance = json!({"Node": "vault", "Address": "192.0.2.1", "Service": {"Service": "payments"}, "Check": check});
    put(&server, "/v1/catalog/register", &instance);
    let weak = token(&server, "weak", r#"service "weak" { policy = "write" }"#);
    let strong = token(&server, "strong", r#"service_prefix "" { policy = "write" } node "vault" { policy = "read" }"#);
    let mut sidecar = sidecar("host", &server).started();
    for (name, token) in [("weak", weak), ("strong", strong)] {
        let service = json!({"Name": name, "Check": {"AliasNode": "vault", "AliasService": "payments"}});
        sidecar.http().showing(Some(token)).put("/v1/agent/service/register", &service).unwrap();
    }
    wait_for_output(&sidecar, "service:strong", "hunter2");
    wait_for_output(&sidecar, "service:weak", "Node vault could not be found");

    sidecar.kill();
    let mut changed = instance;
    changed["Check"]["Output"] = json!("hunter3");
    put(&server, "/v1/catalog/register", &changed);
    sidecar = sidecar.started();
    wait_for_output(&sidecar, "service:strong", "hunter3");
    wait_for_output(&sidecar, "service:weak", "Node vault could not be found");
    delete_token(&server, strong);
    wait_for_output(&sidecar, "service:strong", "Node vault could not be found");
}

#[test]
fn the_health_of_a_service_outlives_the_token_of_its_registration() {
    let server = server();
    let web = token(&server, "web", r#"service "web" { policy = "write" }"#);
    let sidecar = sidecar("host", &server).started();
    let alias = json!({"ID": "alias", "Name": "web", "Check": {"AliasService": "web"}});
    for service in [json!({"Name": "web", "Check": {"TTL": "1h"}}), alias] {
        sidecar.http().showing(Some(web)).put("/v1/agent/service/register", &service).unwrap();
    }
    delete_token(&server, web);
    for (update, expected) in [("pass", ["alias", "web"].as_slice()), ("fail", &[])] {
        put(&sidecar, &format!("/v1/agent/check/{update}/service:web"), &json!({}));
        wait::until(&format!("{expected:?} pass"), LIMIT, || {
            let passing = server.passing("web")?;
            wait::ensure(passing == expected, || format!("{passing:?}"))
        });
    }
}

/// Writes a check for `host` as its agent would, with a token for the service only.
fn plant(server: &Agent, token: &str, id: &str, runs: CheckDefinition) {
    let service = Service { id: "web".into(), name: "web".into(), origin: Origin::Agent, ..Service::default() };
    let runs = Some(Box::new(CheckDefinition { interval: Duration::from_millis(100), ..runs }));
    let check = Check { id: id.into(), service_id: "web".into(), runs, origin: Origin::Agent, ..Check::default() };
    let node = Node { name: "host".into(), address: "127.0.0.1".into(), ..Node::default() };
    let command = Registration { node, skip_node_update: true, service: Some(service), checks: vec![check] };
    let address = server.address(server.ports.server).to_string();
    let command = Command::Register(Box::new(command));
    let write = async { RpcClient::new().write(&address, &command, &Credential::new(token)).await };
    assert!(tokio::runtime::Runtime::new().unwrap().block_on(write).unwrap().outcome.is_done());
}

#[test]
fn a_restarted_agent_runs_only_what_was_registered_with_it() {
    let server = server();
    let target = Web::start("reached");
    let web = token(&server, "web", r#"service "web" { policy = "write" }"#);
    let mut sidecar = sidecar("host", &server).argument("-enable-script-checks").started();
    let url = format!("http://127.0.0.1:{}/health", target.port);
    let own = [
        json!({"CheckID": "own-script", "Args": ["echo", "ran"], "Interval": "100ms"}),
        json!({"CheckID": "own-request", "HTTP": url, "Interval": "100ms"}),
    ];
    put(&sidecar, "/v1/agent/service/register", &json!({"Name": "own", "Checks": own}));
    let marker = sidecar.directory().join("marker");
    for loses_its_directory in [false, true] {
        sidecar.kill();
        let script_args = vec!["touch".into(), marker.to_str().unwrap().into()];
        plant(&server, web, "script", CheckDefinition { script_args, ..CheckDefinition::default() });
        plant(&server, web, "request", CheckDefinition { http: url.as_str().into(), ..CheckDefinition::default() });
        if loses_its_directory {
            fs::remove_dir_all(sidecar.data_directory()).unwrap();
        } else {
            // With its journal, the agent would take nothing from the registry.
            fs::remove_file(sidecar.data_directory().join("registrations.journal")).unwrap();
        }
        let status = if loses_its_directory { 503 } else { 429 };
        target.set_health(status);
        sidecar = sidecar.started();
        ["script", "request"].iter().for_each(|check| wait_for_output(&sidecar, check, "no proof"));
        wait_for_output(&sidecar, "own-script", if loses_its_directory { "no proof" } else { "ran" });
        wait_for_output(&sidecar, "own-request", &format!("health: {status}"));
        assert!(!marker.exists());
    }
}
