//! Ends the tokens of a host that `force-leave -prune` has taken from the pool, or says why they stay.

use std::time::Duration;

use lictor_acl::{Level, Resource};
use lictor_backend::Fetch;
use lictor_base::{query::encode, text::shell_word};
use lictor_registry::{
    command::{AccessCommand, Command},
    model::Key,
    state::AccessRow,
};
use uuid::Uuid;

use super::HostRow;
use crate::{Context, Failure, answer::MAX_BUFFERED_BYTES, remote::HOSTS, route::Request};

const LOOKUP_LIMIT: Duration = Duration::from_secs(5);

/// What has become of the issued tokens of a pruned member.
pub(crate) enum Pruned {
    NoTokens,
    TokensEnded,
    /// With a warning for the operator.
    TokensStay(String),
}

pub(crate) async fn end_pruned_host(context: &Context, request: &Request, name: &str) -> Result<Pruned, Failure> {
    let may_end = request.caller.rights.allow(Resource::Acl, Level::Write, "");
    let remove = format!("lictor hosts remove {}", shell_word(name));
    let tokens = match issued_tokens(context, request, name).await {
        Ok(tokens) if tokens.is_empty() => return Ok(Pruned::NoTokens),
        Ok(tokens) => tokens,
        Err(error) if may_end && has_node_token(context, name) => return Err(error),
        // Operators also prune while the servers are gone.
        Err(error) => {
            return Ok(Pruned::TokensStay(format!(
                "no tokens were ended ({error}). For an invited host, run `{remove}`"
            )));
        }
    };

    if !may_end {
        return Ok(Pruned::TokensStay(format!(
            "the host's tokens stay valid. To end them, run `{remove}` with acl:write"
        )));
    }
    if let Some(member) = context.members.members().iter().find(|member| Key::new(&member.name) == Key::new(name)) {
        let reason = if member.status.is_running() { "still counts as alive" } else { "has another spelling" };
        return Err(Failure::Conflict(format!(
            "The member {:?} {reason}, so it was not pruned, and its tokens stay valid. To end them, run `{remove}`",
            member.name
        )));
    }

    let rows = tokens.into_iter().map(AccessRow::TokenGone).collect();
    context.write(request, Command::Access(AccessCommand::Remove(rows))).await?;
    Ok(Pruned::TokensEnded)
}

async fn issued_tokens(context: &Context, request: &Request, name: &str) -> Result<Vec<Uuid>, Failure> {
    if !context.authority.is_enabled() {
        return Ok(Vec::new());
    }
    if context.is_server() {
        let state = context.reader.base();
        let tokens = state.current_host(name).into_iter().flat_map(|host| &host.tokens);
        return Ok(tokens.map(|token| token.accessor).collect());
    }

    let fetch = Fetch {
        method: "GET".into(),
        path_and_query: format!("{HOSTS}/{}?stale", encode(name)),
        token: request.token.clone(),
        any_server: true,
        limit: LOOKUP_LIMIT,
        claimant: request.claimant,
        ..Fetch::default()
    };
    let fetched = context.backend.fetch(fetch).await?;
    let status = fetched.status;
    match serde_json::from_slice::<HostRow>(&fetched.whole(MAX_BUFFERED_BYTES).await?) {
        Ok(host) => Ok(host.tokens.iter().filter_map(|token| token.accessor.parse().ok()).collect()),
        Err(_) if status == 409 => Ok(Vec::new()),
        Err(_) => {
            Err(Failure::Rejected(format!("a server has answered the request for the host with status {status}")))
        }
    }
}

/// Whether a token has the grants of an issued one.
fn has_node_token(context: &Context, name: &str) -> bool {
    let state = context.reader.load();
    let mut identities = state.access_tokens().filter(|token| token.is_local).flat_map(|token| &token.grants.nodes);
    identities.any(|identity| Key::new(&identity.node) == Key::new(name))
}
