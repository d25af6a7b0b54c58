//! Finds the nodes that rely on the pings of consul-esm.
//!
//! Lictor names these nodes, and sends no pings: a healthy host behind a firewall would leave DNS.

use lictor_agent::check::{RemoteCheck, kind_name};
use lictor_registry::{
    model::{AGENTLESS_NODE, Check, Key, MIRRORED_SERF_HEALTH, Node, SERF_HEALTH, Status},
    state::State,
};

/// The metadata with the value `true` on nodes that consul-esm pings.
pub const PROBE_KEY: &str = "external-probe";
/// The check to which consul-esm writes the result of its pings. It has no definition.
pub const PING_CHECK: &str = "externalNodeHealth";
const SERVICE: &str = "consul-esm";

pub fn asks_for_pings(node: &Node) -> bool {
    node.meta.get(PROBE_KEY).is_some_and(|value| value == "true")
}

/// A consul-esm that was killed stays registered, with a critical check. Without an agent, nothing would change its status.
pub(crate) fn is_running(state: &State) -> bool {
    let is_watched = |node: &str| {
        node == AGENTLESS_NODE
            || [SERF_HEALTH, MIRRORED_SERF_HEALTH].iter().any(|id| state.node_check(node, id).is_some())
    };
    state.instances(SERVICE).any(|instance| instance.status() != Status::Critical && is_watched(&instance.node.name))
}

pub(crate) fn is_ping_check(check: &Check) -> bool {
    check.id.as_str() == PING_CHECK && check.service_id.is_empty()
}

/// Whether the node asks for pings, and it or an instance of a service that `counts` would stay healthy after the host's death.
pub(crate) fn relies_on_pings(state: &State, node: &Node, counts: impl Fn(&str) -> bool) -> bool {
    if !asks_for_pings(node) || state.node_check(&node.name, SERF_HEALTH).is_some() {
        return false;
    } else if !node.is_external() {
        // No agent runs its checks.
        return true;
    }

    let name = node.name.key();
    let is_checked = |service_id: Key| state.checks_about(&name, &service_id).any(|check| notices_silence(check));
    if is_checked(Key::default()) {
        return false;
    }
    let mut services = state.node_services(&node.name).peekable();
    services.peek().is_none() || services.any(|service| counts(&service.name) && !is_checked(service.id.key()))
}

/// A UDP check passes without a response, and one with a tag always does.
fn notices_silence(check: &Check) -> bool {
    let definition = check.any_definition();
    RemoteCheck::of(definition).is_some() && kind_name(definition) != "udp" && check.tag.is_none()
}
