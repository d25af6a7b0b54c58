//! Sends calls to the leader, and waits for an election if there is one.

use std::time::Duration;

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::{BackendError, Fetch, forward::RETRY_PAUSE};
use lictor_net::limits::Claimant;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Agentless, CALL_PATH, CheckState, Heartbeat, Receipt, Scope,
    protocol::{Call, CallError, FINAL_CALL_PATH, encode},
};

/// After this time, a silent leader is usually replaced.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES: usize = 64 << 20;

/// On whose behalf a call is made.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub token: &'a Credential,
    pub claimant: Claimant,
}

impl Agentless {
    /// The checks without an agent that the caller may read.
    pub async fn list(&self, scope: Scope, caller: Caller<'_>) -> Result<Vec<CheckState>, BackendError> {
        self.call(&Call::List(scope), caller).await
    }

    /// Reports to a TTL check of the cluster. On return, a new status is committed.
    pub async fn heartbeat(&self, heartbeat: Heartbeat, caller: Caller<'_>) -> Result<Receipt, BackendError> {
        let receipt = self.call(&Call::Heartbeat(heartbeat), caller).await?;
        if let Receipt::Written(index) = receipt {
            _ = timeout(ATTEMPT_LIMIT, self.node.reads.reader.reach(index)).await;
        }
        Ok(receipt)
    }

    /// Answers the call of another node. A follower passes that of a sidecar on, which may not reach the leader itself.
    pub async fn answer(&self, fetch: Fetch) -> Bytes {
        if fetch.path_and_query == FINAL_CALL_PATH {
            return self.execute(&fetch.body, &fetch.token).await;
        }
        let sent = self.send(fetch.body, Caller { token: &fetch.token, claimant: fetch.claimant }).await;
        sent.unwrap_or_else(|error| encode::<()>(&Err(error.into())))
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, call: &Call, caller: Caller<'_>) -> Result<T, BackendError> {
        let invalid = |error: serde_json::Error| BackendError::Failed(error.to_string());
        let body = Bytes::from(serde_json::to_vec(call).map_err(invalid)?);
        let attempt = async || {
            let response = timeout(ATTEMPT_LIMIT, self.send(body.clone(), caller)).await;
            let response = response.unwrap_or(Err(BackendError::NoLeader))?;
            Ok(serde_json::from_slice::<Result<T, CallError>>(&response).map_err(invalid)??)
        };

        let deadline = Instant::now() + self.node.reads.settings.leader_wait;
        loop {
            match attempt().await {
                Err(BackendError::NoLeader | BackendError::Failed(_)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                result => return result,
            }
        }
    }

    async fn send(&self, body: Bytes, caller: Caller<'_>) -> Result<Bytes, BackendError> {
        if self.leads() {
            return Ok(self.execute(&body, caller.token).await);
        } else if self.node.server_address.is_some() && self.node.backend.leader().is_none() {
            return Err(BackendError::NoLeader);
        }

        let fetch = Fetch {
            method: "POST".into(),
            path_and_query: if self.node.server_address.is_some() { FINAL_CALL_PATH } else { CALL_PATH }.into(),
            body,
            token: caller.token.clone(),
            limit: ATTEMPT_LIMIT,
            claimant: caller.claimant,
            ..Fetch::default()
        };
        let fetched = self.node.backend.fetch(fetch).await?;
        let status = fetched.status;
        let body = fetched.whole(RESPONSE_BYTES).await?;
        match status {
            200 => Ok(body),
            404 => Err(BackendError::Refused(
                "The leader has no agentless checks and registrations: upgrade the servers".into(),
            )),
            _ => Err(BackendError::Refused(String::from_utf8_lossy(&body).into_owned())),
        }
    }
}
