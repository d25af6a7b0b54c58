//! `/v1/query/...`: prepared queries and their execution.
//!
//! Every node has all prepared queries. The path after the ID or name selects
//! the operation: `/execute` runs the query, `/explain` returns the query that a name resolves to, and without
//! a suffix the definition is returned.

pub mod execution;
mod query_tokens;

use std::sync::Arc;

use lictor_acl::{Denial, Level, Resource};
use lictor_consul_json::{
    AccessControlled, lookup_id,
    prepared::{ExplanationRow, FreshnessRow, QueryRow, query},
    session::created,
};
use lictor_registry::{
    command::{Command, Outcome, QueryCommand, Refusal},
    model::PreparedQuery,
    state::{State, Topic},
};
use uuid::Uuid;

use crate::{
    Context, Failure,
    answer::Answer,
    params::Options,
    read::{INDEX, Rows, read, with_freshness},
    route::Request,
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
        return execution::execute(context, request, name).await;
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

async fn explain(context: &Context, request: &Request, name: &str) -> Result<Answer, Failure> {
    let from_view = explain_from_view(context, request, name);
    let found_has_token = |state: &State| state.find_query(name).ok().flatten().is_some_and(|query| has_token(&query));
    query_tokens::answer(context, request, found_has_token, from_view).await
}

async fn explain_from_view(context: &Context, request: &Request, name: &str) -> Result<Answer, Failure> {
    let options = Options::parse(&request.query)?;
    context.require_local_datacenter(request)?;
    let rows = Rows::for_request(request, None)?;
    let freshness = context.reads.ensure(options.mode).await?;

    let state = context.reader.load_full();
    let query = find(&state, name)?;
    let index = state.index_of(&Topic::Query(query.id));

    let in_body = FreshnessRow::new(index, freshness.contact, freshness.consistency.name());
    let body = rows.value(&ExplanationRow { query: row(context, &query, &rows)?, freshness: in_body });
    Ok(with_freshness(Answer::json(body).with_header(INDEX, index.0), options.mode, freshness))
}

/// The query with this name or ID, or the template that matches the name.
fn find(state: &State, name: &str) -> Result<Arc<PreparedQuery>, Failure> {
    state.find_query(name).map_err(|error| Failure::Rejected(error.to_string()))?.ok_or_else(not_found)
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
