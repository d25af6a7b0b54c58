//! Follows one path of the agent with blocking queries. A path whose response has neither an index nor a hash is polled.

use std::time::Duration;

use http::HeaderMap;
use lictor_base::{backoff::Backoff, query::encode};
use tokio::time::{Instant, sleep_until};

use super::{
    api::{Agent, ApiError, Reply},
    problems::{ProblemKind, Reporter},
};

/// How long a query blocks. So a changed or ended token takes effect within about this time.
const WAIT: Duration = Duration::from_mins(1);
/// The time for a response, in addition to [`WAIT`].
const RESPONSE_LIMIT: Duration = Duration::from_secs(20);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The least time between two queries with the same result, for an agent that does not block.
const UNCHANGED_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Follower {
    agent: Agent,
    path: String,
    reporter: Reporter,
    /// `None` at the start and after a failure, so that the next query returns immediately.
    last: Option<Seen>,
    failures: u32,
    next_query: Instant,
}

#[derive(PartialEq, Eq)]
struct Seen {
    /// The parameter that makes the next query block.
    position: Option<String>,
    body: Vec<u8>,
}

impl Follower {
    /// `path` may have parameters.
    pub fn new(agent: &Agent, path: &str, reporter: Reporter) -> Self {
        // The agent's own copy answers: it does so without servers, and `authorize` reads the same.
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}stale");
        Self { agent: agent.clone(), path, reporter, last: None, failures: 0, next_query: Instant::now() }
    }

    /// The number of failed queries in a row.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Waits for another index or content, or for a failure. That is reported, and delays the next query.
    pub async fn next<T>(&mut self, parse: impl FnOnce(&Reply) -> Result<T, ApiError>) -> Result<T, ApiError> {
        let result = self.changed_reply().await.and_then(|reply| parse(&reply));
        match &result {
            Ok(_) => {
                self.failures = 0;
                self.reporter.clear();
            }
            Err(error) => {
                self.failures = self.failures.saturating_add(1);
                self.last = None;
                let pause = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE).jittered(self.failures, rand::random());
                self.next_query = Instant::now() + pause;
                // A single failure is usual: the token of a blocked query has been replaced.
                if self.failures > 1 {
                    self.reporter.set(ProblemKind::Query, error);
                }
            }
        }
        result
    }

    async fn changed_reply(&mut self) -> Result<Reply, ApiError> {
        loop {
            sleep_until(self.next_query).await;
            let path = match self.last.as_ref().and_then(|last| last.position.as_ref()) {
                Some(position) => format!("{}&{position}&wait={}s", self.path, WAIT.as_secs()),
                None => self.path.clone(),
            };
            let began = Instant::now();
            let reply = self.agent.send(path, None, WAIT + RESPONSE_LIMIT).await?;

            let seen = Seen { position: position(&reply.headers), body: reply.body.to_vec() };
            let is_new = self.last.as_ref() != Some(&seen);
            self.next_query = match seen.position {
                None => began + POLL_INTERVAL,
                Some(_) if is_new => began,
                Some(_) => began + UNCHANGED_INTERVAL,
            };
            self.last = Some(seen);
            if is_new {
                return Ok(reply);
            }
        }
    }
}

/// The parameter with which a query waits for a later response than this one.
pub(super) fn position(headers: &HeaderMap) -> Option<String> {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    if let Some(hash) = header("x-consul-contenthash") {
        return Some(format!("hash={}", encode(hash)));
    }
    let index: u64 = header("x-consul-index")?.parse().ok()?;
    (index > 0).then(|| format!("index={index}"))
}
