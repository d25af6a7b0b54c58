//! Keeps a watch open while any receiver exists.
//!
//! A stream that ends, breaks or falls silent is reopened with increasing delays and resumes
//! from its last position. The last set remains available in the meantime.

use std::{error::Error, iter, sync::Arc, time::Duration};

use tokio::{sync::watch, time::timeout};
use tonic::{Code, Status, transport::Uri};
use tracing::{debug, warn};

use crate::{
    Agent, Endpoints, Service,
    instance_set::{Set, SetChange, SetError},
};

/// The first delay before a stream is reopened. It doubles each time, up to the longest.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The time limit for opening a stream.
const OPEN_LIMIT: Duration = Duration::from_secs(5);
/// How long a stream may be silent. Heartbeats arrive every 5 s.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// Why a stream ended.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("{}: {}", .0.code(), .0.message())]
    Status(Status),
    #[error("cannot reach the agent at {uri}: {cause} (check its gRPC port, and the settings of TLS)")]
    Unreachable { uri: Uri, cause: String },
    #[error("the agent requires a token (set CONSUL_HTTP_TOKEN for Agent::from_env, or use Config::token): {}", .0.message())]
    TokenRequired(Status),
    #[error("the agent refuses the token (give the SecretID of one with service:read and node:read): {}", .0.message())]
    TokenRefused(Status),
    #[error("the agent did not respond within {OPEN_LIMIT:?}")]
    NoAnswer,
    #[error("no message from the agent for {SILENCE_LIMIT:?}")]
    Silent,
    #[error("the agent closed the stream")]
    Closed,
    #[error(transparent)]
    Set(#[from] SetError),
}

impl StreamEnd {
    /// Whether a retry fails until the request or the agent's configuration is changed.
    fn is_refusal(&self) -> bool {
        match self {
            Self::Status(status) => {
                matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition | Code::Unimplemented)
            }
            Self::TokenRequired(_) | Self::TokenRefused(_) => true,
            Self::Unreachable { .. } | Self::NoAnswer | Self::Silent | Self::Closed | Self::Set(_) => false,
        }
    }
}

/// Publishes the instances of `service` to `endpoints` until all receivers are dropped.
pub async fn follow(agent: Agent, service: Service, endpoints: watch::Sender<Endpoints>) {
    let sender = endpoints.clone();
    let mut task = WatchTask { agent, service, endpoints, set: Set::default() };
    tokio::select! {
        () = sender.closed() => {}
        () = task.run() => {}
    }
}

struct WatchTask {
    agent: Agent,
    service: Service,
    endpoints: watch::Sender<Endpoints>,
    set: Set,
}

impl WatchTask {
    async fn run(&mut self) {
        let mut backoff = MIN_BACKOFF;
        loop {
            let (ended, has_worked) = self.follow_stream().await;
            let service = self.service.name();
            let trouble = ended.to_string();
            if ended.is_refusal() {
                warn!(service, trouble, "the agent rejects the watch; retrying");
            } else {
                debug!(service, trouble, "the agent is unreachable; keeping the last known instances");
            }
            self.endpoints.send_if_modified(|published| published.trouble.replace(trouble.clone()) != Some(trouble));

            if has_worked {
                backoff = MIN_BACKOFF;
            }
            tokio::time::sleep(backoff.mul_f64(rand::random_range(0.5..1.0))).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Follows one stream until it ends. Also returns whether the stream has delivered a set.
    async fn follow_stream(&mut self) -> (StreamEnd, bool) {
        self.set.begin();
        let request = self.service.request(self.set.position());
        let mut stream = match timeout(OPEN_LIMIT, self.agent.client().watch_service(request)).await {
            Err(_) => return (StreamEnd::NoAnswer, false),
            Ok(Err(status)) => return (self.failed_to_open(status), false),
            Ok(Ok(response)) => response.into_inner(),
        };

        let mut has_worked = false;
        let ended = loop {
            let message = match timeout(SILENCE_LIMIT, stream.message()).await {
                Err(_) => break StreamEnd::Silent,
                Ok(Err(status)) => break StreamEnd::Status(status),
                Ok(Ok(None)) => break StreamEnd::Closed,
                Ok(Ok(Some(message))) => message,
            };
            match self.set.take(message) {
                Ok(SetChange::Part) => {}
                Ok(change) => {
                    has_worked = true;
                    self.publish(&change);
                }
                Err(error) => break error.into(),
            }
        };
        (ended, has_worked)
    }

    fn failed_to_open(&self, status: Status) -> StreamEnd {
        // Only a local failure has a cause, and its own message may be just "transport error".
        if let Some(cause) = iter::successors(status.source(), |&error| error.source()).last() {
            return StreamEnd::Unreachable { uri: self.agent.uri.clone(), cause: cause.to_string() };
        }
        match status.code() {
            Code::Unauthenticated | Code::PermissionDenied if self.agent.token.has_token() => {
                StreamEnd::TokenRefused(status)
            }
            Code::Unauthenticated | Code::PermissionDenied => StreamEnd::TokenRequired(status),
            _ => StreamEnd::Status(status),
        }
    }

    fn publish(&self, change: &SetChange) {
        let index = self.set.position().map_or(0, |position| position.index);
        self.endpoints.send_if_modified(|published| {
            published.index = index;
            let had_trouble = published.trouble.take().is_some();
            if *change == SetChange::Changed {
                published.instances = self.set.instances().map(|(_, instance)| Arc::clone(instance)).collect();
                published.state = self.set.state().into();
            }
            had_trouble || *change == SetChange::Changed
        });
    }
}
