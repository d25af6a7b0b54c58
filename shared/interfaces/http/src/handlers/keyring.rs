//! `/v1/operator/keyring`: the gossip encryption keys of all members of the answering server's pools.
//!
//! A sidecar is only in one pool, so it forwards the request to a server. This module defines the
//! formats; `gossip::key_rounds` executes the changes. `?relay-factor` is accepted but has no effect,
//! because members are contacted directly.

use std::collections::BTreeMap;

use http::Method;
use lictor_gossip::{GossipKey, KeyringChange, KeyringReport, Pool};
use lictor_registry::fields::{Fields, Strictness};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Context, Failure, answer::Answer, read::Rows, remote, route::Request};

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
    if !local_only && !context.holds_keys() {
        return remote::fetch(context, request).await;
    }
    let mut reports = Vec::new();
    for (wan, pool) in [(true, context.wan.as_ref()), (false, Some(&context.members))] {
        let Some(pool) = pool else { continue };
        reports.push((wan, report(pool, change.as_ref(), local_only).await));
    }
    let errors: Vec<String> =
        reports.iter().flat_map(|(wan, report)| errors(*wan, context.datacenter(), report)).collect();
    if !errors.is_empty() {
        let lines: String = errors.iter().map(|error| format!("\t* {error}\n")).collect();
        return Err(Failure::Rejected(format!("{} errors occurred:\n{lines}\n", errors.len())));
    }
    if change.is_some() {
        return Ok(Answer::empty());
    }
    let rows: Vec<KeyringRow<'_>> =
        reports.iter().map(|(wan, report)| row(*wan, context.datacenter(), report)).collect();
    Ok(Answer::json(Rows::wanted(request, None)?.value(&rows)))
}

fn change(request: &Request, strictness: Strictness) -> Result<Option<KeyringChange>, Failure> {
    if request.method == Method::GET {
        return Ok(None);
    }
    let body = lictor_consul_json::parse(&request.body)?;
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
