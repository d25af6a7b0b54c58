//! The connection to one datacenter: turns, the circuit breaker, the preferred server, and a request with retries.

use std::{pin::pin, time::Duration};

use lictor_net::limits::{Turn, Turns};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::{LOOK_LIMIT, NOBODY_HOLDS, RemoteServers, SILENCE, breaker::Breaker, look};
use crate::{BackendError, Fetch, Fetched, forward::AskError};

/// The most requests of one client that neither a response nor a probe has confirmed. A probe behind a longer burst would time out, and
/// open the breaker for all clients.
pub(super) const UNCONFIRMED_OF_CLIENT: usize = 256;
/// The same for all clients.
const UNCONFIRMED: usize = 4 * UNCONFIRMED_OF_CLIENT;
/// This many blocking queries of one client can still delay a probe at a busy server.
const BLOCKING_BURST: usize = UNCONFIRMED_OF_CLIENT / 2;
/// The same for other requests. Their callers wait, so they must learn of a lost datacenter quickly even if they are many.
const SHORT_BURST: usize = UNCONFIRMED;
/// Timeout of the second probe during such a burst.
const BURST_LOOK_LIMIT: Duration = Duration::from_secs(5);

/// The state of the connection to one datacenter. See the module documentation.
pub(super) struct DatacenterConnection {
    /// The datacenter's name in lower case.
    pub datacenter: String,
    /// The unconfirmed requests.
    blocking: Turns,
    short: Turns,
    breaker: Mutex<Breaker>,
    /// The server that answered the last request.
    preferred: Mutex<Option<String>>,
    /// The result of the last probe. Locked during a probe, so that concurrent
    /// callers wait for it and share its result.
    seen: tokio::sync::Mutex<Option<ProbeResult>>,
}

struct ProbeResult {
    /// When the probe started.
    since: Instant,
    there: Vec<String>,
}

/// Why there is no response.
#[derive(Debug)]
pub(super) enum NoResponse {
    /// No server answers. Contains the error of the last one.
    Nobody(String),
    /// A request that must be executed at most once may have reached a server that did not
    /// answer. Other servers may be available.
    Open(String),
}

/// Why one server did not answer.
enum RequestError {
    /// The request was not delivered.
    Unsent(String),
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
            seen: tokio::sync::Mutex::default(),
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
        ask: &dyn RemoteServers,
        servers: &[String],
        fetch: &Fetch,
        turn: Turn<'_>,
    ) -> Result<Result<Fetched, BackendError>, NoResponse> {
        let mut turn = Some(turn);
        let mut left = servers.to_vec();
        let mut reason = String::new();
        loop {
            let preferred = self.preferred().clone();
            let place = left.iter().position(|server| Some(server) == preferred.as_ref()).unwrap_or(0);
            if left.is_empty() {
                return Err(NoResponse::Nobody(reason));
            }
            let server = left.remove(place);
            let unanswered = match self.ask_one(ask, servers, &server, fetch, &mut turn).await {
                Ok(answered) => {
                    *self.preferred() = Some(server);
                    return Ok(answered);
                }
                Err(unanswered) => unanswered,
            };
            // The next request should start with another server.
            self.preferred().take_if(|preferred| *preferred == server);
            let has_arrived = !matches!(unanswered, RequestError::Unsent(_));
            let all_unreachable = matches!(&unanswered, RequestError::Silent(there) if there.is_empty());
            reason = match unanswered {
                RequestError::Unsent(reason) | RequestError::Unknown(reason) => format!("{server}: {reason}"),
                RequestError::Silent(there) => {
                    left.retain(|server| there.contains(server));
                    format!("{server} does not respond")
                }
            };
            tracing::debug!(datacenter = self.datacenter, reason, "request to a server of another datacenter failed");
            if fetch.once && has_arrived {
                let reason = format!("{reason}; the request may or may not have been executed");
                return Err(if all_unreachable { NoResponse::Nobody(reason) } else { NoResponse::Open(reason) });
            }
        }
    }

    async fn ask_one(
        &self,
        ask: &dyn RemoteServers,
        servers: &[String],
        server: &str,
        fetch: &Fetch,
        turn: &mut Option<Turn<'_>>,
    ) -> Result<Result<Fetched, BackendError>, RequestError> {
        let began = Instant::now();
        let mut asked = pin!(ask.fetch(server, fetch));
        let in_doubt = async {
            sleep(SILENCE).await;
            self.look(ask, servers, began).await
        };
        let answer = tokio::select! {
            answer = &mut asked => answer,
            there = in_doubt => {
                if !there.iter().any(|there| there == server) {
                    return Err(RequestError::Silent(there));
                }
                *turn = None;
                asked.await
            }
        };
        match answer {
            Ok(fetched) => Ok(Ok(fetched)),
            Err(AskError::Shed) => Ok(Err(BackendError::Shed)),
            Err(AskError::Rejected(reason)) => Ok(Err(BackendError::Failed(reason))),
            Err(AskError::Denied(_, reason)) => Ok(Err(BackendError::Denied(reason))),
            Err(AskError::Unsent(reason)) => Err(RequestError::Unsent(reason)),
            Err(AskError::NotLeader { .. }) => Err(RequestError::Unsent("not the leader".into())),
            Err(AskError::Unknown(reason)) => Err(RequestError::Unknown(reason)),
        }
    }

    /// Returns the servers that answer a probe. Reuses the result of a probe that started after `since`, or of
    /// a recent probe without any response.
    async fn look(&self, ask: &dyn RemoteServers, servers: &[String], since: Instant) -> Vec<String> {
        let mut seen = self.seen.lock().await;
        let holds =
            |seen: &&ProbeResult| seen.since >= since || (seen.there.is_empty() && seen.since.elapsed() < NOBODY_HOLDS);
        if let Some(seen) = seen.as_ref().filter(holds) {
            return seen.there.clone();
        }
        let since = Instant::now();
        let mut there = look(ask, servers, &self.datacenter, LOOK_LIMIT).await;
        let is_burst = self.blocking.longest_queue() > BLOCKING_BURST || self.short.longest_queue() > SHORT_BURST;
        if there.is_empty() && is_burst {
            there = look(ask, servers, &self.datacenter, BURST_LOOK_LIMIT).await;
        }
        *seen = Some(ProbeResult { since, there: there.clone() });
        there
    }
}
