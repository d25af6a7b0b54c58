//! Both ends of the failover of prepared queries ([`lictor_reads::Reads::fail_over`]). Only servers are connected to other
//! datacenters, so a sidecar forwards the whole request to a server.

use bytes::Bytes;
use http::StatusCode;
use lictor_acl::Credential;
use lictor_backend::prepared::{ExecutionOptions, execute};
use lictor_consul_json::prepared::{ExecutionRow, FreshnessRow};
use lictor_reads::{FailoverRequest, Mode, ServerResult, has_no_rows};
use lictor_registry::model::{Index, PreparedQuery};

use crate::{
    Context, Failure,
    answer::{Answer, encode},
    params::{Options, switch},
    read::with_freshness,
    remote,
    route::{Origin, Request},
};

/// Asks other datacenters for a query without local instances. Returns `None` if the query has no
/// failover, or if no datacenter takes it.
pub(crate) async fn failover(
    context: &Context,
    request: &Request,
    query: &PreparedQuery,
    limit: usize,
) -> Result<Option<Answer>, Failure> {
    if !query.service.failover.names_others() || request.origin == Origin::OtherDatacenter {
        return Ok(None);
    }
    let mode = Options::parse(&request.query)?.mode;
    let question = FailoverRequest {
        passing: switch(&request.query, "passing")?,
        connect: switch(&request.query, "connect")?,
        limit,
        stale: mode.allows_stale(),
        is_consistent: mode == Mode::Consistent,
        ..FailoverRequest::stale(query)
    };
    if !context.is_server() {
        return at_sidecar(context, request, query, &question).await.map(Some);
    }

    let response = context.reads.fail_over(query, &question, &request.token, request.claimant).await?;
    let body = response.map(|response| encode(&response, request.query.has("pretty")));
    Ok(body.map(|body| Answer::json(context.reads.with_wan_addresses_of_others(body))))
}

/// Asks a server. This node's copies answer for the datacenters that cannot be reached.
async fn at_sidecar(
    context: &Context,
    request: &Request,
    query: &PreparedQuery,
    question: &FailoverRequest,
) -> Result<Answer, Failure> {
    let from_copies = async |servers| {
        let response = context.reads.fail_over_to_copies(query, question, &request.token, servers).await?;
        Some(Ok(Answer::json(encode(&response, request.query.has("pretty")))))
    };
    context.reads.ask_or_fall_back(ask_server(context, request), from_copies).await
}

async fn ask_server(context: &Context, request: &Request) -> (Result<Answer, Failure>, ServerResult) {
    let mut result = ServerResult::Failed;
    let inspect = |body: Bytes| {
        result = if has_no_rows(&body) { ServerResult::Empty } else { ServerResult::Final };
        context.reads.with_wan_addresses_of_others(body)
    };
    let answer = match remote::fetch_from_any(context, request).await {
        Ok(answer) if answer.status() == StatusCode::OK => answer.map_body(inspect).await,
        failed => failed,
    };
    (answer, result)
}

/// Executes a query for a server of another datacenter.
pub(crate) async fn answer(context: &Context, body: &[u8], token: &Credential) -> Result<Answer, Failure> {
    let caller = context.authority.identify(token).await?;
    let question: FailoverRequest =
        serde_json::from_slice(body).map_err(|error| Failure::BadRequest(format!("Request decode failed: {error}")))?;
    let mode = if question.stale { Mode::Stale(None) } else { Mode::Leader };
    context.reads.usage.count(&question.service.service, lictor_usage::Interface::Wan, caller.accessor);
    let freshness = context.reads.ensure(mode).await?;
    // The view may now have the revocation of the token.
    let caller = context.authority.identify(token).await?;

    let options = ExecutionOptions {
        passing: question.passing,
        connect: question.connect,
        limit: question.limit,
        protection: context.reads.settings.protection,
        rights: Some(&caller.rights),
        ..ExecutionOptions::default()
    };
    let query = question.query();

    let state = context.reader.load_full();
    let instances = execute(&state, &query, &options, &mut rand::rng());
    let instances = instances.into_iter().map(|instance| &**instance);
    let row = FreshnessRow::new(Index(state.index().0.max(1)), freshness.contact, freshness.consistency.name());
    let body = encode(&ExecutionRow::new(&query, instances, context.datacenter(), row), false);
    Ok(with_freshness(Answer::json(body), mode, freshness))
}
