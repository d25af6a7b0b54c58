//! `/v1/query/...`: prepared queries and their execution.
//!
//! Every node has all prepared queries and executes them on its own view. The path after the ID or name selects
//! the operation: `/execute` runs the query, `/explain` returns the query that a name resolves to, and without
//! a suffix the definition is returned.

pub mod failover;
mod query_tokens;

use std::sync::Arc;

use bytes::Bytes;
use lictor_acl::{AuthenticatedCaller, Credential, Denial, Level, Resource};
use lictor_backend::prepared::{ExecutionOptions, execute};
use lictor_consul_json::{
    AccessControlled, lookup_id,
    prepared::{ExecutionRow, ExplanationRow, FreshnessRow, QueryRow, query},
    session::created,
};
use lictor_reads::Source;
use lictor_registry::{
    command::{Command, Outcome, QueryCommand, Refusal},
    model::{Index, Key, PreparedQuery},
    state::{State, Topic},
};
use uuid::Uuid;

use self::failover::failover;
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    memory,
    params::{Options, switch},
    partial_view,
    read::{INDEX, Rows, read, with_freshness},
    remote,
    route::{Origin, Request},
};

pub(crate) async fn create(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let (query, given) = query(&request.body)?;
    if !given.is_empty() {
        return Err(Failure::Rejected("ID must be empty when creating a new prepared query".into()));
    }
    let id = Uuid::new_v4();
    write(context, request, QueryCommand::Create(Box::new(PreparedQuery { id, ..query }))).await?;
    Ok(request.json_answer(&created(id)))
}

pub(crate) async fn update(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let (query, _) = query(&request.body)?;
    let id = id(&request.parameter)?;
    write(context, request, QueryCommand::Update(Box::new(PreparedQuery { id, ..query }))).await?;
    Ok(Answer::empty())
}

pub(crate) async fn delete(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    write(context, request, QueryCommand::Delete(id(&request.parameter)?)).await?;
    Ok(Answer::empty())
}

async fn write(context: &Context, request: &Request, command: QueryCommand) -> Result<(), Failure> {
    match context.propose(request, Command::Query(command)).await?.outcome {
        Outcome::Refused(refusal @ Refusal::NoQuery(_)) => Err(refusal.into()),
        Outcome::Refused(refusal) => Err(Failure::Rejected(format!("raft apply failed: {refusal}"))),
        _ => Ok(()),
    }
}

pub(crate) async fn all(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let from_view = read(context, request, query_tokens::question(context, request, Topic::Queries), |state, rows| {
        let shows_tokens = query_tokens::are_shown(context, rows.rights());
        rows.list(state.queries().map(|query| QueryRow::new(query, shows_tokens)))
    });
    query_tokens::answer(context, request, |state| state.queries().any(|query| has_token(query)), from_view).await
}

pub(crate) async fn get(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if let Some(name) = request.parameter.strip_suffix("/execute") {
        return execute_query(context, request, name).await;
    }
    if let Some(name) = request.parameter.strip_suffix("/explain") {
        return explain(context, request, name).await;
    }
    let id = id(&request.parameter)?;
    let question = query_tokens::question(context, request, Topic::Query(id));
    let from_view = read(context, request, question, |state, rows| match state.query(id) {
        Some(query) => row(context, query, rows).map_or_else(Answer::from, |row| rows.value(&[row]).into()),
        None => Answer::from(not_found()),
    });
    query_tokens::answer(context, request, |state| state.query(id).is_some_and(|query| has_token(query)), from_view)
        .await
}

fn has_token(query: &PreparedQuery) -> bool {
    !query.token.0.is_empty()
}

/// The row of a query, if the caller may see it. A query without a name is visible to every caller that knows its ID.
fn row<'a>(context: &Context, query: &'a PreparedQuery, rows: &Rows) -> Result<QueryRow<'a>, Failure> {
    let row = QueryRow::new(query, query_tokens::are_shown(context, rows.rights()));
    if query.is_only_known_by_id() || row.is_visible(rows.rights()) { Ok(row) } else { Err(denied(query)) }
}

/// Executes a query. Not cached, because the order is random. If there is no local
/// instance, other datacenters may be asked.
async fn execute_query(context: &Context, request: &Request, name: &str) -> Result<Answer, Failure> {
    if let Some(answer) = answer_from_server(context, request, name).await {
        return answer;
    }

    let parameters = &request.query;
    let limit = parameters.filled("limit").map(limit).transpose()?;
    let passing = switch(parameters, "passing")?;
    let connect = switch(parameters, "connect")?;

    let mut needs_failover = None;
    let mut needs_server = false;
    resolve_token(context, request, name).await?;
    let answer = find(context, request, name, |state, rows, query, freshness| {
        let Some(caller) = effective_caller(context, request, query)? else {
            needs_server = true;
            return Ok(Bytes::new());
        };
        let options = ExecutionOptions {
            near: parameters.get("near").unwrap_or_default(),
            own_node: context.receiving_agent(request),
            requester: request.client,
            passing,
            connect,
            limit: limit.unwrap_or_default(),
            protection: context.reads.settings.protection,
            rights: Some(&caller.rights),
        };
        let instances = execute(state, query, &options, &mut rand::rng());
        needs_failover = instances.is_empty().then(|| query.clone());
        let instances = instances.into_iter().map(|instance| &**instance);
        Ok(rows.value(&ExecutionRow::new(query, instances, context.datacenter(), freshness)))
    })
    .await?;

    if needs_server {
        return remote::fetch_from_any(context, request).await;
    }
    let Some(query) = needs_failover else { return Ok(answer) };
    let mut lease = context.memory.call(request, false)?;
    memory::count_body(&mut lease, 2 * encode(&query.service, false).len())?;
    Ok(failover(context, request, &query, limit.unwrap_or_default()).await?.unwrap_or(answer))
}

/// Lets a server execute a query that needs coordinates or a service's mesh proxies, if this node's view does not have them,
/// or a copy of a service that the caller may not read. `None` if this node can execute it, or must because there is no server.
async fn answer_from_server(context: &Context, request: &Request, name: &str) -> Option<Result<Answer, Failure>> {
    let state = context.reader.load_full();
    if state.covers(&Topic::Coordinates) || request.origin == Origin::OtherDatacenter {
        return None;
    }
    context.require_local_datacenter(request).ok()?;
    let query = state.find_query(name).ok()??;
    let near = request.query.filled("near").unwrap_or(&query.service.near);
    if is_copy_denied(&state, request, &query) || query.service.connect || switch(&request.query, "connect").ok()? {
        return Some(partial_view::ask_server(context, request, near).await);
    }
    if near.is_empty() || !context.backend.contact().known_leader {
        return None;
    }
    // Without servers, the copy still has the instances, if not their distances.
    let service = Topic::Service(Key::new(&query.service.service));
    if !state.covers(&service) {
        context.reader.request_copy_later(&service);
    }
    let answer = partial_view::ask_server(context, request, near).await.ok()?;
    (!answer.status().is_server_error()).then_some(Ok(answer))
}

/// Whether the view lacks the query's service, and the caller may not cause a copy of it.
fn is_copy_denied(state: &State, request: &Request, query: &PreparedQuery) -> bool {
    let service = Topic::Service(Key::new(&query.service.service));
    !has_token(query) && Source::of(state, &[service], Some(&request.caller.rights)) == Source::Hidden
}

async fn explain(context: &Context, request: &Request, name: &str) -> Result<Answer, Failure> {
    let needs_server = |state: &State| {
        state.find_query(name).ok().flatten().is_some_and(|query| is_copy_denied(state, request, &query))
    };
    if needs_server(&context.reader.load()) {
        return remote::fetch(context, request).await;
    }
    let from_view = find(context, request, name, |_, rows, query, freshness| {
        Ok(rows.value(&ExplanationRow { query: row(context, query, rows)?, freshness }))
    });
    let found_has_token = |state: &State| state.find_query(name).ok().flatten().is_some_and(|query| has_token(&query));
    query_tokens::answer(context, request, found_has_token, from_view).await
}

/// Finds the query in a view with the requested consistency.
async fn find(
    context: &Context,
    request: &Request,
    name: &str,
    encode: impl FnOnce(&State, &Rows, &PreparedQuery, FreshnessRow) -> Result<Bytes, Failure>,
) -> Result<Answer, Failure> {
    let options = Options::parse(&request.query)?;
    context.require_local_datacenter(request)?;
    let rows = Rows::for_request(request, None)?;
    let freshness = context.reads.ensure(options.mode).await?;

    let found = context.reader.load_full().find_query(name).map_err(|error| Failure::Rejected(error.to_string()))?;
    let query = found.ok_or_else(not_found)?;
    let state = context.backend.copy(&context.reader, &Topic::Service(Key::new(&query.service.service))).await?;

    let index = index(&state, &query);
    let body =
        encode(&state, &rows, &query, FreshnessRow::new(index, freshness.contact, freshness.consistency.name()))?;
    Ok(with_freshness(rows.mark_filtered(body).with_header(INDEX, index.0), options.mode, freshness))
}

/// The index at which the query or its service last changed.
fn index(state: &State, query: &PreparedQuery) -> Index {
    let topics = [Topic::Query(query.id), Topic::Service(Key::new(&query.service.service))];
    topics.iter().map(|topic| state.index_of(topic)).max().unwrap_or_default()
}

/// The permissions for executing a query: those of the query's own token, or else the caller's. `None` if the query
/// has a token that only servers know.
fn effective_caller(
    context: &Context,
    request: &Request,
    query: &PreparedQuery,
) -> Result<Option<Arc<AuthenticatedCaller>>, Failure> {
    if query.token.0.is_empty() || !context.authority.is_enabled() {
        return Ok(Some(request.caller.clone()));
    }
    if !context.is_server() {
        return Ok(None);
    }
    Ok(Some(context.authority.identify_locally(&Credential::new(&query.token.0)).ok_or(Denial::NotFound)?))
}

/// Gets the token of a query from the primary datacenter, if this server has no copy of it.
async fn resolve_token(context: &Context, request: &Request, name: &str) -> Result<(), Failure> {
    if !context.is_server() || !context.authority.settings().has_other_primary() {
        return Ok(());
    }
    let Ok(Some(query)) = context.reader.load().find_query(name) else { return Ok(()) };
    let _lease = context.memory.call(request, false)?;
    match context.authority.identify_for(&Credential::new(&query.token.0), request.claimant).await {
        Err(unknown @ Denial::Unknown(_)) => Err(unknown.into()),
        _ => Ok(()),
    }
}

fn denied(query: &PreparedQuery) -> Failure {
    Denial::missing(Resource::Query, Level::Read, &query.name).into()
}

fn not_found() -> Failure {
    Failure::NotFound("Query not found".into())
}

/// An ID that is too long for a UUID becomes the nil ID, which no query has.
fn id(text: &str) -> Result<Uuid, Failure> {
    let failed = |reason| format!("Prepared Query lookup failed: failed prepared query lookup: index error: {reason}");
    lookup_id(text).map(Option::unwrap_or_default).map_err(|reason| Failure::Rejected(failed(reason)))
}

/// Parses a limit on the number of instances. Negative values mean no limit.
fn limit(text: &str) -> Result<usize, Failure> {
    let number: i64 = text.parse().map_err(|_| Failure::Rejected(format!("Bad limit: invalid number {text:?}")))?;
    Ok(usize::try_from(number).unwrap_or_default())
}
