//! `/v1/lictor/usage/...`: who looks up which service, and what clients cost the servers.
//!
//! The leader has the reports, so other nodes pass requests on to it. Without a leader, each server answers with the reports
//! that reach it: an overloaded cluster may have no leader, and that is when `lictor top` is needed.

use std::time::Duration;

use lictor_acl::{Level, Resource};
use lictor_backend::json_call::USAGE_REPORT;
use lictor_base::{duration, time::Time};
use lictor_usage::Reports;
use serde::Serialize;

use super::{admit, ask_leader, invalid_report};
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    handlers::history::limit,
    route::Request,
    scans,
};

/// How far back missing names are listed by default.
const MISSING_PERIOD: Duration = Duration::from_hours(1);

/// The response of the server that has the reports; `None` if that is this one.
async fn from_leader(context: &Context, request: &Request) -> Result<Option<Answer>, Failure> {
    if let Some(answer) = ask_leader(context, request).await? {
        return Ok(Some(answer));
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
    let state = context.reader.load_full();
    let shows_tokens = request.caller.rights.allow(Resource::Acl, Level::Read, "");
    let body = || encode(&ask(&context.ledger.reports(&state, Time::now()), shows_tokens), request.query.has("pretty"));
    Ok(Answer::json(scans::run(request.claimant, body).await))
}

fn period(request: &Request) -> Result<Option<Duration>, Failure> {
    let invalid =
        |text| Failure::BadRequest(format!("Invalid duration {text:?} for since: use one such as 10m or 24h"));
    let parse = |text| duration::parse(text).ok().filter(|period| !period.is_zero()).ok_or_else(|| invalid(text));
    request.query.filled("since").map(parse).transpose()
}

pub(crate) async fn consumers(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let service = request.required_parameter("Missing service name")?;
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

/// Takes the report of an agent.
pub(crate) async fn report(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if let Some(answer) = from_leader(context, request).await? {
        return Ok(answer);
    }
    let report = USAGE_REPORT.decode_request(&request.body).map_err(invalid_report)?;
    admit(context, request, &report.node).await?;
    let state = context.reader.load_full();
    Ok(Answer::json(USAGE_REPORT.encode_response(&context.ledger.record(report, &state, Time::now()))))
}
