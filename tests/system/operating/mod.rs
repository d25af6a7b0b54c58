//! What an operator does when something is wrong: ask the doctor, ask why, see who calls, and steer traffic.

mod doctor;
mod drains;
mod everyday;
mod probes;
mod roles;
mod usage;
mod why;

use lictor_tests::{agent::Agent, wait};
use serde_json::{Value, json};

use crate::access::rules::{LIMIT, MANAGEMENT, own_token, put, register, server, sidecar, token};

const READS_CATALOG: &str = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;

/// The exit code of a command, and all that it prints.
fn run(agent: &Agent, token: &str, command: &str) -> (i32, String) {
    let token = format!("-token={token}");
    let output = agent.command(&command.split(' ').chain([token.as_str()]).collect::<Vec<_>>());
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Runs a command until it succeeds, and its output has all these texts.
fn wait_for_output(agent: &Agent, token: &str, command: &str, texts: &[&str]) -> String {
    wait::until(&format!("`{command}` prints {texts:?}"), LIMIT, || match run(agent, token, command) {
        (0, output) if texts.iter().all(|text| output.contains(text)) => Ok(output),
        (code, output) => Err(format!("{code}: {output}")),
    })
}

/// Waits until an agent's DNS has exactly these ports.
fn wait_for_ports(agent: &Agent, service: &str, expected: &[u16]) {
    wait::until(&format!("{} has {expected:?} for {service}", agent.name), LIMIT, || {
        let mut ports = agent.dns().over_tcp().ports(&format!("{service}.service.consul"))?;
        ports.sort_unstable();
        wait::ensure(ports == expected, || format!("{ports:?}"))
    });
}
