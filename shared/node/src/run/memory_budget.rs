//! Finds how much memory this agent may use.

use lictor_config::{Config, http::Limits};
use lictor_net::limits::Budget;
use lictor_sys::host;

/// Sets the budget of the process. Call it before any pool or cache is created.
pub(super) fn install(config: &Config) {
    let (bytes, source) = find(config);
    let per_client = Budget::install(bytes, config.is_server()).per_client();
    tracing::info!(mib = bytes >> 20, source, per_client_mib = per_client >> 20, "memory budget");

    let least = Budget::least(config.is_server());
    if bytes < least {
        tracing::warn!(mib = bytes >> 20, source, least_mib = least >> 20, "too little memory for this agent");
    }

    let wanted = config.http_limits.memory_per_client;
    let is_raised = wanted > Limits::default().memory_per_client && wanted != usize::MAX;
    if is_raised && wanted > per_client {
        tracing::warn!(wanted, per_client, "the memory budget has no room for limits.request_memory_per_client");
    }
}

/// The bytes, and where they come from.
fn find(config: &Config) -> (usize, &'static str) {
    if let Some(bytes) = config.memory_budget {
        return (bytes, "limits.memory_budget");
    }

    let of_machine = host::physical_memory().unwrap_or(u64::MAX);
    let (bytes, source) = match host::memory_limit() {
        Some(limit) if limit < of_machine => (limit, "cgroup"),
        _ => (of_machine, "machine"),
    };
    (usize::try_from(bytes).unwrap_or(usize::MAX), source)
}
