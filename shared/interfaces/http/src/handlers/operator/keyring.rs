//! `/v1/operator/keyring`: the gossip encryption keys of all members of the WAN pool and of every LAN pool.
//!
//! A sidecar is only in one pool, so it forwards the request to a server. This module defines the
//! formats; `gossip::key_rounds` executes the changes. `?relay-factor` is accepted but has no effect,
//! because members are contacted directly.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use http::Method;
use lictor_backend::{BackendError, Fetch};
use lictor_gossip::{GossipKey, KeyringChange, KeyringReport, MemberStatus, Pool, tags};
use lictor_registry::fields::{Fields, Strictness};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Context, Failure,
    answer::Answer,
    remote,
    route::{Origin, Request},
};

/// Time limit of another datacenter, whose server asks every member.
const REMOTE_TIMEOUT: Duration = Duration::from_mins(1);
/// The size limit of its response, in bytes.
const REMOTE_BYTES: usize = 1 << 20;

/// The gossip encryption keys of a pool, each with the number of members that have it.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Keyring", rename_all = "PascalCase")]
pub(crate) struct KeyringRow<'report> {
    #[serde(rename = "WAN")]
    wan: bool,
    datacenter: &'report str,
    segment: &'static str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    messages: &'report BTreeMap<String, String>,
    keys: &'report BTreeMap<String, usize>,
    primary_keys: &'report BTreeMap<String, usize>,
    num_nodes: usize,
}

/// Lists, installs, uses or removes keys, depending on the method.
pub(crate) async fn keyring(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let local_only = request.query.get("local-only").is_some_and(|value| matches!(value, "" | "true" | "1"));
    if local_only && request.method != Method::GET {
        return Err(Failure::BadRequest("Invalid use of local-only: it is valid only with GET".into()));
    }
    let change = change(request, context.strictness())?;
    if !local_only && !context.is_server() {
        return remote::fetch(context, request).await;
    }

    let mut reports = Vec::new();
    for (wan, pool) in [(true, context.wan.as_ref()), (false, Some(&context.members))] {
        let Some(pool) = pool else { continue };
        reports.push((wan, report(pool, change.as_ref(), local_only).await));
    }
    let mut errors: Vec<String> =
        reports.iter().flat_map(|(wan, report)| errors(*wan, context.datacenter(), report)).collect();
    let mut rows: Vec<Value> =
        reports.iter().map(|(wan, report)| json!(row(*wan, context.datacenter(), report))).collect();

    if errors.is_empty() && !local_only && request.origin != Origin::OtherDatacenter {
        let others = other_datacenters(context);
        let answers = join_all(others.iter().map(|datacenter| repeat_in(context, request, datacenter))).await;
        for (datacenter, answer) in others.iter().zip(answers) {
            match answer {
                Ok(theirs) => rows.extend(theirs.into_iter().filter(|row| row["WAN"] == false)),
                Err(reason) => errors.push(format!("{datacenter} (LAN) error: {}", reason.to_string().trim_end())),
            }
        }
    }

    if !errors.is_empty() {
        let lines: String = errors.iter().map(|error| format!("\t* {error}\n")).collect();
        return Err(Failure::Rejected(format!("{} errors occurred:\n{lines}\n", errors.len())));
    }
    if change.is_some() {
        return Ok(Answer::empty());
    }
    Ok(request.json_answer(&rows))
}

/// The other datacenters that have a running server.
fn other_datacenters(context: &Context) -> BTreeSet<String> {
    let members = context.wan.as_ref().map_or_default(Pool::members);
    let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
    alive.filter_map(tags::datacenter).filter(|name| !context.is_own_datacenter(name)).map(str::to_owned).collect()
}

/// Why the request failed in another datacenter.
#[derive(Debug, thiserror::Error)]
enum DatacenterError {
    #[error(transparent)]
    Unreachable(#[from] BackendError),
    #[error(transparent)]
    InvalidResponse(#[from] serde_json::Error),
    /// The body of its error response.
    #[error("{0}")]
    Refused(String),
}

/// Repeats the request in another datacenter, and returns the rows of its response. It includes the WAN pool again, which
/// changes nothing there.
///
/// Unlike [`remote::forward_to_datacenter`], it omits the query string, allows retries, and has a longer timeout.
async fn repeat_in(context: &Context, request: &Request, datacenter: &str) -> Result<Vec<Value>, DatacenterError> {
    let fetch = Fetch {
        method: request.method.to_string(),
        path_and_query: "/v1/operator/keyring".into(),
        body: request.body.clone(),
        token: request.token.clone(),
        datacenter: datacenter.to_owned(),
        limit: REMOTE_TIMEOUT,
        claimant: request.claimant,
        ..Fetch::default()
    };
    let fetched = context.backend.fetch(fetch).await?;
    let status = fetched.status;
    let body = fetched.whole(REMOTE_BYTES).await?;
    match status {
        200 if body.is_empty() => Ok(Vec::new()),
        200 => Ok(serde_json::from_slice(&body)?),
        _ => Err(DatacenterError::Refused(String::from_utf8_lossy(&body).into_owned())),
    }
}

fn change(request: &Request, strictness: Strictness) -> Result<Option<KeyringChange>, Failure> {
    if request.method == Method::GET {
        return Ok(None);
    }
    let body = lictor_consul_json::parse_unambiguous(&request.body)?;
    let mut fields = Fields::of(&body, strictness)?;
    let key = GossipKey::parse(&fields.text("key")?);
    fields.finish()?;
    let key = key.map_err(|error| Failure::BadRequest(format!("Request decode failed: Key: {error}")))?;
    Ok(Some(match request.method {
        Method::POST => KeyringChange::Install(key),
        Method::PUT => KeyringChange::Use(key),
        _ => KeyringChange::Remove(key),
    }))
}

async fn report(pool: &Pool, change: Option<&KeyringChange>, local_only: bool) -> KeyringReport {
    match change {
        Some(change) => pool.change_keys(change.clone()).await,
        None => pool.keys(local_only).await,
    }
}

/// For a pool with failures, a summary followed by the individual errors.
fn errors(wan: bool, datacenter: &str, report: &KeyringReport) -> Vec<String> {
    if report.errors.is_empty() {
        return Vec::new();
    }
    let pool = if wan { "WAN".into() } else { format!("{datacenter} (LAN)") };
    let summary = format!("{pool} error: {}/{} nodes reported failure", report.errors.len(), report.members);
    let each = report.errors.iter().map(|(node, error)| format!("{node}: {error}"));
    std::iter::once(summary).chain(each).collect()
}

fn row<'report>(wan: bool, datacenter: &'report str, report: &'report KeyringReport) -> KeyringRow<'report> {
    KeyringRow {
        wan,
        datacenter,
        segment: "",
        messages: &report.errors,
        keys: &report.keys,
        primary_keys: &report.primary,
        num_nodes: report.members,
    }
}
