//! The lock of the replica that writes.
//!
//! Every transaction checks the lock, so no clock decides who may write. A replica therefore keeps its session through an outage,
//! and its successor needs no lock delay.

use std::time::Duration;

use anyhow::Context;
use base64::{Engine, prelude::BASE64_STANDARD};
use hyper::StatusCode;
use lictor_api_client::{client::ClientError, keys, query::Query};
use lictor_doctor::kubernetes::SyncReport;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Catalog;

const TTL: &str = "10s";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
#[error("this replica has lost the lock")]
pub struct LockLost;

#[derive(Deserialize)]
pub struct Session {
    #[serde(rename = "ID")]
    id: String,
}

/// Whether a session is known to belong to another node, as after a change of `-node`.
pub async fn is_on_other_node(catalog: &Catalog, session: &str) -> anyhow::Result<bool> {
    let sessions: Value = catalog.agent()?.get(Query::of("/v1/session/info", session).as_str()).await?;
    Ok(sessions[0]["Node"].as_str().is_some_and(|node| !node.eq_ignore_ascii_case(&catalog.node)))
}

impl Session {
    pub async fn create(catalog: &Catalog) -> anyhow::Result<Self> {
        let session = json!({"Name": "lictor kubernetes sync", "Node": catalog.node, "TTL": TTL, "LockDelay": "0s", "Checks": []});
        let agent = catalog.agent()?;
        let path = "/v1/session/create";
        let response = agent.put(path, session.to_string()).await.context("cannot create a session")?;
        Ok(agent.decode(path, &response)?)
    }

    /// Returns whether the session holds the lock now. The report is then empty.
    pub async fn acquire(&self, catalog: &Catalog) -> anyhow::Result<bool> {
        let query = keys::path(&catalog.lock_key).pair("acquire", &self.id);
        let agent = catalog.agent()?;
        let response = agent.put(query.as_str(), "{}").await.context("cannot acquire the lock")?;
        Ok(agent.decode(query.as_str(), &response)?)
    }

    /// Renews the session until the servers report its end.
    pub async fn keep_alive(&self, catalog: &Catalog) -> LockLost {
        let query = Query::of("/v1/session/renew", &self.id);
        loop {
            sleep(RENEWAL_INTERVAL).await;
            // The writer reports other failures.
            if let Ok(agent) = catalog.agent()
                && let Err(ClientError::Status { status: StatusCode::NOT_FOUND, .. }) =
                    agent.put(query.as_str(), "").await
            {
                return LockLost;
            }
        }
    }

    /// The operation that makes a transaction fail without the lock.
    pub fn fence(&self, catalog: &Catalog) -> Value {
        json!({"KV": {"Verb": "check-session", "Key": catalog.lock_key, "Session": self.id}})
    }

    /// Checks that the session has the lock, and stores the report unless the key has it.
    pub async fn confirm(&self, catalog: &Catalog, report: &SyncReport) -> anyhow::Result<()> {
        let lock = catalog.read_lock().await?;
        if lock.session.as_ref() != Some(&self.id) {
            return Err(LockLost.into());
        }
        if serde_json::from_slice(&lock.value()?).is_ok_and(|stored: SyncReport| stored == *report) {
            return Ok(());
        }

        let value = BASE64_STANDARD.encode(serde_json::to_vec(report)?);
        let write = json!({"KV": {"Verb": "lock", "Key": catalog.lock_key, "Session": self.id, "Value": value}});
        catalog.commit(&[self.fence(catalog), write], "store the report").await
    }

    /// Releases the lock. If this fails, the session expires.
    pub async fn destroy(&self, catalog: &Catalog) -> anyhow::Result<()> {
        catalog.agent()?.put(Query::of("/v1/session/destroy", &self.id).as_str(), "").await?;
        Ok(())
    }
}
