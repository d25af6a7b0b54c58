//! Sends this agent's reports to the leader.

use std::sync::Arc;

use lictor_acl::Authority;
use lictor_backend::{
    Backend, BackendError, Fetch, Fetched, LocalInterface,
    json_call::{Caller, JsonCall, JsonCallError},
};
use lictor_net::limits::{Claimant, Duty};
use serde::{Serialize, de::DeserializeOwned};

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
    pub async fn post<Report, Receipt>(
        &self,
        call: JsonCall<Report, Receipt>,
        report: &Report,
    ) -> Result<Receipt, JsonCallError>
    where
        Report: Serialize + DeserializeOwned,
        Receipt: Serialize + DeserializeOwned,
    {
        let caller = Caller { token: &self.authority.own_credential(), claimant: Claimant::AGENT.on(Duty::Health) };
        call.send(report, caller, |fetch| self.deliver(fetch)).await
    }

    async fn deliver(&self, fetch: Fetch) -> Result<Fetched, BackendError> {
        let Some(interface) = &self.interface else { return self.backend.fetch(fetch).await };
        interface.answer(fetch).await.ok_or_else(|| BackendError::Failed("this server is not ready".into()))
    }
}
