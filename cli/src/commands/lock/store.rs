//! Reads and writes the keys of a lock. Reads are confirmed by a quorum,
//! because a stale response could let two clients hold the same lock.

use std::time::Duration;

use lictor_api_client::{
    client::{Agent, ClientError},
    keys::{Entry, path},
    query::Query,
    target::HttpFlags,
};

/// Maximum wait of a blocking query.
pub const WAIT: Duration = Duration::from_secs(15);
/// Pause before retrying a failed request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Access to the keys.
#[derive(Clone)]
pub struct Store {
    pub agent: Agent,
    /// Selects the datacenter.
    http: HttpFlags,
}

/// A response: the rows, and the index for the next blocking query.
pub struct KeysResponse {
    /// The keys found.
    pub rows: Vec<Entry>,
    pub index: u64,
}

impl Store {
    /// Accesses keys through this agent.
    pub fn new(agent: Agent, http: &HttpFlags) -> Self {
        Self { agent, http: HttpFlags { stale: false, ..http.clone() } }
    }

    /// Adds the datacenter to a path.
    pub fn query(&self, query: Query) -> Query {
        query.in_datacenter(&self.http)
    }

    /// Reads the key. Waits for a change after `index`, unless it is 0.
    pub async fn key(&self, key: &str, index: u64) -> anyhow::Result<KeysResponse> {
        self.read(path(key), index).await
    }

    /// Reads all keys below a prefix.
    pub async fn below(&self, prefix: &str, index: u64) -> anyhow::Result<KeysResponse> {
        self.read(path(prefix).pair("recurse", ""), index).await
    }

    async fn read(&self, query: Query, index: u64) -> anyhow::Result<KeysResponse> {
        let mut query = self.query(query).pair("consistent", "");
        if index > 0 {
            query = query.pair("index", &index.to_string()).pair("wait", &format!("{}s", WAIT.as_secs()));
        }
        let answer = self.agent.find(query.as_str()).await?;
        let rows = if answer.found { self.agent.decode(query.as_str(), &answer.body)? } else { Vec::new() };
        Ok(KeysResponse { rows, index: answer.index.unwrap_or_default() })
    }

    /// Writes a key with these parameters. Returns whether the write was applied.
    pub async fn put(&self, key: &str, parameters: &[(&str, &str)], value: Vec<u8>) -> anyhow::Result<bool> {
        let query = parameters.iter().fold(path(key), |query, (name, value)| query.pair(name, value));
        Ok(self.agent.put(self.query(query).as_str(), value).await?.trim_ascii() == b"true")
    }

    /// Deletes a key if it has not changed.
    pub async fn delete(&self, row: &Entry) -> anyhow::Result<bool> {
        let query = path(&row.key).pair("cas", &row.modify_index.to_string());
        Ok(self.agent.delete(self.query(query).as_str()).await?.trim_ascii() == b"true")
    }
}

/// Calls `look` until the lock is lost or requests keep failing, and returns the reason. `look` receives the index to
/// wait from, and returns the next one or a reason.
pub async fn watch(
    retries: u32,
    mut look: impl AsyncFnMut(u64) -> anyhow::Result<Result<u64, &'static str>>,
) -> String {
    let mut index = 0;
    let mut failures = 0;
    loop {
        match look(index).await {
            Ok(Ok(next)) => (index, failures) = (next, 0),
            Ok(Err(reason)) => return reason.into(),
            // The servers shed load, which says nothing about the lock. The session's renewal notices an outage.
            Err(error) if is_shed(&error) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(error) if failures >= retries => return format!("{error:#}"),
            Err(_) => {
                failures += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn is_shed(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ClientError::Status { status, .. }) if status.as_u16() == 429)
}
