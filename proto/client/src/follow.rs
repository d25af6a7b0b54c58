//! Keeps a watch open while any receiver exists.
//!
//! A stream that ends, breaks or falls silent is reopened with increasing delays and resumes
//! from its last position. The last set remains available in the meantime.

use std::{error::Error, future::poll_fn, iter, pin::pin, task::Poll, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Response, Status, Streaming, transport::Uri};
use tracing::{debug, warn};

use crate::{
    Agent, Client,
    assembly::{SetChange, SetError},
};

/// The first delay before a stream is reopened. It doubles each time, up to the longest.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The time limit for opening a stream.
const OPEN_LIMIT: Duration = Duration::from_secs(5);
/// How long a stream may be silent. Heartbeats arrive every 5 s.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// A request, and the set that its streams have delivered so far.
pub trait Subject: Send + 'static {
    type Message: Send;
    /// What the application receives.
    type Published: Default + Send + Sync;

    /// What the token needs, for the message about a refusal.
    const PERMISSIONS: &'static str;

    /// The name of the service, query, key or prefix, for the log.
    fn name(&self) -> &str;

    /// Opens a stream that resumes from the set.
    fn open(&mut self, client: Client) -> impl Future<Output = Opened<Self::Message>> + Send;

    /// Applies the next message of the stream.
    fn take(&mut self, message: Self::Message) -> Result<SetChange, SetError>;

    /// Brings `published` up to date, after a message with this effect.
    fn publish(&self, published: &mut Self::Published, change: SetChange);

    fn trouble(published: &mut Self::Published) -> &mut Option<String>;
}

pub type Opened<Message> = Result<Response<Streaming<Message>>, Status>;

/// Why a stream ended.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("{}: {}", .0.code(), .0.message())]
    Status(Status),
    #[error("cannot reach the agent at {uri}: {cause} (check its gRPC port, and the settings of TLS)")]
    Unreachable { uri: Uri, cause: String },
    #[error("the agent requires a token (set CONSUL_HTTP_TOKEN for Agent::from_env, or use Config::token): {}", .0.message())]
    TokenRequired(Status),
    #[error("the agent refuses the token (give the SecretID of one with {permissions}): {}", .status.message())]
    TokenRefused { permissions: &'static str, status: Status },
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
            Self::TokenRequired(_) | Self::TokenRefused { .. } => true,
            Self::Unreachable { .. } | Self::NoAnswer | Self::Silent | Self::Closed | Self::Set(_) => false,
        }
    }
}

/// Starts a task that publishes the subject until all receivers are dropped.
pub fn follow<S: Subject>(agent: Agent, subject: S) -> watch::Receiver<S::Published> {
    let (sender, receiver) = watch::channel(S::Published::default());
    let mut task = WatchTask { agent, subject, published: sender.clone() };
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = task.run() => {}
        }
    });
    receiver
}

/// Waits for a message for as long as parts of it arrive, which may take long on a narrow link. Each part wakes the task.
async fn unless_silent<T>(message: impl Future<Output = T>) -> Option<T> {
    let mut message = pin!(message);
    let mut silence = pin!(sleep(SILENCE_LIMIT));
    poll_fn(|cx| {
        if let Poll::Ready(message) = message.as_mut().poll(cx) {
            return Poll::Ready(Some(message));
        }
        if !silence.is_elapsed() {
            silence.as_mut().reset(Instant::now() + SILENCE_LIMIT);
        }
        silence.as_mut().poll(cx).map(|()| None)
    })
    .await
}

struct WatchTask<S: Subject> {
    agent: Agent,
    subject: S,
    published: watch::Sender<S::Published>,
}

impl<S: Subject> WatchTask<S> {
    async fn run(&mut self) {
        let mut backoff = MIN_BACKOFF;
        loop {
            let (ended, has_worked) = self.follow_stream().await;
            let subject = self.subject.name();
            let trouble = ended.to_string();
            if ended.is_refusal() {
                warn!(subject, trouble, "the agent rejects the watch; retrying");
            } else {
                debug!(subject, trouble, "the agent is unreachable; keeping the last known set");
            }
            self.published
                .send_if_modified(|published| S::trouble(published).replace(trouble.clone()) != Some(trouble));

            if has_worked {
                backoff = MIN_BACKOFF;
            }
            tokio::time::sleep(backoff.mul_f64(rand::random_range(0.5..1.0))).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Follows one stream until it ends. Also returns whether the stream has delivered a set.
    async fn follow_stream(&mut self) -> (StreamEnd, bool) {
        let mut stream = match timeout(OPEN_LIMIT, self.subject.open(self.agent.client())).await {
            Err(_) => return (StreamEnd::NoAnswer, false),
            Ok(Err(status)) => return (self.failed_to_open(status), false),
            Ok(Ok(response)) => response.into_inner(),
        };

        let mut has_worked = false;
        let ended = loop {
            let message = match unless_silent(stream.message()).await {
                None => break StreamEnd::Silent,
                Some(Err(status)) => break StreamEnd::Status(status),
                Some(Ok(None)) => break StreamEnd::Closed,
                Some(Ok(Some(message))) => message,
            };
            match self.subject.take(message) {
                Ok(SetChange::Part) => {}
                Ok(change) => {
                    has_worked = true;
                    self.publish(change);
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
                StreamEnd::TokenRefused { permissions: S::PERMISSIONS, status }
            }
            Code::Unauthenticated | Code::PermissionDenied => StreamEnd::TokenRequired(status),
            _ => StreamEnd::Status(status),
        }
    }

    fn publish(&self, change: SetChange) {
        self.published.send_if_modified(|published| {
            self.subject.publish(published, change);
            let had_trouble = S::trouble(published).take().is_some();
            had_trouble || change == SetChange::Changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_may_take_long_while_its_parts_arrive() {
        for (pause, expected) in [(SILENCE_LIMIT / 2, Some(())), (SILENCE_LIMIT * 2, None)] {
            let message = async {
                for _part in 0..10 {
                    sleep(pause).await;
                }
            };
            assert_eq!(unless_silent(message).await, expected, "{pause:?}");
        }
    }
}
