//! Sends calls to the leader, and waits for an election if there is one.

use bytes::Bytes;
use lictor_backend::{BackendError, Fetch, Fetched, forward::RETRY_PAUSE, json_call::JsonCallError};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Agentless, Caller, CheckState, Heartbeat, Receipt, Scope,
    protocol::{ANY_CALL, ATTEMPT_LIMIT, Call, FINAL_CALL_PATH, LeaderCall, List},
};

impl Agentless {
    /// The checks without an agent that the caller may read.
    pub async fn list(&self, scope: Scope, caller: Caller<'_>) -> Result<Vec<CheckState>, BackendError> {
        self.call(List { scope, accepts_any_obstacle: true }, caller).await
    }

    /// Reports to a TTL check of the cluster. On return, a new status is committed.
    pub async fn heartbeat(&self, heartbeat: Heartbeat, caller: Caller<'_>) -> Result<Receipt, BackendError> {
        let receipt = self.call(heartbeat, caller).await?;
        if let Receipt::Written(index) = receipt {
            _ = timeout(ATTEMPT_LIMIT, self.node.reads.reader.reach(index)).await;
        }
        Ok(receipt)
    }

    /// Answers the call of another node. A follower passes that of a sidecar on, which may not reach the leader itself.
    pub async fn answer(&self, fetch: Fetch) -> Bytes {
        if fetch.path_and_query == FINAL_CALL_PATH {
            return self.execute(&fetch).await;
        }
        let caller = Caller { token: &fetch.token, claimant: fetch.claimant };
        let response = ANY_CALL.relay(fetch.body, caller, |fetch| self.deliver(fetch)).await;
        response.unwrap_or_else(|error| ANY_CALL.encode_response(&Err(backend_error(error).into())))
    }

    pub(crate) async fn call<C: LeaderCall>(&self, call: C, caller: Caller<'_>) -> Result<C::Output, BackendError> {
        let call = C::VARIANT(call);
        let deadline = Instant::now() + self.node.reads.settings.leader_wait;
        loop {
            match self.attempt::<C>(&call, caller).await {
                Err(BackendError::NoLeader | BackendError::Failed(_)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                result => return result,
            }
        }
    }

    async fn attempt<C: LeaderCall>(&self, call: &Call, caller: Caller<'_>) -> Result<C::Output, BackendError> {
        match timeout(ATTEMPT_LIMIT, C::CALL.send(call, caller, |fetch| self.deliver(fetch))).await {
            Ok(Ok(response)) => Ok(response?),
            Ok(Err(error)) => Err(backend_error(error)),
            Err(_) => Err(BackendError::NoLeader),
        }
    }

    async fn deliver(&self, mut fetch: Fetch) -> Result<Fetched, BackendError> {
        if self.leads() {
            let body = self.execute(&fetch).await;
            return Ok(Fetched { status: 200, body, ..Fetched::default() });
        }
        if self.node.server_address.is_some() {
            self.node.backend.leader().ok_or(BackendError::NoLeader)?;
            fetch.path_and_query = FINAL_CALL_PATH.into();
        }
        self.node.backend.fetch(fetch).await
    }
}

fn backend_error(error: JsonCallError) -> BackendError {
    match error {
        JsonCallError::Backend(error) => error,
        JsonCallError::Json(error) => BackendError::Failed(error.to_string()),
        JsonCallError::Refused { reason, .. } => BackendError::Refused(reason),
    }
}
