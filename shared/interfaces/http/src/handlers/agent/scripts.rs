//! No program runs for an unknown caller: a script from another host needs a token, under ACLs that deny.

use std::net::IpAddr;

use lictor_registry::model::{CheckDefinition, Index};
use lictor_sys::interfaces::has_address;

use crate::{
    Context, Failure,
    route::{Origin, Request},
};

const SCRIPT: Failure = Failure::Forbidden(
    "Script refused: a check from another host may run a program only with a token of its own, under ACLs with default_policy = \
     \"deny\". Register it on the agent's host, or in a configuration file",
);
const RELAYED: Failure = Failure::Forbidden(
    "Script refused: other hosts can send requests from this one, by the service proxy, the mesh or agentless checks. So a check \
     may run a program only with a token of its own, under ACLs with default_policy = \"deny\". Register it at a unix socket, or \
     in a configuration file",
);
const WRITING_CHECK: Failure = Failure::Forbidden(
    "Check refused: with enable_script_checks, a check from another host may send PUT only with a token of its own, under ACLs with \
     default_policy = \"deny\". Use another method, or enable_local_script_checks",
);

pub(super) fn authorize(context: &Context, request: &Request, checks: &[&CheckDefinition]) -> Result<(), Failure> {
    // The agent refuses the scripts itself, with Consul's message.
    if !context.agent.runs_scripts_of_clients() {
        return Ok(());
    }

    let has_script = checks.iter().any(|check| !check.script_args.is_empty());
    // Such a check could register a script, from this host.
    let sends_put = checks.iter().any(|check| !check.http.is_empty() && check.method.eq_ignore_ascii_case("PUT"));
    let authority = &context.authority;
    let is_known =
        || !authority.settings().allows_by_default && authority.is_authenticated(&request.token, &request.caller);
    if !(has_script || sends_put) || is_known() {
        return Ok(());
    }

    if !is_from_this_host(request) {
        return Err(if has_script { SCRIPT } else { WRITING_CHECK });
    }
    let may_be_relayed = context.agent.has_relayed() || has_mesh(context);
    if has_script && request.peer.is_some() && may_be_relayed { Err(RELAYED) } else { Ok(()) }
}

/// Whether a proxy of the mesh may run on this host. Where it forwards to is up to the catalog.
fn has_mesh(context: &Context) -> bool {
    let view = context.reader.load();
    // A stored state loses its mesh if it lacks a revocation.
    let is_unknown = view.index() == Index(0) || (view.mesh_ca().is_none() && context.reader.has_floor());
    if is_unknown {
        // An Envoy outlasts the agent that has configured it.
        return context.agent.services().iter().any(|service| service.proxied().is_some());
    }
    view.mesh_ca().is_some()
}

/// The client of a reverse proxy on this host counts by its own address, if the proxy names it.
fn is_from_this_host(request: &Request) -> bool {
    let is_own = |address: IpAddr| address.is_loopback() || has_address(address);
    let mut addresses = request.peer.into_iter().chain(request.client);
    matches!(request.origin, Origin::Client) && addresses.all(|address| is_own(address.to_canonical()))
}
