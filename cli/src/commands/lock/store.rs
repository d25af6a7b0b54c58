//! Reads and writes the keys of a lock. Reads are confirmed by a quorum,
//! because a stale response could let two clients hold the same lock.

use std::time::Duration;

use lictor_api_client::{
    client::{Agent, ClientError},
    keys::{Entry, from_argument, path},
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
        self.read(path(from_argument(key)), index).await
    }

    /// Reads all keys below a prefix.
    pub async fn below(&self, prefix: &str, index: u64) -> anyhow::Result<KeysResponse> {
        self.read(path(from_argument(prefix)).pair("recurse", ""), index).await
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
        let query = parameters.iter().fold(path(from_argument(key)), |query, (name, value)| query.pair(name, value));
        Ok(self.agent.put(self.query(query).as_str(), value).await?.trim_ascii() == b"true")
    }

    /// Deletes a key if it has not changed.
    pub async fn delete(&self, row: &Entry) -> anyhow::Result<bool> {
        let query = path(&row.key).pair("cas", &row.modify_index.to_string());
        Ok(self.agent.delete(self.query(query).as_str()).await?.trim_ascii() == b"true")
    }
}

/// Whether this session still holds its lock or slot.
pub enum LockStatus {
    /// The next blocking query waits from `index`.
    Held {
        index: u64,
    },
    Lost {
        reason: &'static str,
    },
}

/// Calls `poll` until the lock is lost or requests keep failing, and returns the reason. `poll` receives the index to
/// wait from.
pub async fn watch(retries: u32, mut poll: impl AsyncFnMut(u64) -> anyhow::Result<LockStatus>) -> String {
    let mut index = 0;
    let mut failures = 0;
    loop {
        match poll(index).await {
            Ok(LockStatus::Held { index: next }) => {
                index = next;
                failures = 0;
            }
            Ok(LockStatus::Lost { reason }) => return reason.into(),
            // The servers shed load, which does not affect the lock. The session's renewal notices an outage.
            Err(error) if is_rate_limited(&error) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(error) if failures >= retries => return format!("{error:#}"),
            Err(_) => {
                failures += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn is_rate_limited(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ClientError::Status { status, .. }) if status.as_u16() == 429)
}
