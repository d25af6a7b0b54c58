//! `leave` and `force-leave`. The leader removes a server that has left the pool, so it is asked first whether the quorum allows that.

use lictor_acl::Credential;
use lictor_backend::{BackendError, ServerName, ServersChange};
use lictor_base::error_phrases::FORCE;
use lictor_gossip::{MemberStatus, tags};
use uuid::Uuid;

use super::{pool, wants_wan};
use crate::{
    Context, Failure,
    answer::Answer,
    handlers::hosts::{Pruned, end_pruned_host},
    params::switch,
    route::Request,
};

pub(crate) async fn leave(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let is_forced = switch(&request.query, "force")?;
    if context.is_server() && !is_forced {
        check_own_removal(context).await?;
    }
    context.control.leave().await?;
    Ok(Answer::empty())
}

async fn check_own_removal(context: &Context) -> Result<(), Failure> {
    // The caller needs only `agent:write`.
    let credential = context.authority.own_credential();
    let cause = match check_removal(context, context.settings.identity.node_id, &credential).await {
        // COMPAT(0.5.0): its leader does not know the request, but still keeps a voter that the quorum needs. Delete `Refused`.
        Ok(()) | Err(BackendError::Refused(_)) => return Ok(()),
        Err(BackendError::Harmful(cause)) => cause,
        // No other voter depends on this server.
        Err(_) if context.backend.peers().len() <= 1 => return Ok(()),
        Err(error) => format!("no leader confirms that the others have a quorum without it ({error}): try again"),
    };
    Err(Failure::Conflict(format!("The server keeps running, because {cause}, or {FORCE}")))
}

pub(crate) async fn force_leave(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing node name")?;
    let (pool, _) = pool(context, request)?;
    // A server that has failed in gossip may still vote. Without a leader, none is removed, and operators may tidy the pool.
    if !wants_wan(request)
        && let Some(id) = failed_server(context, name)
        && let Err(error @ BackendError::Harmful(_)) = check_removal(context, id, &request.token).await
    {
        return Err(error.into());
    }

    let left = pool.force_leave(name, request.query.has("prune"));
    // Also if the pool has forgotten the member, so that a failed request can be repeated.
    let prunes_host = request.query.has("prune") && !wants_wan(request);
    let pruned = if prunes_host { end_pruned_host(context, request, name).await? } else { Pruned::NoTokens };
    match (pruned, left) {
        (Pruned::TokensEnded, _) | (Pruned::NoTokens, Ok(())) => Ok(Answer::empty()),
        (Pruned::TokensStay(warning), Ok(())) => Ok(Answer::empty().with_warnings([warning])),
        (_, Err(error)) => Err(Failure::Rejected(format!("agent: {error}"))),
    }
}

/// The node ID of the failed server with this name. `force-leave` does not affect a member that runs.
fn failed_server(context: &Context, name: &str) -> Option<Uuid> {
    let servers = context.members.servers();
    servers.iter().find(|server| server.name == name && server.status == MemberStatus::Failed).and_then(tags::id)
}

async fn check_removal(context: &Context, node_id: Uuid, by: &Credential) -> Result<(), BackendError> {
    context.backend.change_servers(ServersChange::CheckRemoval(ServerName::Id(node_id.to_string())), by).await
}
