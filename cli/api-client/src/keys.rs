//! Keys: their paths, and their rows in an agent's responses.

use anyhow::Context;
use base64::{Engine, prelude::BASE64_STANDARD};
pub use lictor_base::path_names::key_of_argument as from_argument;
use lictor_base::{error_phrases::PERMISSION_DENIED, path_names::fits_in_path};
use serde::Deserialize;
use serde_json::json;

use crate::{client::Agent, query::Query, transaction};

/// A key with its metadata.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Entry {
    pub key: String,
    /// A number that clients may use as they like.
    pub flags: u64,
    /// The session that holds the key's lock.
    pub session: Option<String>,
    /// How often the lock was acquired.
    pub lock_index: u64,
    /// The index of the key's creation.
    pub create_index: u64,
    /// The index of the last change.
    pub modify_index: u64,
    value: Option<String>,
}

impl Entry {
    /// The value in Base64.
    pub fn encoded(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }

    /// The decoded value.
    ///
    /// # Errors
    /// The value is not valid Base64.
    pub fn value(&self) -> anyhow::Result<Vec<u8>> {
        BASE64_STANDARD
            .decode(self.encoded())
            .with_context(|| format!("the value of {:?} is not valid Base64", self.key))
    }
}

/// The path of exactly this key.
pub fn path(key: &str) -> Query {
    Query::of("/v1/kv", key)
}

/// Reads a key of any name, or with `recurse` all keys with this prefix. `with_parameters` adds those of the read.
pub async fn entries(
    agent: &Agent,
    key: &str,
    recurse: bool,
    with_parameters: impl FnOnce(Query) -> Query,
) -> anyhow::Result<Vec<Entry>> {
    if !fits_in_path(key) {
        return entries_by_transaction(agent, &with_parameters(transaction::path()), key, recurse).await;
    }

    let query = with_parameters(if recurse { path(key).pair("recurse", "") } else { path(key) });
    let answer = agent.find(query.as_str()).await?;
    if !answer.found {
        return Ok(Vec::new());
    }
    Ok(agent.decode(query.as_str(), &answer.body)?)
}

async fn entries_by_transaction(agent: &Agent, query: &Query, key: &str, recurse: bool) -> anyhow::Result<Vec<Entry>> {
    // The verb `get` fails for a missing key.
    let mut rows = transaction::on_keys(agent, query, json!({"Verb": "get-tree", "Key": key})).await?;
    rows.retain(|row| recurse || row.key == key);

    // A transaction omits the rows that the token may not read. Only a check reports the denial.
    if rows.is_empty() {
        let check = json!({"KV": {"Verb": "check-index", "Key": key, "Index": 1}});
        let checked = transaction::execute(agent, query, &[check]).await?;
        if checked.failure().is_some_and(|reason| PERMISSION_DENIED.begins(reason)) {
            anyhow::bail!("{PERMISSION_DENIED}: the token may not read {key:?} (use one with key:read)");
        }
    }
    Ok(rows)
}
