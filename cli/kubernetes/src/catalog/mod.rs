//! The side of Lictor: a cluster's node, its lock, and its instances.

pub mod lock;
pub mod node;
mod owners;
pub mod stored;
pub mod writer;

use std::time::Duration;

use anyhow::{Context, bail};
use lictor_api_client::{
    client::Agent,
    keys::{self, Entry},
    query::Query,
    target::{self, HttpFlags},
    transaction::{self, Transaction},
};
use lictor_doctor::kubernetes::lock_key;
use serde_json::Value;

use crate::arguments::CatalogFlags;

/// Shorter than the life of an unrenewed session, so that one lost request does not end it.
const REQUEST_LIMIT: Duration = Duration::from_secs(8);

/// The part of the registry that belongs to one cluster.
pub struct Catalog {
    pub cluster: String,
    pub node: String,
    pub lock_key: String,
    http: HttpFlags,
}

impl Catalog {
    /// Checks the flags. Sends nothing.
    pub fn new(CatalogFlags { cluster, node, http }: CatalogFlags) -> anyhow::Result<Self> {
        target::agent(&http)?;
        let node = node.unwrap_or_else(|| node::default_name(&cluster));
        Ok(Self { lock_key: lock_key(&cluster), cluster, node, http })
    }

    /// Reads the token's file each time, so that a new token needs no restart.
    fn agent(&self) -> anyhow::Result<Agent> {
        let agent = target::agent(&self.http)?.with_timeout(REQUEST_LIMIT);
        Ok(match &self.http.datacenter {
            Some(datacenter) => agent.with_parameter("dc", datacenter),
            None => agent,
        })
    }

    /// A missing key has the index 0.
    pub async fn read_lock(&self) -> anyhow::Result<Entry> {
        let entries = keys::entries(&self.agent()?, &self.lock_key, false, consistent).await;
        Ok(entries.with_context(|| format!("cannot read the key {:?}", self.lock_key))?.pop().unwrap_or_default())
    }

    async fn execute(&self, operations: &[Value]) -> anyhow::Result<Transaction> {
        transaction::execute(&self.agent()?, &transaction::path(), operations).await
    }

    /// Executes a transaction that must succeed. `purpose` follows "cannot" in an error.
    pub async fn commit(&self, operations: &[Value], purpose: &str) -> anyhow::Result<()> {
        match self.execute(operations).await.with_context(|| format!("cannot {purpose}"))?.failure() {
            Some(reason) => bail!("cannot {purpose}: {reason}"),
            None => Ok(()),
        }
    }
}

/// Without this, an agent that has no leader answers from its copy.
fn consistent(query: Query) -> Query {
    query.pair("consistent", "")
}
