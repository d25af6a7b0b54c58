//! Both ends of the failover of prepared queries ([`lictor_reads::Reads::fail_over`]). Only servers are connected to other
//! datacenters, so a sidecar forwards the whole request to a server.

use http::StatusCode;
use lictor_acl::Credential;
use lictor_backend::prepared::{ExecutionOptions, execute};
use lictor_consul_json::prepared::{ExecutionRow, FreshnessRow};
use lictor_reads::{FailoverRequest, Mode};
use lictor_registry::model::{Index, PreparedQuery, ServiceQuery};
use smol_str::SmolStr;

use crate::{
    Context, Failure,
    answer::{Answer, encode},
    params::{Options, switch},
    read::with_freshness,
    remote,
    route::{Origin, Request},
};

/// Asks other datacenters for a query without local instances. Returns `None` if the query has no
/// failover, or if no datacenter has answered.
pub(crate) async fn failover(
    context: &Context,
    request: &Request,
    query: &PreparedQuery,
    limit: usize,
) -> Option<Answer> {
    if !query.service.failover.names_others() || request.origin == Origin::OtherDatacenter {
        return None;
    }
    if !context.is_server() {
        let answer = remote::fetch_from_any(context, request).await.ok();
        let answer = answer.filter(|answer| answer.status() == StatusCode::OK)?;
        return answer.map_body(|body| context.reads.with_wan_addresses_of_others(body)).await.ok();
    }

    let question = FailoverRequest {
        passing: switch(&request.query, "passing").ok()?,
        connect: switch(&request.query, "connect").ok()?,
        limit,
        stale: Options::parse(&request.query).ok()?.mode.allows_stale(),
        ..FailoverRequest::stale(query)
    };
    let body = encode(
        &context.reads.fail_over(query, &question, &request.token, request.claimant).await?,
        request.query.has("pretty"),
    );
    Some(Answer::json(context.reads.with_wan_addresses_of_others(body)))
}

/// Executes a query for a server of another datacenter.
pub(crate) async fn answer(context: &Context, body: &[u8], token: &Credential) -> Result<Answer, Failure> {
    let caller = context.authority.identify(token).await?;
    let question: FailoverRequest =
        serde_json::from_slice(body).map_err(|error| Failure::BadRequest(format!("Request decode failed: {error}")))?;
    let mode = if question.stale { Mode::Stale(None) } else { Mode::Leader };
    context.reads.usage.count(&question.service.service, lictor_usage::Interface::Wan, caller.accessor);
    let freshness = context.reads.ensure(mode).await?;

    let options = ExecutionOptions {
        passing: question.passing,
        connect: question.connect,
        limit: question.limit,
        protection: context.reads.settings.protection,
        rights: Some(&caller.rights),
        ..ExecutionOptions::default()
    };
    // The agent from which the query measures distances is in another datacenter.
    let service = ServiceQuery { near: SmolStr::default(), ..question.service };
    let query = PreparedQuery { service, dns_ttl: question.dns_ttl, ..PreparedQuery::default() };

    let state = context.reader.load_full();
    let instances = execute(&state, &query, &options, &mut rand::rng());
    let instances = instances.into_iter().map(|instance| &**instance);
    let row = FreshnessRow::new(Index(state.index().0.max(1)), freshness.contact, freshness.consistency.name());
    let body = encode(&ExecutionRow::new(&query, instances, context.datacenter(), row), false);
    Ok(with_freshness(Answer::json(body), mode, freshness))
}
