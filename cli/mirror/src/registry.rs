//! A registry as the mirror uses it: Consul's HTTP API, with reads that are complete and current.

use anyhow::{Context, bail};
use bytes::Bytes;
use hyper::StatusCode;
use lictor_api_client::{
    client::{Agent, AgentResponse, ClientError},
    keys::{self, Entry},
    query::Query,
    transaction::{self, Transaction},
};
use lictor_base::error_phrases;
use lictor_registry::lineage::Lineage;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::side::Side;
use crate::memory::journal::Servers;

/// Maximum duration of a blocking query. Consul adds up to a 16th, and the client's timeout is a minute.
const WAIT: &str = "50s";
/// Maximum size of a response: a million keys with 1 KiB each.
const BODY_MAX_BYTES: usize = 2 << 30;

/// A client of either registry.
#[derive(Clone, Debug)]
pub struct Registry {
    pub side: Side,
    agent: Agent,
}

/// The response of `/v1/operator/raft/configuration`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Configuration {
    servers: Vec<Server>,
}

#[derive(Deserialize)]
struct Server {
    #[serde(rename = "ID")]
    id: String,
}

impl Registry {
    /// Uses a registry through this agent.
    pub fn new(side: Side, agent: Agent) -> Self {
        Self { side, agent: agent.with_body_limit(BODY_MAX_BYTES) }
    }

    /// The URL of its agent.
    pub fn url(&self) -> String {
        self.agent.url("")
    }

    /// The lowest release of Consul that its servers report; `None` if the token may see none.
    pub async fn oldest_server_release(&self) -> anyhow::Result<Option<(u32, u32)>> {
        let servers: Option<Vec<Value>> = self.read(Query::new("/v1/catalog/service/consul")).await?;
        let versions = servers.iter().flatten().filter_map(|server| server["ServiceMeta"]["version"].as_str());
        Ok(versions.filter_map(lictor_base::consul_version::release).min())
    }

    /// The datacenter of its agent, which comes first in the list of all.
    pub async fn datacenter(&self) -> anyhow::Result<String> {
        let path = "/v1/catalog/datacenters";
        let names: Option<Vec<String>> = self.read(Query::new(path)).await?;
        let own = names.into_iter().flatten().next();
        own.with_context(|| format!("{}: no datacenter at {}", self.side, self.agent.url(path)))
    }

    /// Reads rows with quorum consistency: an outdated response would look like changes. Empty if the path does not exist.
    ///
    /// # Errors
    /// The request fails, or the token may not see all rows. Missing rows would look like deletions.
    pub async fn rows<T: DeserializeOwned>(&self, query: Query) -> anyhow::Result<Vec<T>> {
        Ok(self.rows_at(query).await?.1)
    }

    /// Like [`Registry::rows`], and also returns the index of the response; 0 if the header is absent.
    ///
    /// # Errors
    /// As [`Registry::rows`].
    pub async fn rows_at<T: DeserializeOwned>(&self, query: Query) -> anyhow::Result<(u64, Vec<T>)> {
        let query = query.pair("consistent", "");
        let answer = self.find(query.as_str()).await?;
        if answer.is_filtered {
            bail!("{}: the token may not read everything at {}", self.side, self.agent.url(query.as_str()));
        }
        let rows = if answer.found { self.decode(query.as_str(), &answer.body)? } else { Vec::new() };
        Ok((answer.index.unwrap_or_default(), rows))
    }

    /// Reads an object that may not exist.
    pub async fn read<T: DeserializeOwned>(&self, query: Query) -> anyhow::Result<Option<T>> {
        let query = query.pair("consistent", "");
        let answer = self.find(query.as_str()).await?;
        if answer.found { self.decode(query.as_str(), &answer.body).map(Some) } else { Ok(None) }
    }

    /// Reads a key that may not exist.
    pub async fn key(&self, key: &str) -> anyhow::Result<Option<Entry>> {
        let rows = keys::entries(&self.agent, key, false, |query| query.pair("consistent", "")).await;
        Ok(rows.with_context(|| self.side.to_string())?.pop())
    }

    /// Waits until the index of a path differs from `index`, and returns it. An index of 0 returns the current one.
    pub async fn changed(&self, path: &str, index: u64) -> anyhow::Result<u64> {
        loop {
            let mut query = Query::new(path);
            if index > 0 {
                query = query.pair("index", &index.to_string()).pair("wait", WAIT);
            }
            // An index of 0 would make the next query return immediately.
            let current = self.find(query.as_str()).await?.index.unwrap_or_default().max(1);
            if current != index {
                return Ok(current);
            }
        }
    }

    async fn find(&self, path: &str) -> anyhow::Result<AgentResponse> {
        self.agent.find(path).await.with_context(|| self.side.to_string())
    }

    fn decode<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> anyhow::Result<T> {
        self.agent.decode(path, body).with_context(|| self.side.to_string())
    }

    /// Sends a PUT request.
    pub async fn put(&self, query: Query, body: &Value) -> Result<Bytes, ClientError> {
        self.send(hyper::Method::PUT, query, body).await
    }

    /// Sends a PUT request with a body that is not JSON.
    pub async fn put_bytes(&self, query: Query, body: Vec<u8>) -> Result<Bytes, ClientError> {
        self.agent.put(query.as_str(), body).await
    }

    /// Sends a request with a JSON body, or without a body for `null`.
    pub async fn send(&self, method: hyper::Method, query: Query, body: &Value) -> Result<Bytes, ClientError> {
        self.agent.send(method, query.as_str(), if body.is_null() { String::new() } else { body.to_string() }).await
    }

    /// Executes a transaction.
    ///
    /// # Errors
    /// The request fails. Failed operations are in the response.
    pub async fn transact(&self, operations: &[Value]) -> anyhow::Result<Transaction> {
        transaction::execute(&self.agent, &transaction::path(), operations).await.with_context(|| self.side.to_string())
    }

    /// Its current lineage; `None` for Consul.
    pub async fn lineage(&self) -> anyhow::Result<Option<Lineage>> {
        self.read(Query::new("/v1/status/cluster")).await
    }

    /// The IDs of its servers according to Raft. The catalog is no source for this: it can come from a snapshot.
    ///
    /// # Errors
    /// The request fails, or the registry has no servers yet.
    pub async fn servers(&self) -> anyhow::Result<Servers> {
        let path = "/v1/operator/raft/configuration";
        let configuration: Option<Configuration> = self.read(Query::new(path)).await?;
        let servers = configuration.map_or_default(|configuration| configuration.servers);
        if servers.is_empty() {
            bail!("{}: no servers at {}; is this the HTTP address of an agent?", self.side, self.agent.url(path));
        }
        Ok(servers.into_iter().map(|server| server.id).collect())
    }
}

/// The reason if the registry refuses this write, but may accept others. `None` if it is unavailable.
pub fn refusal(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Status { status, reason, .. } if is_temporary(*status, reason) => None,
        ClientError::Status { .. } | ClientError::UnfitName(_) => Some(error.to_string()),
        ClientError::NoResponse { .. } | ClientError::Json { .. } => None,
    }
}

fn is_temporary(status: StatusCode, reason: &str) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || (status.is_server_error() && error_phrases::is_outage(reason))
}

/// Whether the same request can succeed later, without a change of its address, token or certificate.
pub fn is_outage(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::NoResponse { reason, .. }) => reason.is_temporary(),
        Some(ClientError::Status { status, reason, .. }) => is_temporary(*status, reason),
        _ => false,
    }
}
