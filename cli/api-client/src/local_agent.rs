//! Decides whether an address leads to another agent than this host's.

use std::time::Duration;

use bytes::Bytes;

use crate::client::{Agent, DEFAULT_POLICY};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_BYTES: usize = 4096;

#[derive(PartialEq)]
enum Process {
    Known(Bytes),
    /// An agent of Consul.
    Unnamed,
}

/// Whether `selected` is on another host, or another agent listens on the default address. In doubt, it is false.
pub(crate) async fn is_other(selected: &Agent, default_address: &str) -> bool {
    if selected.is_on_localhost() {
        return false;
    }
    if selected.endpoint.is_remote().await {
        return true;
    }

    // Any program may listen there, so it gets no token.
    let Ok(default) = Agent::new(default_address) else { return false };
    let Some(default) = process_of(default).await else { return false };
    process_of(selected.clone()).await.is_some_and(|selected| selected != default)
}

/// `None` if no agent answers.
async fn process_of(agent: Agent) -> Option<Process> {
    let agent = agent.with_timeout(PROBE_TIMEOUT).with_body_limit(PROBE_BYTES);
    let response = agent.find("/v1/lictor/process").await.ok()?;
    if !response.headers.contains_key(DEFAULT_POLICY) {
        return None;
    }
    Some(if response.found { Process::Known(response.body) } else { Process::Unnamed })
}
