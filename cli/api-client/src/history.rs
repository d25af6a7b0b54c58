//! Past changes (`/v1/lictor/history/`): their paths, pages and common fields.

use std::fmt;

use anyhow::bail;
use lictor_registry::model::timeline::Cause;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{client::Agent, keys, own_endpoints::explain, query::Query};

/// The most entries that an agent returns on one page.
pub const PAGE_LIMIT: usize = 10_000;

/// The path of an endpoint for a key or, with `recurse`, a prefix. A leading slash is ignored.
pub fn key_path(endpoint: &str, key: &str, recurse: bool) -> Query {
    let query = Query::of(&format!("/v1/lictor/history/{endpoint}"), keys::from_argument(key));
    query.maybe("recurse", recurse.then_some(""))
}

/// A page of any endpoint. Fields that it does not have are empty.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Page<T> {
    pub entries: Vec<T>,
    /// Where the next page begins; empty on the last one.
    pub next: String,
    /// In a list of changes, the registry's index. In a list of keys, the index of the requested point.
    pub index: u64,
    /// In a list of differences, the index of the later point.
    #[serde(default, skip_serializing)]
    pub to_index: u64,
    #[serde(default)]
    pub complete_since: Mark,
    pub gaps: Vec<Gap>,
    /// Whether the token lacks the permission for some of the requested entries.
    #[serde(skip)]
    pub is_filtered: bool,
}

/// The index and the time of a change.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Mark {
    pub index: u64,
    /// In RFC 3339.
    pub time: String,
}

impl Mark {
    /// The time in whole seconds.
    pub fn seconds(&self) -> String {
        self.time.split_once('.').map_or_else(|| self.time.clone(), |(seconds, _)| format!("{seconds}Z"))
    }
}

/// Keys that a response leaves out.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Gap {
    pub key: String,
    /// Whether all keys with this prefix are meant.
    pub recurse: bool,
    pub reason: String,
    pub summary: String,
}

impl fmt::Display for Gap {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {:?}: {}", if self.recurse { "prefix" } else { "key" }, self.key, self.summary)
    }
}

/// The origin of a change: its cause, token, node and address.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Author {
    cause: String,
    #[serde(rename = "AccessorID")]
    accessor: Option<String>,
    description: String,
    node: String,
    address: String,
}

impl Author {
    pub fn is_key_restore(&self) -> bool {
        self.cause == Cause::KeyRestore.as_str()
    }
}

impl fmt::Display for Author {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            (self.cause != "request").then(|| self.cause.clone()),
            self.accessor.as_ref().map(|accessor| format!("token {accessor}")),
            (!self.description.is_empty()).then(|| format!("{:?}", self.description)),
            (!self.node.is_empty()).then(|| format!("at {}", self.node)),
            (!self.address.is_empty()).then(|| format!("from {}", self.address)),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        formatter.write_str(&if parts.is_empty() { self.cause.clone() } else { parts.join(" ") })
    }
}

/// Reads one page.
pub async fn page<T: DeserializeOwned>(agent: &Agent, query: &Query) -> anyhow::Result<Page<T>> {
    let answer = agent.get_response(query.as_str()).await.map_err(explain)?;
    Ok(Page { is_filtered: answer.is_filtered, ..agent.decode(query.as_str(), &answer.body)? })
}

/// Reads the newest `limit` changes as one page; 0: all of them.
pub async fn changes(agent: &Agent, query: &Query, limit: usize) -> anyhow::Result<Page<Value>> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    let page_query = |missing: usize| query.clone().pair("limit", &missing.min(PAGE_LIMIT).to_string());

    let mut all: Page<Value> = page(agent, &page_query(limit)).await?;
    while !all.next.is_empty() && all.entries.len() < limit {
        let older = page(agent, &page_query(limit - all.entries.len()).pair("before", &all.next)).await?;
        if older.next == all.next {
            bail!("{} does not advance", agent.url(query.as_str()));
        }
        all.entries.extend(older.entries);
        all.next = older.next;
        all.complete_since = older.complete_since;
        all.is_filtered |= older.is_filtered;
    }
    Ok(all)
}

impl<T> Page<T> {
    /// A message for each omission from the page.
    pub fn omissions(&self) -> impl Iterator<Item = String> {
        // Only lists of changes say since when they are complete.
        let hidden = match self.complete_since.time.is_empty() {
            true => "keys that the token may not write; former values need key:write",
            false => "entries that the token may not read",
        };
        let filtered = self.is_filtered.then(|| format!("Not included: {hidden}"));
        self.gaps.iter().map(|gap| format!("Not included: {gap}")).chain(filtered)
    }

    /// A message about how far back a list of changes reaches.
    pub fn coverage_notice(&self) -> String {
        match self.next.is_empty() {
            true => {
                let since = &self.complete_since;
                format!("The history is complete since {} (index {})", since.seconds(), since.index)
            }
            false => "There are older entries: raise -limit, or use -limit=0 for all".into(),
        }
    }
}
