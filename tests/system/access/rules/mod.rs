//! The servers' access rules hold at every sidecar, in every copy and in every datacenter.

mod checks;
mod datacenters;
mod history;
mod holdings;
mod nodes;
mod older_servers;
mod random_reads;
mod sidecars;
mod upgrade;

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};
use serde_json::{Value, json};

pub const MANAGEMENT: &str = "9e1d1e4f-0000-4000-8000-000000000001";
/// Longest time until a change is visible, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(40);
/// How long a test watches for something that must not happen.
const WATCH: Duration = Duration::from_secs(3);
const DENY: &str = r#"-hcl=acl { enabled = true default_policy = "deny" }"#;
pub const USED_MODE: &str = r#"-hcl=catalog_copy { mode = "used" }"#;

/// The argument that gives an agent one of its tokens.
pub fn own_token(kind: &str, secret: &str) -> String {
    format!(r#"-hcl=acl {{ tokens {{ {kind} = "{secret}" }} }}"#)
}

/// A server that denies by default. The test's requests have the management token.
fn unstarted_server(name: &str) -> Agent {
    let tokens = [own_token("initial_management", MANAGEMENT), own_token("agent", MANAGEMENT)];
    tokens.into_iter().fold(Agent::server(name, 1).argument(DENY).with_token(MANAGEMENT), Agent::argument)
}

pub fn server() -> Agent {
    unstarted_server("server").started()
}

/// A sidecar of `server` without any setting of access control. It stays in the catalog when it stops.
pub fn bare_sidecar(name: &str, server: &Agent) -> Agent {
    Agent::sidecar(name).joining([&server.ports]).argument("-hcl=leave_on_terminate = false").with_token(MANAGEMENT)
}

/// The same with the server's settings, and a token for its node.
pub fn sidecar(name: &str, server: &Agent) -> Agent {
    bare_sidecar(name, server).argument(DENY).argument(own_token("agent", node_token(server, name)))
}

pub fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    let answer = wait::until(&format!("{} accepts {path}", agent.name), LIMIT, || agent.http().put(path, body));
    serde_json::from_slice(&answer.body).unwrap_or_default()
}

pub fn create_query(agent: &Agent, query: &Value) {
    let answer = agent.http().send("POST", "/v1/query", &[], query.to_string().as_bytes()).unwrap();
    assert_eq!(answer.status, 200, "{}", answer.text());
}

fn create_token(agent: &Agent, body: &Value) -> &'static str {
    put(agent, "/v1/acl/token", body)["SecretID"].as_str().unwrap().to_owned().leak()
}

/// Creates a policy, and a token with it.
pub fn token(agent: &Agent, name: &str, rules: &str) -> &'static str {
    put(agent, "/v1/acl/policy", &json!({"Name": name, "Rules": rules}));
    create_token(agent, &json!({"Policies": [{"Name": name}]}))
}

fn node_token(agent: &Agent, node: &str) -> &'static str {
    create_token(agent, &json!({"NodeIdentities": [{"NodeName": node, "Datacenter": "dc1"}]}))
}

fn token_path(agent: &Agent, secret: &'static str) -> String {
    let token = agent.http().showing(Some(secret)).json("/v1/acl/token/self").unwrap();
    format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap())
}

pub fn delete_token(agent: &Agent, secret: &'static str) {
    assert_eq!(agent.http().send("DELETE", &token_path(agent, secret), &[], b"").unwrap().status, 200);
}

/// Registers an instance on a node without an agent.
pub fn register(agent: &Agent, node: &str, service: &str) {
    let instance = json!({"Node": node, "Address": "192.0.2.1", "Service": {"Service": service, "Port": 80}});
    put(agent, "/v1/catalog/register", &instance);
}

/// Checks the status of a request, and that its body contains `text`.
fn answers(agent: &Agent, token: Option<&'static str>, path: &str, (status, text): (u16, &str)) -> Result<(), String> {
    let answer = agent.http().showing(token).get(path)?;
    let is_right = answer.status == status && answer.text().contains(text);
    wait::ensure(is_right, || format!("{path} at {}: {} {}", agent.name, answer.status, answer.text()))
}

fn wait_for_answer(agent: &Agent, token: Option<&'static str>, path: &str, expected: (u16, &str)) {
    wait::until(&format!("{path} gives {expected:?}"), LIMIT, || answers(agent, token, path, expected));
}

fn wait_for_metric(agent: &Agent, line: &str) {
    wait_for_answer(agent, Some(MANAGEMENT), "/v1/agent/metrics?format=prometheus", (200, &format!("\n{line}\n")));
}

/// Starts an agent again without a server, which it would otherwise wait for.
pub fn start_alone(agent: &mut Agent) {
    agent.start();
    wait::until("it listens", LIMIT, || agent.http().get("/v1/status/leader"));
}
