//! The endpoints of the service mesh. While it is off, they respond like Consul with Connect disabled.

pub(crate) mod absent;
pub(crate) mod ca;
pub(crate) mod decisions;
pub(crate) mod entries;
pub(crate) mod intention_writes;
pub(crate) mod intentions;
pub(crate) mod leaf;

use std::sync::Once;

use lictor_acl::Membership;
use lictor_base::error_phrases::MESH_OFF;
use lictor_registry::fields::DefinitionError;
use serde_json::Value;

use crate::{
    Context, Failure,
    answer::Answer,
    route::{Origin, Request},
};

/// The paths whose endpoints exist only while the mesh is on. Each has an endpoint for all other paths below it.
pub(crate) const STEMS: [&str; 2] = ["/v1/connect/", "/v1/agent/connect/"];

/// Refuses a request for such an endpoint while the mesh is off. That precedes any check of its token.
/// A host that has been removed refuses those of its agent.
pub(crate) fn require_on(context: &Context, request: &Request, endpoint: &str) -> Result<(), Failure> {
    let Some(rest) = STEMS.iter().find_map(|stem| endpoint.strip_prefix(stem)) else { return Ok(()) };
    if context.reader.load().mesh_ca().is_some() {
        // Its proxies take any other error for an outage, and would keep their identities and their connections.
        return match &**context.authority.membership() {
            Membership::Ended(reason) if request.target.starts_with(STEMS[1]) => {
                Err(Failure::NotAllowed(reason.clone()))
            }
            _ => Ok(()),
        };
    }

    static EXPLAINED: Once = Once::new();
    // A stored state that lacks a revocation has no mesh either.
    if rest.starts_with("ca/") && !context.reader.has_floor() {
        EXPLAINED.call_once(|| {
            tracing::warn!(
                from = request.client.map(|address| address.to_string()),
                "a client asks for certificates of the service mesh, which is off, and may wait for them: turn its use of \
                 Connect off (Traefik: connectAware = false), or give the servers mesh {{ enabled = true }}"
            );
        });
    }
    Err(off())
}

/// Any other path below [`STEMS`].
pub(crate) async fn unknown(_: &Context, _: &Request) -> Result<Answer, Failure> {
    Err(Failure::NoEndpoint)
}

pub(crate) async fn discovery_chain(context: &Context, _: &Request) -> Result<Answer, Failure> {
    if context.reader.load().mesh_ca().is_none() {
        return Err(off());
    }
    Err(Failure::Rejected("Discovery chains are not supported, because the mesh works at layer 4".into()))
}

/// Fails if a change of the mesh belongs to another datacenter, which causes the request to be forwarded there.
fn require_primary(context: &Context, request: &Request) -> Result<(), Failure> {
    match context.reader.load().mesh_ca() {
        Some(ca) if ca.is_copy() => Err(Failure::OtherDatacenter(ca.primary.to_string())),
        // Its `?dc=` may name the datacenter that has forwarded it.
        _ if request.origin == Origin::OtherDatacenter => Ok(()),
        _ => context.require_local_datacenter(request),
    }
}

fn off() -> Failure {
    Failure::Rejected(MESH_OFF.to_string())
}

fn json_body(request: &Request) -> Result<Value, Failure> {
    Ok(lictor_consul_json::parse_unambiguous(&request.body)?)
}

#[allow(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn invalid(error: DefinitionError) -> Failure {
    Failure::BadRequest(format!("Invalid request: {}", error.explain()))
}

/// A service in a query string, where Consul's clients may put its partition and its namespace before it.
fn service_parameter<'r>(request: &'r Request, name: &str) -> Result<&'r str, Failure> {
    let missing = || Failure::BadRequest(format!("required query parameter '{name}' not set"));
    request.query.filled(name).map(without_tenant).ok_or_else(missing)
}

fn without_tenant(name: &str) -> &str {
    if name == "*/*" {
        return "*";
    }
    ["default/default/", "default/"].into_iter().find_map(|tenant| name.strip_prefix(tenant)).unwrap_or(name)
}
