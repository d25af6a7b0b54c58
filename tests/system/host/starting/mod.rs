//! No optional part keeps an agent from starting, and no fault waits for its next start unnoticed.

mod hanging;
mod next_start;
mod one_owner;
mod optional_parts;
mod tokens;

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};

const WITHIN: Duration = Duration::from_secs(40);

fn reload(agent: &Agent) -> Result<(), String> {
    agent.http().require("PUT", "/v1/agent/reload", b"").map(drop)
}

fn wait_for_instances(agent: &Agent, service: &str, count: usize) {
    wait::until(&format!("{} finds {count} of {service}", agent.name), WITHIN, || {
        let found = agent.dns().addresses(&format!("{service}.service.consul"))?;
        wait::ensure(found.len() == count, || format!("{found:?}"))
    });
}
