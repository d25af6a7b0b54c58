//! Checks the permission that each endpoint requires, as defined in the table of endpoints.
//!
//! Requests for another datacenter are not checked here but there, because their token may be valid only there. Until
//! they are forwarded, this node treats the caller as one without any permissions.

use std::sync::Arc;

use lictor_acl::{AuthenticatedCaller, Level, Resource};
use lictor_backend::routes::Route;
use lictor_telemetry::metrics::consul::RESOLVE_TOKEN;

use super::{Context, Failure, context::requested_datacenter, route::Request};

/// The permission that an endpoint requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guard {
    /// None: the endpoint reveals no more than the servers and datacenters, or it is needed to get a token.
    Open,
    /// A valid token, or a default policy that allows everything. The endpoint reveals little, but not to everyone.
    Member,
    /// A permission for a resource without names.
    Needs(Resource, Level),
    /// A permission for this agent.
    OwnAgent(Level),
    /// A permission for this agent's node.
    OwnNode(Level),
    /// A permission for the resource named in the path.
    Parameter(Resource, Level),
    /// None for the request itself. Rows that the caller may not see are omitted.
    Filtered,
    /// The permission for the resulting command. The server that proposes it decides.
    Written,
    /// A permission for the requested object, which the handler determines.
    CheckedByHandler,
}

/// Whether the request will be forwarded to another datacenter.
fn is_for_other_datacenter(context: &Context, request: &Request) -> bool {
    let datacenter = requested_datacenter(&request.query);
    !datacenter.is_empty() && !context.is_own_datacenter(datacenter) && Route::of(&request.target).crosses_datacenters
}

/// The datacenter to which the request is forwarded immediately, because its endpoint checks a
/// permission first and that must happen there.
pub(super) fn forwarding_datacenter<'a>(context: &Context, guard: Guard, request: &'a Request) -> Option<&'a str> {
    use Guard::{CheckedByHandler, Filtered, Open, Written};
    let is_left_to_handler = matches!(guard, Filtered | CheckedByHandler | Open | Written);
    (!is_left_to_handler && is_for_other_datacenter(context, request)).then(|| requested_datacenter(&request.query))
}

/// Identifies the caller and checks its permission.
///
/// # Errors
/// 403: the token does not exist or lacks the permission. 500: the token cannot be resolved.
pub(super) async fn authorize_request(
    context: &Context,
    guard: Guard,
    request: &Request,
) -> Result<Arc<AuthenticatedCaller>, Failure> {
    if guard == Guard::Open {
        // Open endpoints do not report an invalid token.
        return Ok(context
            .authority
            .identify_locally(&request.token)
            .unwrap_or_else(|| context.authority.denied_caller()));
    }
    if is_for_other_datacenter(context, request) {
        return Ok(context.authority.denied_caller());
    }

    let resolving = context.authority.is_enabled().then(|| RESOLVE_TOKEN.time());
    let caller = match context.authority.identify_locally(&request.token) {
        Some(caller) => caller,
        None => {
            let _lease = context.memory.call(request, false)?;
            context.authority.identify_for(&request.token, request.claimant).await?
        }
    };
    drop(resolving);

    let rights = &caller.rights;
    let node_name = context.settings.identity.node_name.as_str();
    match guard {
        Guard::Open | Guard::Filtered | Guard::Written | Guard::CheckedByHandler => {}
        Guard::Member => {
            if caller.is_anonymous() && !context.authority.settings().allows_by_default {
                // The response contains information about the servers, so the permission for these applies.
                rights.require(Resource::Operator, Level::Read, "")?;
            }
        }
        Guard::Needs(resource, level) => rights.require(resource, level, "")?,
        Guard::OwnAgent(level) => rights.require(Resource::Agent, level, node_name)?,
        Guard::OwnNode(level) => rights.require(Resource::Node, level, node_name)?,
        Guard::Parameter(resource, level) => rights.require(resource, level, &request.parameter)?,
    }
    Ok(caller)
}
