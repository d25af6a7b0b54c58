//! Services without an agent on their host.

mod check_tags;
mod checks;
mod esm;
mod load_balancer;
mod registrations;

use std::time::Duration;

use lictor_tests::{
    agent::{Agent, texts},
    binary,
    cluster::Cluster,
    tier, wait,
};
use serde_json::{Value, json};

use crate::access::rules::{put, token};

const LIMIT: Duration = Duration::from_secs(40);
const REGISTRATIONS: &str = "registrations = true";
const CHECKS: &str = r#"checks = true networks = ["127.0.0.1/32"]"#;
/// No interface has it, so it counts as another host.
const OTHER_HOST: &str = "127.0.9.9";
const WRITES_WEB: &str = r#"service "web" { policy = "write" } node_prefix "" { policy = "read" }"#;

/// A cluster from `init`, whose agents all have these settings.
fn cluster(servers: usize, sidecars: usize, settings: &str) -> Cluster {
    Cluster::init_with(&binary::path("lictor"), servers, sidecars, |agent| {
        let agent = agent.with_config_directory();
        agent.write_file("agentless.hcl", &format!("agentless {{ {settings} }}"));
        agent
    })
}

fn configure(agent: &Agent, settings: &str) {
    agent.write_file("agentless.hcl", &format!("agentless {{ {settings} }}"));
    put(agent, "/v1/agent/reload", &Value::Null);
}

/// Waits until the response to a read contains a text.
#[track_caller]
fn wait_for(agent: &Agent, path: &str, text: &str) {
    wait::until(text, LIMIT, || {
        let body = agent.http().get(path)?.text();
        wait::ensure(body.contains(text), || body)
    });
}

fn has_in_dns(agent: &Agent, service: &str, count: usize) -> Result<(), String> {
    let ports = agent.dns().over_tcp().ports(&format!("{service}.service.consul"))?;
    wait::ensure(ports.len() == count, || format!("{} has {} instances: {ports:?}", agent.name, ports.len()))
}

#[track_caller]
fn wait_in_dns(agent: &Agent, service: &str, count: usize) {
    wait::until(&format!("{count} instances of {service}"), LIMIT, || has_in_dns(agent, service, count));
}
