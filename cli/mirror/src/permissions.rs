//! Checks what the tokens allow before anything is read: rows that a token may not see would look like deletions.

use anyhow::{Context, bail};
use lictor_api_client::{client::ClientError, query::Query};
use serde::Deserialize;
use serde_json::{Value, json};

use super::registry::Registry;

/// What reading requires.
const READS: [(&str, &str); 7] = [
    ("key", "read"),
    ("node", "read"),
    ("service", "read"),
    ("session", "read"),
    ("query", "read"),
    // Reading the secrets of tokens requires the permission to change them.
    ("acl", "write"),
    ("operator", "read"),
];
/// What writing requires.
const WRITES: [(&str, &str); 7] = [
    ("key", "write"),
    ("node", "write"),
    ("service", "write"),
    ("session", "write"),
    ("query", "write"),
    ("acl", "write"),
    ("operator", "write"),
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Permission {
    resource: String,
    access: String,
    allow: bool,
}

/// Checks whether the registry's token allows everything that the mirror does there.
///
/// # Errors
/// The registry is unavailable, does not know the token, or the token lacks a permission.
pub async fn check(registry: &Registry, writes: bool) -> anyhow::Result<()> {
    let needed = if writes { &WRITES[..] } else { &READS };
    let questions: Value = needed
        .iter()
        .map(|(resource, access)| json!({"Resource": resource, "Access": access, "Segment": ""}))
        .collect();
    let answer = registry.send(hyper::Method::POST, Query::new("/v1/internal/acl/authorize"), &questions).await;
    let body = match answer {
        Ok(body) => body,
        // Access control is off, or the version does not have this endpoint.
        Err(ClientError::Status { status, .. }) if matches!(status.as_u16(), 401 | 404 | 405) => return Ok(()),
        Err(error) => return Err(error).with_context(|| registry.side.to_string()),
    };
    let answers: Vec<Permission> = serde_json::from_slice(&body).with_context(|| {
        format!("{}: invalid response; is {} the HTTP address of an agent?", registry.side, registry.url())
    })?;

    let missing = answers.iter().filter(|answer| !answer.allow);
    let missing: Vec<String> = missing.map(|answer| format!("{}:{}", answer.resource, answer.access)).collect();
    if !missing.is_empty() {
        bail!("{}: the token lacks {}; use one with the policy global-management", registry.side, missing.join(", "));
    }
    Ok(())
}
