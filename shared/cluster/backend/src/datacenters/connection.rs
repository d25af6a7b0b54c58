//! The connection to one datacenter: turns, the circuit breaker, the preferred server, and a request with retries.

use std::{pin::pin, time::Duration};

use lictor_net::limits::{Turn, Turns};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::{FAILED_PROBE_TTL, PROBE_LIMIT, RemoteServers, SILENCE, breaker::Breaker, probe};
use crate::{BackendError, Fetch, Fetched, contact_of, forward::AskError};

/// The most requests of one client that neither a response nor a probe has confirmed. A probe behind a longer burst would time out, and
/// open the breaker for all clients.
pub(super) const UNCONFIRMED_OF_CLIENT: usize = 256;
/// The most unconfirmed requests of all clients.
const UNCONFIRMED: usize = 4 * UNCONFIRMED_OF_CLIENT;
/// This many blocking queries of one client can still delay a probe at a busy server.
const BLOCKING_BURST: usize = UNCONFIRMED_OF_CLIENT / 2;
/// The size of such a burst of other requests. Their callers wait, so they must learn of a lost datacenter quickly even
/// if they are many.
const SHORT_BURST: usize = UNCONFIRMED;
/// Timeout of the second probe during such a burst.
const BURST_PROBE_LIMIT: Duration = Duration::from_secs(5);

/// The state of the connection to one datacenter.
pub(super) struct DatacenterConnection {
    /// The datacenter's name in lower case.
    pub datacenter: String,
    /// The unconfirmed requests.
    blocking: Turns,
    short: Turns,
    breaker: Mutex<Breaker>,
    /// The server that answered the last request with current data.
    preferred: Mutex<Option<String>>,
    /// The result of the last probe. Locked during a probe, so that concurrent
    /// callers wait for it and share its result.
    last_probe: tokio::sync::Mutex<Option<ProbeResult>>,
}

struct ProbeResult {
    /// When the probe started.
    since: Instant,
    reachable: Vec<String>,
}

/// Why there is no response.
#[derive(Debug)]
pub(super) enum NoResponse {
    /// No server answers. Contains the error of the last one.
    Unreachable(String),
    /// A request that must be executed at most once may have reached a server that did not
    /// answer. Other servers may be available.
    UnknownOutcome(String),
}

/// Why one server did not answer.
enum RequestError {
    /// The request was not delivered.
    Unsent(String),
    /// The server has refused it, because its state is older than earlier responses.
    Behind,
    /// The request may have been delivered.
    Unknown(String),
    /// The server does not answer probes either. Contains the servers that do.
    Silent(Vec<String>),
}

impl DatacenterConnection {
    pub fn new(datacenter: &str) -> Self {
        Self {
            datacenter: datacenter.to_owned(),
            blocking: Turns::new(UNCONFIRMED, UNCONFIRMED_OF_CLIENT),
            short: Turns::new(UNCONFIRMED, UNCONFIRMED_OF_CLIENT),
            breaker: Mutex::default(),
            preferred: Mutex::default(),
            last_probe: tokio::sync::Mutex::default(),
        }
    }

    /// Waits until a request may be sent. The short requests of a client do not wait for its blocking queries.
    pub async fn turn(&self, fetch: &Fetch) -> Turn<'_> {
        let turns = if fetch.is_blocking() { &self.blocking } else { &self.short };
        turns.wait(fetch.claimant).await
    }

    pub fn breaker(&self) -> MutexGuard<'_, Breaker> {
        self.breaker.lock()
    }

    pub(super) fn preferred(&self) -> MutexGuard<'_, Option<String>> {
        self.preferred.lock()
    }

    /// Sends a request to a server, with retries. Returns its response or its rejection.
    pub async fn fetch(
        &self,
        remote: &dyn RemoteServers,
        servers: &[String],
        fetch: &Fetch,
        turn: Turn<'_>,
    ) -> Result<Result<Fetched, BackendError>, NoResponse> {
        let mut turn = Some(turn);
        let mut remaining = servers.to_vec();
        let mut reason = String::new();
        let mut has_older_server = false;
        loop {
            let preferred = self.preferred().clone();
            let position = remaining.iter().position(|server| Some(server) == preferred.as_ref()).unwrap_or(0);
            if remaining.is_empty() && has_older_server {
                // The datacenter is reachable, so the breaker stays closed for requests that it can answer.
                let reason =
                    "it has no leader, and its servers may lack changes of access control: start the others".into();
                return Ok(Err(BackendError::DatacenterUnavailable { datacenter: self.datacenter.clone(), reason }));
            }
            if remaining.is_empty() {
                return Err(NoResponse::Unreachable(reason));
            }
            let server = remaining.remove(position);
            let unanswered = match self.ask_one(remote, servers, &server, fetch, &mut turn).await {
                Ok(answered) => {
                    // After an answer from old data, the next request tries a random server.
                    let is_old = answered.as_ref().is_ok_and(|fetched| !contact_of(&fetched.headers).is_current());
                    *self.preferred() = (!is_old).then_some(server);
                    return Ok(answered);
                }
                Err(unanswered) => unanswered,
            };

            // The next request should start with another server.
            self.preferred().take_if(|preferred| *preferred == server);
            let may_have_arrived = !matches!(unanswered, RequestError::Unsent(_) | RequestError::Behind);
            let all_unreachable = matches!(&unanswered, RequestError::Silent(reachable) if reachable.is_empty());
            reason = match unanswered {
                RequestError::Unsent(reason) | RequestError::Unknown(reason) => format!("{server}: {reason}"),
                RequestError::Behind => {
                    has_older_server = true;
                    format!("{server}: {}", AskError::Behind)
                }
                RequestError::Silent(reachable) => {
                    remaining.retain(|server| reachable.contains(server));
                    format!("{server} does not respond")
                }
            };
            tracing::debug!(datacenter = self.datacenter, reason, "request to a server of another datacenter failed");

            if fetch.once && may_have_arrived {
                let reason = format!("{reason}; the request may or may not have been executed");
                return Err(if all_unreachable {
                    NoResponse::Unreachable(reason)
                } else {
                    NoResponse::UnknownOutcome(reason)
                });
            }
        }
    }

    async fn ask_one(
        &self,
        remote: &dyn RemoteServers,
        servers: &[String],
        server: &str,
        fetch: &Fetch,
        turn: &mut Option<Turn<'_>>,
    ) -> Result<Result<Fetched, BackendError>, RequestError> {
        let began = Instant::now();
        let mut response = pin!(remote.fetch(server, fetch));
        let probe_after_silence = async {
            sleep(SILENCE).await;
            self.probe(remote, servers, began).await
        };
        let answer = tokio::select! {
            answer = &mut response => answer,
            reachable = probe_after_silence => {
                if !reachable.iter().any(|other| other == server) {
                    return Err(RequestError::Silent(reachable));
                }
                // The probe has confirmed the request, so the next one may be sent.
                *turn = None;
                response.await
            }
        };

        match answer {
            Ok(fetched) => Ok(Ok(fetched)),
            Err(AskError::Shed) => Ok(Err(BackendError::Shed)),
            Err(AskError::Rejected(reason)) => Ok(Err(BackendError::Failed(reason))),
            Err(AskError::Harmful(reason)) => Ok(Err(BackendError::Harmful(reason))),
            Err(AskError::Denied(_, reason)) => Ok(Err(BackendError::Denied(reason))),
            Err(AskError::Unsent(reason)) => Err(RequestError::Unsent(reason)),
            Err(AskError::Behind) => Err(RequestError::Behind),
            Err(AskError::NotLeader { .. }) => Err(RequestError::Unsent("not the leader".into())),
            Err(AskError::Unknown(reason)) => Err(RequestError::Unknown(reason)),
        }
    }

    /// Returns the servers that answer a probe. Reuses the result of a probe that started after `since`, or of
    /// a recent probe without any response.
    async fn probe(&self, remote: &dyn RemoteServers, servers: &[String], since: Instant) -> Vec<String> {
        let mut last_probe = self.last_probe.lock().await;
        let is_reusable = |last_probe: &&ProbeResult| {
            last_probe.since >= since
                || (last_probe.reachable.is_empty() && last_probe.since.elapsed() < FAILED_PROBE_TTL)
        };
        if let Some(last_probe) = last_probe.as_ref().filter(is_reusable) {
            return last_probe.reachable.clone();
        }

        let since = Instant::now();
        let mut reachable = probe(remote, servers, &self.datacenter, PROBE_LIMIT).await;
        let is_burst = self.blocking.longest_queue() > BLOCKING_BURST || self.short.longest_queue() > SHORT_BURST;
        if reachable.is_empty() && is_burst {
            reachable = probe(remote, servers, &self.datacenter, BURST_PROBE_LIMIT).await;
        }
        *last_probe = Some(ProbeResult { since, reachable: reachable.clone() });
        reachable
    }
}
