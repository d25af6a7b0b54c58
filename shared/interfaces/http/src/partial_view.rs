//! Questions about data that a partial view does not have (`catalog_copy`).
//!
//! [`Source`] decides who answers. While a copy is on its way, a server does.

use lictor_base::query::encode;
use lictor_reads::{Source, forwarded_near};
use lictor_registry::{model::Index, state::Topic};

use super::{Context, Failure, answer::Answer, params::Options, read::Read, remote, route::Request};

/// Answers a question if the view cannot. `None` means that the view can, possibly after waiting for a copy.
pub(super) async fn answer(
    context: &Context,
    request: &Request,
    question: &Read,
    options: &Options,
) -> Result<Option<Answer>, Failure> {
    let state = context.reader.load_full();
    let source = Source::of(&state, &question.topics, Some(&request.caller.rights));
    let has_dependencies =
        !state.is_partial() || question.dependencies.iter().flatten().all(|topic| state.covers(topic));
    let can_be_copied = match source {
        Source::View if has_dependencies => return Ok(None),
        Source::View => question.topics.iter().all(Topic::can_be_copied),
        Source::Copy => true,
        Source::Server | Source::Hidden => false,
    };

    // A blocking query is better held here, where it costs the servers nothing. With floors, a server's index may be
    // lower than an index that this node has already returned.
    let can_wait = (options.index > Index(0) || state.has_floors()) && has_dependencies;
    let has_servers = context.backend.contact().known_leader;
    let asks_server = !can_be_copied || (has_servers && !can_wait);
    let answered = if asks_server { Some(ask_server(context, request).await) } else { None };
    if source == Source::Copy {
        question.topics.iter().for_each(|topic| context.reader.request_copy_later(topic));
    }

    match answered {
        None => {}
        // Without servers, the view still has the rows, if not their order.
        Some(Err(Failure::Backend(_))) if can_be_copied => {}
        Some(answered) => return answered.map(Some),
    }

    for topic in &question.topics {
        context.backend.copy(&context.reader, topic).await?;
    }
    Ok(None)
}

/// Lets a server answer. If the answer is sorted by distance from this agent or from the client, the request names that node.
pub(super) async fn ask_server(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let near = request.query.get("near").unwrap_or_default();
    let Some(near) = forwarded_near(near, &context.settings.identity.node_name, request.client) else {
        return remote::fetch(context, request).await;
    };

    let (path, _) = request.target.split_once('?').unwrap_or((&request.target, ""));
    let others = request.query.pairs().filter(|(name, _)| *name != "near");
    let pairs =
        others.chain([("near", near.as_str())]).map(|(name, value)| format!("{}={}", encode(name), encode(value)));
    let target = format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"));
    remote::fetch_target(context, request, target).await
}
