//! The session that holds a lock: creates, renews and destroys it.

use std::time::Duration;

use anyhow::Context;
use hyper::StatusCode;
use lictor_api_client::{client::ClientError, query::Query};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::store::Store;

/// The session's TTL.
const TTL: Duration = Duration::from_secs(15);
/// Pause before retrying a failed renewal.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A session created by this program.
pub struct Session {
    store: Store,
    pub id: String,
}

#[derive(Deserialize)]
struct Created {
    #[serde(rename = "ID")]
    id: String,
}

impl Session {
    /// Creates a session with this name.
    pub async fn create(store: Store, name: &str) -> anyhow::Result<Self> {
        let body = json!({"Name": name, "TTL": format!("{}s", TTL.as_secs())}).to_string();
        let query = store.query(Query::new("/v1/session/create"));
        let failed = "Lock setup failed: failed to create session";
        let answer = store.agent.put(query.as_str(), body).await.context(failed)?;
        let created: Created = store.agent.decode(query.as_str(), &answer).context(failed)?;
        Ok(Self { store, id: created.id })
    }

    /// Renews the session until it has ended or may have expired, and
    /// returns the reason. The lock must then be considered lost.
    pub async fn keep_alive(&self) -> String {
        let query = self.store.query(Query::of("/v1/session/renew", &self.id));
        let mut renewed_at = Instant::now();
        let mut delay = TTL / 2;
        loop {
            sleep(delay).await;
            let sent_at = Instant::now();
            let remaining = TTL.saturating_sub(renewed_at.elapsed());
            match timeout(remaining, self.store.agent.put(query.as_str(), "")).await {
                Ok(Ok(_)) => {
                    renewed_at = sent_at;
                    delay = TTL / 2;
                }
                Ok(Err(ClientError::Status { status: StatusCode::NOT_FOUND, .. })) => {
                    return "the session has ended".into();
                }
                Ok(Err(error)) if renewed_at.elapsed() >= TTL => {
                    return format!("the session cannot be renewed: {error}");
                }
                Err(_) => return format!("the session was not renewed within {TTL:?}"),
                Ok(Err(_)) => delay = RETRY_PAUSE,
            }
        }
    }

    /// Destroys the session, which releases its locks. If the request fails, the session expires with its TTL.
    pub async fn destroy(self) {
        let query = self.store.query(Query::of("/v1/session/destroy", &self.id));
        let _ = self.store.agent.put(query.as_str(), "").await;
    }
}
