//! Forwards HTTP requests to a server. Any server can answer, since each one ensures the requested consistency itself.
//! The leader is the fastest choice. If stale data is allowed, the server that this node follows comes first: it has
//! everything that the view has, and waits for this node's other writes. A blocking query moves with the view's stream, because only
//! that stream shows whether its server is current.
//!
//! If a server does not answer, the request is sent to another one. Because it may be a long blocking query, its own
//! timeout applies, not that of a write. A request that must be executed at
//! most once is retried only if it certainly did not arrive.
//!
//! Each request names what this node has seen, and a server with an older state refuses it. The next server is then tried.
//!
//! Requests for another datacenter are sent to any server, which forwards them. Callers limit their requests by the memory
//! that these hold.

use std::time::Duration;

use lictor_acl::Credential;
use tokio::time::{Instant, timeout_at};

use super::{
    AskError, Forward, Servers,
    route::{FailedAttempts, Route},
};
use crate::{BackendError, Fetch, Request, Response};

impl<S: Servers> Forward<S> {
    /// Sends a fetch to its datacenter.
    pub(super) async fn forward_fetch(&self, fetch: Fetch) -> Result<Response, BackendError> {
        let is_local = fetch.datacenter.is_empty();
        if !is_local && let Some(datacenters) = self.route.servers.datacenters() {
            return datacenters.fetch(fetch).await.map(Response::Fetched);
        }
        let fetch = Fetch { any_server: fetch.any_server || !is_local, ..fetch };
        self.route.send(&mut Request::Fetch(fetch), &Credential::none()).await
    }
}

impl<S: Servers> Route<S> {
    /// Sends an HTTP request, within the time limit for the response.
    pub(super) async fn send_http(
        &self,
        request: &mut Request,
        any_server: bool,
        once: bool,
        limit: Duration,
    ) -> Result<Response, BackendError> {
        let is_blocking = matches!(request, Request::Fetch(fetch) if fetch.is_blocking());
        let mut deadline = Instant::now() + limit;
        // How long to look for a server that answers.
        let mut hold_end = Instant::now() + self.timeouts.hold;
        let mut tried = FailedAttempts::default();
        let prefers_followed = any_server && matches!(request, Request::Fetch(fetch) if fetch.datacenter.is_empty());

        loop {
            let followed = prefers_followed.then(|| self.followed(&tried)).flatten();
            let server = followed.or_else(|| self.choose(any_server, &tried)).ok_or(BackendError::NoServers)?;
            let nobody = Credential::none();
            let result = tokio::select! {
                biased;
                result = timeout_at(deadline, self.attempt(&server, request, &nobody)) => result,
                () = self.router.follows_other_than(&server), if prefers_followed && is_blocking && !once => {
                    deadline = Instant::now() + limit;
                    hold_end = Instant::now() + self.timeouts.hold;
                    tried = FailedAttempts::default();
                    continue;
                }
            };
            let error = match result {
                Err(_) => return Err(BackendError::Failed(format!("no server responded within {limit:?}"))),
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(AskError::Rejected(reason))) => return Err(BackendError::Failed(reason)),
                Ok(Err(AskError::Denied(_, reason))) => return Err(BackendError::Denied(reason)),
                Ok(Err(AskError::Unknown(reason))) if once => {
                    return Err(BackendError::Failed(format!(
                        "the request may or may not have been executed: {reason}"
                    )));
                }
                Ok(Err(error)) => error,
            };

            if is_blocking && matches!(error, AskError::Unknown(_)) && Instant::now() >= hold_end {
                // The query has waited at a working server, and its wait begins again at the next one.
                deadline = Instant::now() + limit;
                hold_end = Instant::now() + self.timeouts.hold;
            }

            let retry_immediately = self.record_failure(&mut tried, server, error);
            // Followers may lack the last entries of a failed leader until they have elected the next one.
            let awaits_election =
                tried.has_older_server && !any_server && self.servers.contact().silence < self.timeouts.hold;
            if self.all_unreachable(&tried) && !awaits_election {
                return Err(self.fetch_error(&tried, any_server));
            }
            if !retry_immediately && self.pause(&mut tried, hold_end.min(deadline)).await.is_none() {
                return Err(self.fetch_error(&tried, any_server));
            }
            tried.retry_unreachable();
        }
    }

    fn fetch_error(&self, tried: &FailedAttempts, any_server: bool) -> BackendError {
        match (tried.has_older_server, any_server) {
            (true, true) => BackendError::OlderServers,
            (true, false) => BackendError::NoLeader,
            (false, _) => self.unavailable_error(tried),
        }
    }
}
