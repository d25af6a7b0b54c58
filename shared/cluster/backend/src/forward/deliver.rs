//! Sends a request according to its [`Delivery`]: where to, how often, and with which time limits.

use std::time::Duration;

use lictor_acl::Credential;
use lictor_registry::{
    command::{Command, Outcome, Refusal, Written},
    model::Index,
};
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    AskError, BARRIER_HOLD, Servers, Timeouts,
    route::{FailedAttempts, Route},
};
use crate::{BackendError, Delivery, Request, Response};

/// A request that a server has executed.
struct Delivered {
    server: String,
    response: Response,
    /// Whether an earlier attempt may have been executed, too.
    is_repetition: bool,
}

impl<S: Servers> Route<S> {
    /// Sends a request and returns the response. `request` is mutable because an upload can be read only once.
    pub(super) async fn send(&self, request: &mut Request, by: &Credential) -> Result<Response, BackendError> {
        match request.delivery() {
            Delivery::Write | Delivery::Barrier | Delivery::Read { .. } => {
                Ok(self.retry(request, by, Instant::now()).await?.response)
            }
            Delivery::Once { limit } => self.send_once(request, by, limit).await,
            Delivery::Http { any_server, once, limit } => self.send_http(request, any_server, once, limit).await,
        }
    }

    /// Sends a command with an ID. `seen` is an index that the registry has reached.
    pub(super) async fn write(&self, command: Command, by: &Credential, seen: Index) -> Result<Response, BackendError> {
        let started = Instant::now();
        let mut writer = self.writers.take();
        let mut request = Request::Write(Command::Once(writer.next_id(seen), Box::new(command)));
        loop {
            let Delivered { response, is_repetition, .. } = self.retry(&mut request, by, started).await?;
            let Response::Written(Written { index, outcome: Outcome::Refused(Refusal::Forgotten) }) = response else {
                return Ok(response);
            };
            match &mut request {
                // The view was too old for the servers to tell that the write is new. This node knows that it is.
                Request::Write(Command::Once(id, _)) if !is_repetition => *id = writer.next_id(index),
                _ => return Err(timed_out(started)),
            }
        }
    }

    /// Sends a request until a server executes it.
    async fn retry(&self, request: &mut Request, by: &Credential, started: Instant) -> Result<Delivered, BackendError> {
        let delivery = request.delivery();
        let is_write = delivery == Delivery::Write;
        let Timeouts { hold, response } = self.timeouts;
        let limit = if delivery == Delivery::Barrier { response.min(BARRIER_HOLD) } else { response };
        let deadline = started + limit;
        let mut hold_end = started + hold.min(limit);

        let mut tried = FailedAttempts::default();
        let mut is_repetition = false;
        loop {
            if let Some(server) = self.choose(delivery.is_for_any_server(), &tried) {
                let sent = timeout_at(deadline, self.attempt(&server, request, by)).await;
                let error = match sent.unwrap_or_else(|_| Err(AskError::Unknown("no response in time".into()))) {
                    Ok(response) => return Ok(Delivered { server, response, is_repetition }),
                    // The earlier attempt may have been executed, although this one was refused.
                    Err(AskError::Rejected(_) | AskError::Harmful(_) | AskError::Denied(..) | AskError::Shed)
                        if is_write && is_repetition =>
                    {
                        return Err(timed_out(started));
                    }
                    Err(AskError::Shed) => return Err(BackendError::Shed),
                    Err(AskError::Rejected(reason)) => return Err(BackendError::Failed(reason)),
                    Err(AskError::Harmful(reason)) => return Err(BackendError::Harmful(reason)),
                    Err(AskError::Denied(_, reason)) => return Err(BackendError::Denied(reason)),
                    Err(error) => error,
                };

                if matches!(error, AskError::Unknown(_)) {
                    is_repetition = true;
                    hold_end = deadline.min(Instant::now() + hold);
                }
                if self.record_failure(&mut tried, server, error) {
                    continue;
                }
                // A caller that reads may answer from its own view.
                if !is_write && self.all_unreachable(&tried) {
                    return Err(BackendError::NoServers);
                }
            }

            if self.pause(&mut tried, hold_end).await.is_none() {
                return Err(if is_write && is_repetition {
                    timed_out(started)
                } else {
                    self.unavailable_error(&tried)
                });
            }
            if is_write {
                tried.retry_unreachable();
            }
        }
    }

    /// Determines the leader, and sends it the request once.
    async fn send_once(
        &self,
        request: &mut Request,
        by: &Credential,
        limit: Duration,
    ) -> Result<Response, BackendError> {
        let leader = self.retry(&mut Request::Barrier, &Credential::none(), Instant::now()).await?.server;
        let is_restore = matches!(request, Request::RestoreArchive { .. });
        let sent = timeout(limit, self.servers.send_to(&leader, request, by)).await;
        sent.map_err(|_| BackendError::TimedOut(limit))?.map_err(|error| match error {
            AskError::NotLeader { .. } | AskError::Behind => BackendError::NoLeader,
            AskError::Rejected(reason) => BackendError::Refused(reason),
            AskError::Denied(_, reason) => BackendError::Denied(reason),
            AskError::Harmful(reason) => BackendError::Harmful(reason),
            AskError::Shed => BackendError::Shed,
            AskError::Unknown(reason) if is_restore => {
                BackendError::Refused(format!("the restore may or may not happen: {reason}"))
            }
            AskError::Unsent(reason) | AskError::Unknown(reason) => BackendError::Failed(reason),
        })
    }
}

/// The error of a write whose outcome stays unknown, with the time that it has waited.
fn timed_out(started: Instant) -> BackendError {
    BackendError::TimedOut(Duration::from_millis(
        u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX).max(1),
    ))
}
