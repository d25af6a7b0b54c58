//! Sends this agent's reports to the leader.

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::{Backend, Fetch, LocalInterface};
use lictor_net::limits::{Claimant, Duty};
use serde::{Serialize, de::DeserializeOwned};

/// The time for the response to a report.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct LeaderLink {
    /// Without the rate limit and the metrics of clients' requests.
    pub backend: Arc<dyn Backend>,
    pub authority: Arc<Authority>,
    /// The HTTP interface of a server, which passes the report on unless it leads.
    pub interface: Option<LocalInterface>,
}

impl LeaderLink {
    /// Sends a report with the agent's own token, and returns the response.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, report: &impl Serialize) -> Result<T, String> {
        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: path.into(),
            body: serde_json::to_vec(report).map_err(|error| error.to_string())?.into(),
            token: self.authority.own_credential(),
            limit: RESPONSE_LIMIT,
            claimant: Claimant::AGENT.on(Duty::Health),
            ..Fetch::default()
        };
        let fetched = match &self.interface {
            Some(interface) => interface.answer(fetch).await.ok_or("this server is not ready")?,
            None => self.backend.fetch(fetch).await.map_err(|error| error.to_string())?,
        };
        let status = fetched.status;
        let body = fetched.whole(1 << 16).await.map_err(|error| error.to_string())?;
        // The leader's reason for a refusal is no JSON.
        serde_json::from_slice(&body).map_err(|_| format!("status {status}: {}", String::from_utf8_lossy(&body)))
    }
}
