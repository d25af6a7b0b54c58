//! `/v1/lictor/usage/...`: who looks up which service, and what clients cost the servers.
//!
//! The leader has the reports, so other nodes pass requests on to it. Without a leader, each server answers with the reports
//! that reach it: an overloaded cluster may have none, and that is when `lictor top` is needed.

use std::time::Duration;

use lictor_acl::{Level, Resource};
use lictor_backend::BackendError;
use lictor_base::{duration, time::Time};
use lictor_usage::{Report, Reports};
use serde::Serialize;

use super::{catalog::named, history::limit};
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    context::datacenter_asked,
    remote,
    route::Request,
    scans,
};

/// Marks a request that a server has passed on, so that two servers that disagree about the leader form no loop.
const PASSED_ON: &str = "passed-on";
/// How far back missing names are listed by default.
const MISSING_PERIOD: Duration = Duration::from_secs(3600);

/// The response of the server that has the reports; `None` if that is this one.
async fn from_leader(context: &Context, request: &Request) -> Result<Option<Answer>, Failure> {
    context.refuse_other_datacenter(datacenter_asked(&request.query))?;
    if !context.holds_keys() {
        return remote::fetch(context, request).await.map(Some);
    }
    if context.backend.leader().is_some_and(|leader| Some(leader) != context.settings.identity.server_address) {
        if request.query.has(PASSED_ON) {
            return Err(BackendError::NoLeader.into());
        }
        let separator = if request.target.contains('?') { '&' } else { '?' };
        match remote::fetch_target(context, request, format!("{}{separator}{PASSED_ON}", request.target)).await {
            // The leader has just been lost.
            Err(Failure::Backend(_)) => {}
            answered => return answered.map(Some),
        }
    }
    let off = "Usage is not collected: the leader has usage.enabled = false";
    if context.reads.usage.is_enabled() { Ok(None) } else { Err(Failure::Conflict(off.into())) }
}

/// `ask` also gets whether the caller may see the descriptions of tokens.
async fn answer<T: Serialize>(
    context: &Context,
    request: &Request,
    ask: impl FnOnce(&Reports<'_>, bool) -> T,
) -> Result<Answer, Failure> {
    if let Some(answer) = from_leader(context, request).await? {
        return Ok(answer);
    }
    let (state, shows_tokens) =
        (context.reader.load_full(), request.caller.rights.allow(Resource::Acl, Level::Read, ""));
    let body = || encode(&ask(&context.ledger.reports(&state, Time::now()), shows_tokens), request.query.has("pretty"));
    Ok(Answer::json(scans::run(body).await))
}

fn period(request: &Request) -> Result<Option<Duration>, Failure> {
    let invalid =
        |text| Failure::BadRequest(format!("Invalid duration {text:?} for since: use one such as 10m or 24h"));
    let parse = |text| duration::parse(text).ok().filter(|period| !period.is_zero()).ok_or_else(|| invalid(text));
    request.query.filled("since").map(parse).transpose()
}

pub(crate) async fn consumers(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let service = named(&request.parameter, "Missing service name")?;
    answer(context, request, |reports, shows_tokens| reports.consumers(service, shows_tokens)).await
}

pub(crate) async fn unused(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let period = period(request)?;
    answer(context, request, |reports, _| reports.unused(period)).await
}

pub(crate) async fn missing(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let period = period(request)?.unwrap_or(MISSING_PERIOD);
    answer(context, request, |reports, _| reports.missing(period)).await
}

pub(crate) async fn map(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let limit = limit(&request.query, 200)?;
    answer(context, request, |reports, _| reports.map(request.query.filled("service"), limit)).await
}

pub(crate) async fn top(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let limit = limit(&request.query, 10)?;
    answer(context, request, |reports, shows_tokens| reports.top(limit, shows_tokens)).await
}

/// Takes the report of an agent. Servers send theirs with their own secret, which no guard accepts.
pub(crate) async fn report(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if let Some(answer) = from_leader(context, request).await? {
        return Ok(answer);
    }
    let report: Report = serde_json::from_slice(&request.body)
        .map_err(|error| Failure::BadRequest(format!("Request decode failed: {error}")))?;
    context.authority.authorize_node(&request.token, &report.node).await?;
    let state = context.reader.load_full();
    if state.node(&report.node).is_none() {
        return Err(Failure::Conflict(format!("The node {:?} is not registered", report.node)));
    }
    Ok(Answer::json(encode(&context.ledger.take(report, &state, Time::now()), false)))
}
