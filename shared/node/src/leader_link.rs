//! Sends this agent's reports to the leader.

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::{Backend, BackendError, Fetch, LocalInterface};
use lictor_net::limits::{Claimant, Duty};
use serde::{Serialize, de::DeserializeOwned};

/// The time for the response to a report.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 16;

/// Why the leader has not accepted a report.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReportError {
    #[error(transparent)]
    Encode(serde_json::Error),
    #[error("this server is not ready")]
    NotReady,
    #[error(transparent)]
    Backend(#[from] BackendError),
    #[error("status {status}: {body}")]
    Refused { status: u16, body: String },
}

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
    pub async fn post<T: DeserializeOwned>(&self, path: &str, report: &impl Serialize) -> Result<T, ReportError> {
        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: path.into(),
            body: serde_json::to_vec(report).map_err(ReportError::Encode)?.into(),
            token: self.authority.own_credential(),
            limit: RESPONSE_LIMIT,
            claimant: Claimant::AGENT.on(Duty::Health),
            ..Fetch::default()
        };
        let fetched = match &self.interface {
            Some(interface) => interface.answer(fetch).await.ok_or(ReportError::NotReady)?,
            None => self.backend.fetch(fetch).await?,
        };

        let status = fetched.status;
        let body = fetched.whole(RESPONSE_BYTES_MAX).await?;
        // The leader's reason for a refusal is no JSON.
        serde_json::from_slice(&body)
            .map_err(|_| ReportError::Refused { status, body: String::from_utf8_lossy(&body).into_owned() })
    }
}
