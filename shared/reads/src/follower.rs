//! Follows data at a server with consecutive blocking queries.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::HeaderMap;
use lictor_acl::Credential;
use lictor_backend::{Backend, BackendError, Fetch, contact_of};
use lictor_base::backoff::Backoff;
use tokio::time::{Instant, sleep_until, timeout};

use crate::LookupError;

/// A server adds up to this fraction to the duration of a blocking query: 1/16.
pub const JITTER_PART: u32 = 16;
/// The time allowed for a response, in addition to the duration of a blocking query.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// How closely data is followed, and how large it may be.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The duration of a blocking query, and thus the longest time between two confirmations.
    pub wait: Duration,
    /// The pause after a query, however often the data changes.
    pub shortest_pause: Duration,
    /// The longest pause while queries fail.
    pub longest_pause: Duration,
    /// The largest response, in bytes.
    pub max_bytes: usize,
}

/// A response with data. A missing key is data, too.
#[derive(Debug)]
pub struct Followed {
    /// 200 or 404.
    pub status: u16,
    pub headers: HeaderMap,
    /// The complete body.
    pub body: Bytes,
    /// The index of the data.
    pub index: u64,
    /// Whether the index is lower than the last one: the server lags, or has another lineage.
    pub is_older: bool,
}

/// The position of one reader in remote data.
pub struct Follower {
    backend: Arc<dyn Backend>,
    /// The query that returns immediately.
    first: Fetch,
    pace: Pace,
    /// The index after which the next query waits for a change; 0: it returns immediately.
    index: u64,
    /// The index of the last response from a server with a leader.
    confirmed_index: u64,
    backoff: Backoff,
    not_before: Instant,
}

impl Follower {
    /// Follows what `first` reads, whose path must have a query string. It is sent whenever the position is unknown. The
    /// blocking queries after it go to any server.
    pub fn new(backend: Arc<dyn Backend>, first: Fetch, pace: Pace) -> Self {
        let backoff = Backoff::new(pace.shortest_pause, pace.longest_pause);
        Self { backend, first, pace, index: 0, confirmed_index: 0, backoff, not_before: Instant::now() }
    }

    /// The token of the queries.
    pub fn token(&self) -> &Credential {
        &self.first.token
    }

    /// Forgets the position, so that the next query returns immediately.
    pub fn restart(&mut self) {
        self.index = 0;
    }

    /// As [`Self::restart`], after a pause.
    pub(crate) fn restart_after(&mut self, pause: Duration) {
        self.restart();
        self.not_before = Instant::now() + pause;
    }

    /// Returns the data after its next change, or unchanged after [`Pace::wait`]. Use it also if its index is the same: the
    /// servers may have another lineage now. Cancel-safe.
    ///
    /// # Errors
    /// [`LookupError`]. The next call pauses longer, and forgets the position, which may mean nothing to the servers that return.
    pub async fn next(&mut self) -> Result<Followed, LookupError> {
        sleep_until(self.not_before).await;
        let followed = self.send().await;
        self.index = followed.as_ref().map_or(0, |followed| if followed.is_older { 0 } else { followed.index });
        if followed.is_ok() {
            self.backoff.reset();
        }
        self.not_before = Instant::now() + self.backoff.pause().mul_f64(rand::random_range(0.75..1.25));
        followed
    }

    fn query(&self) -> Fetch {
        let first = self.first.clone();
        let index = self.index;
        let wait = self.pace.wait;
        if index == 0 {
            return first;
        }
        let stale = if first.any_server { "" } else { "&stale" };
        let path_and_query = format!("{}{stale}&index={index}&wait={}s", first.path_and_query, wait.as_secs());
        Fetch { path_and_query, any_server: true, limit: wait + wait / JITTER_PART + ANSWER_LIMIT, ..first }
    }

    async fn send(&mut self) -> Result<Followed, LookupError> {
        let mut fetched = self.backend.fetch(self.query()).await?;
        let max_bytes = self.pace.max_bytes;
        if fetched.body_bytes() > max_bytes {
            return Err(LookupError::TooLarge(max_bytes));
        }

        let status = fetched.status;
        let headers = std::mem::take(&mut fetched.headers);
        let body = timeout(self.pace.wait, fetched.whole(max_bytes)).await;
        let body = body.map_err(|_| BackendError::Failed("no response in time".into()))??;
        if !matches!(status, 200 | 404) {
            return Err(LookupError::of_response(status, &body));
        }

        let index = headers.get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
        let index = index.ok_or(LookupError::NoIndex)?;
        if contact_of(&headers).known_leader {
            self.confirmed_index = index;
        } else if index < self.confirmed_index {
            // Only a leader can begin another lineage. This server has missed changes.
            return Err(BackendError::NoLeader.into());
        }
        Ok(Followed { status, headers, body, index, is_older: index < self.index })
    }
}
