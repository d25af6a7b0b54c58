//! The session that holds a lock: creates, renews and destroys it.

use std::{cell::Cell, time::Duration};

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
    /// When the creation or the last successful renewal was sent.
    renewed_at: Cell<Instant>,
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
        let renewed_at = Cell::new(Instant::now());
        let answer = store.agent.put(query.as_str(), body).await.context(failed)?;
        let created: Created = store.agent.decode(query.as_str(), &answer).context(failed)?;
        Ok(Self { store, id: created.id, renewed_at })
    }

    /// Renews the session until it has ended or may have expired, and
    /// returns the reason. The lock must then be considered lost. Cancel-safe.
    pub async fn keep_alive(&self) -> String {
        let query = self.store.query(Query::of("/v1/session/renew", &self.id));
        let mut delay = (TTL / 2).saturating_sub(self.renewed_at.get().elapsed());
        loop {
            sleep(delay).await;
            let sent_at = Instant::now();
            let remaining = TTL.saturating_sub(self.renewed_at.get().elapsed());
            match timeout(remaining, self.store.agent.put(query.as_str(), "")).await {
                Ok(Ok(_)) => {
                    self.renewed_at.set(sent_at);
                    delay = TTL / 2;
                }
                Ok(Err(ClientError::Status { status: StatusCode::NOT_FOUND, .. })) => {
                    return "the session has ended".into();
                }
                Ok(Err(error)) if self.renewed_at.get().elapsed() >= TTL => {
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

#[cfg(test)]
mod tests {
    use lictor_api_client::{client::Agent, target::HttpFlags};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_ttl_counts_from_the_last_renewal_in_every_call() {
        let directory = tempfile::tempdir().unwrap();
        let agent = Agent::new(&format!("unix://{}/absent", directory.path().display())).unwrap();
        let start = Instant::now();
        let session =
            Session { store: Store::new(agent, &HttpFlags::default()), id: "s".into(), renewed_at: start.into() };

        timeout(TTL / 3, session.keep_alive()).await.unwrap_err();
        session.keep_alive().await;
        assert!((TTL..=TTL + RETRY_PAUSE).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}
