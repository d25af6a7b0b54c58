//! Shows the tokens of prepared queries to callers with `acl:write`.
//!
//! A sidecar's view has only placeholders for them. So a server answers such a caller if a requested query has a token,
//! and the sidecar passes the response on without storing it. Without a server, the caller gets the placeholder.

use http::StatusCode;
use lictor_acl::{Level, Resource, Rights};
use lictor_registry::state::{State, Topic};

use crate::{Context, Failure, answer::Answer, read::Read, remote, route::Request};

/// Whether a caller with these permissions sees the tokens. Without access control, no caller has proved a permission.
pub(crate) fn are_shown(context: &Context, rights: &Rights) -> bool {
    context.authority.is_enabled() && rights.allow(Resource::Acl, Level::Write, "")
}

/// The question for definitions of queries. Responses that should contain tokens are not cached.
pub(crate) fn question(context: &Context, request: &Request, topic: Topic) -> Read {
    if are_shown(context, &request.caller.rights) { Read::uncached(vec![topic]) } else { Read::unfiltered(topic) }
}

/// Returns the response of a server if `from_view` would lack a token that the caller may see. `has_token` tells whether
/// a requested query has one.
pub(crate) async fn answer(
    context: &Context,
    request: &Request,
    has_token: impl Fn(&State) -> bool,
    from_view: impl Future<Output = Result<Answer, Failure>>,
) -> Result<Answer, Failure> {
    if context.is_server() || !are_shown(context, &request.caller.rights) {
        return from_view.await;
    }
    if has_token(&context.reader.load_full()) {
        return match ask_server(context, request).await {
            Some(answer) => Ok(answer),
            None => from_view.await,
        };
    }
    // While the read waits for the leader's index or for a change, a query may get a token.
    let answer = from_view.await?;
    if has_token(&context.reader.load_full()) {
        return Ok(ask_server(context, request).await.unwrap_or(answer));
    }
    Ok(answer)
}

/// `None` after any failure, which includes the refusal of a server whose version does not list queries for sidecars.
async fn ask_server(context: &Context, request: &Request) -> Option<Answer> {
    if !context.backend.contact().known_leader {
        return None;
    }
    Box::pin(remote::fetch(context, request)).await.ok().filter(|answer| answer.status() == StatusCode::OK)
}
