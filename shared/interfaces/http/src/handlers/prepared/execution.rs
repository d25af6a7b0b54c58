//! Executes prepared queries: for a client, and for a server of another datacenter that fails over to this one.

use std::num::NonZero;

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::Fetched;
use lictor_consul_json::prepared::{ExecutionRow, FreshnessRow};
use lictor_reads::{Caller, Execution, FailoverRequest, Freshness, Known, Question, Reply, Unresolved};
use lictor_registry::model::{Index, Status};
use serde_json::Value;

use super::{find, not_found};
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    memory,
    params::{Options, switch},
    read::{INDEX, with_freshness},
    route::{Origin, Request},
};

/// Not cached, because the order is random.
pub(super) async fn execute(context: &Context, request: &Request, name: &str) -> Result<Answer, Failure> {
    let question = question(request, name)?;
    context.require_local_datacenter(request)?;
    let freshness = context.reads.ensure(question.mode).await?;
    let query = match find(&context.reader.load(), name) {
        Err(_) if context.reader.load().had_query(name) => return Err(Unresolved::incomplete(Known::default()).into()),
        found => found?,
    };

    let at_once =
        context.reads.snapshot(&context.reader.load(), &request.caller.rights, question.mode).resolve(&question);
    let known = match at_once {
        Some(resolution) => resolution?,
        None => {
            let mut lease = context.memory.call(request, false)?;
            memory::count_body(&mut lease, 2 * encode(&query.service, false).len())?;
            context.reads.resolve(&question, Caller { token: &request.token, claimant: request.claimant }).await?
        }
    };

    let pretty = request.query.has("pretty");
    match known.reply {
        Some(reply) => Ok(passed_on(reply, pretty)),
        None if known.missing.is_some() => Err(not_found()),
        None => {
            let answer = Answer::json(body(context, &known, known.index, freshness, pretty));
            Ok(with_freshness(answer.with_header(INDEX, known.index.0), question.mode, freshness))
        }
    }
}

fn question(request: &Request, name: &str) -> Result<Question<'static>, Failure> {
    let parameters = &request.query;
    let execution = Execution {
        near: parameters.get("near").unwrap_or_default().into(),
        client: request.client,
        limit: parameters.filled("limit").map(limit).transpose()?.and_then(NonZero::new),
        is_for_other_datacenter: request.origin == Origin::OtherDatacenter,
        ..Execution::default()
    };
    Ok(Question {
        worst: if switch(parameters, "passing")? { Status::Passing } else { Status::Warning },
        wants_proxies: switch(parameters, "connect")?,
        mode: Options::parse(parameters)?.mode,
        execution,
        ..Question::query(name)
    })
}

/// Parses a limit on the number of instances. Negative values mean no limit.
fn limit(text: &str) -> Result<usize, Failure> {
    let number: i64 = text.parse().map_err(|_| Failure::Rejected(format!("Bad limit: invalid number {text:?}")))?;
    Ok(usize::try_from(number).unwrap_or_default())
}

/// Another node's response, with the fields that this release does not know.
fn passed_on(Reply { headers, mut body }: Reply, pretty: bool) -> Answer {
    if pretty && let Ok(value) = serde_json::from_slice::<Value>(&body) {
        body = encode(&value, true);
    }
    if headers.is_empty() {
        Answer::json(body)
    } else {
        Fetched { status: 200, headers, body, ..Fetched::default() }.into()
    }
}

/// Executes a query for a server of another datacenter.
pub(crate) async fn answer_failover(context: &Context, request: &[u8], token: &Credential) -> Result<Answer, Failure> {
    let caller = context.authority.identify(token).await?;
    let request: FailoverRequest = serde_json::from_slice(request)
        .map_err(|error| Failure::BadRequest(format!("Request decode failed: {error}")))?;
    context.reads.usage.count(&request.service.service, lictor_usage::Interface::Wan, caller.accessor);
    let freshness = context.reads.ensure(request.mode()).await?;
    // The view may now have the revocation of the token.
    let caller = context.authority.identify(token).await?;

    let index = context.reader.load().index();
    let known = context.reads.execute_failover(&request, &caller.rights)?;
    Ok(with_freshness(Answer::json(body(context, &known, index, freshness, false)), request.mode(), freshness))
}

fn body(context: &Context, known: &Known, index: Index, freshness: Freshness, pretty: bool) -> Bytes {
    let instances = known.served().map(|candidate| &*candidate.instance);
    let freshness = FreshnessRow::new(index, freshness.contact, freshness.consistency.name());
    let row = ExecutionRow::new(&known.service, &known.dns_ttl, instances, context.datacenter(), freshness);
    encode(&row.doubted(known.is_doubted), pretty)
}
