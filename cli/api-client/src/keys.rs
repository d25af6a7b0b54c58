//! Keys: their paths, and their rows in an agent's responses.

use anyhow::Context;
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Deserialize;

use crate::{client::Agent, query::Query};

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

/// The path of a key. A leading slash is ignored.
pub fn path(key: &str) -> Query {
    Query::of("/v1/kv", key.strip_prefix('/').unwrap_or(key))
}

/// The keys at a path. Empty if the path does not exist.
pub async fn entries(agent: &Agent, query: &Query) -> anyhow::Result<Vec<Entry>> {
    let answer = agent.find(query.as_str()).await.context("Error querying Consul agent")?;
    if !answer.found {
        return Ok(Vec::new());
    }
    Ok(agent.decode(query.as_str(), &answer.body)?)
}
