//! Follows the changes of a subject with consecutive blocking queries.
//!
//! The first response counts as a change. After a failure, the query is repeated after a pause that grows with the
//! square of the number of consecutive failures, as in Consul.

use std::time::Duration;

use bytes::Bytes;

use super::subject::Subject;

/// Maximum duration of a blocking query without a change, in minutes.
pub const WAIT_MINUTES: u64 = 5;
/// The pause after a response without a change. An agent that is stopping responds immediately, and its own watches would never yield.
const UNCHANGED_PAUSE: Duration = Duration::from_millis(20);
/// The pause after the first failure.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_mins(3);

/// Why a query has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The error of a [`Source`].
    #[error(transparent)]
    Request(Box<dyn std::error::Error + Send + Sync>),
    #[error("Unexpected response code: {status} ({})", String::from_utf8_lossy(.body).trim())]
    Status { status: u16, body: Bytes },
    #[error("the response has no X-Consul-Index")]
    NoIndex,
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// Executes the queries.
pub trait Source: Send + Sync {
    /// Returns the response for a path with its parameters. Implementations set a timeout.
    ///
    /// # Errors
    /// The request failed. A missing resource (404) is a regular response.
    fn get(&self, path: &str) -> impl Future<Output = Result<QueryResponse, QueryError>> + Send;
}

impl<S: Source> Source for std::sync::Arc<S> {
    fn get(&self, path: &str) -> impl Future<Output = Result<QueryResponse, QueryError>> + Send {
        S::get(self, path)
    }
}

#[derive(Clone, Debug)]
pub struct QueryResponse {
    /// Whether the resource exists.
    pub found: bool,
    /// Its index, if it has one.
    pub index: Option<u64>,
    /// The complete body.
    pub body: Bytes,
}

/// A state that differs from the previous one.
#[derive(Clone, Debug)]
pub struct Change {
    pub index: u64,
    /// The content, as JSON.
    pub document: Bytes,
}

/// Follows the changes of one subject.
pub struct Changes<S> {
    source: S,
    subject: Subject,
    index: u64,
    /// The document of the last change.
    last: Option<Bytes>,
}

impl<S: Source> Changes<S> {
    /// Creates a follower without sending a query yet.
    pub fn new(source: S, subject: Subject) -> Self {
        Self { source, subject, index: 0, last: None }
    }

    /// Waits for the next change. `on_failure` is called with a message for each failure.
    pub async fn next(&mut self, mut on_failure: impl FnMut(String)) -> Change {
        let mut failures: u32 = 0;
        loop {
            match self.query().await {
                Ok(Some(change)) => return change,
                Ok(None) => {
                    failures = 0;
                    tokio::time::sleep(UNCHANGED_PAUSE).await;
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    let pause = FIRST_PAUSE.saturating_mul(failures.saturating_mul(failures)).min(PAUSE_MAX);
                    on_failure(format!("Watch (type: {}) errored: {error}, retry in {pause:?}", self.subject.kind));
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Sends one query. Returns `None` if nothing has changed.
    async fn query(&mut self) -> Result<Option<Change>, QueryError> {
        let path = match self.index {
            0 => self.subject.path.clone(),
            index => {
                let separator = if self.subject.path.contains('?') { '&' } else { '?' };
                format!("{}{separator}index={index}&wait={WAIT_MINUTES}m", self.subject.path)
            }
        };

        let response = self.source.get(&path).await?;
        if !response.found && !self.subject.may_be_absent() {
            return Err(QueryError::Status { status: 404, body: response.body });
        }

        // With an index of zero, the next query would return immediately.
        let index = response.index.filter(|index| *index != 0).ok_or(QueryError::NoIndex)?;
        if index == self.index {
            return Ok(None);
        }

        let document = self.subject.extract_document(response.body, self.index)?;
        // A lower index means that a new cluster was formed. The next query must not wait for the old index.
        self.index = if index < self.index && !self.subject.is_event { 0 } else { index };
        if self.last.as_ref() == Some(&document) {
            return Ok(None);
        }
        self.last = Some(document.clone());
        Ok(Some(Change { index, document }))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use serde_json::json;

    use super::*;
    use crate::Definition;

    /// Never blocks, and counts its queries.
    struct Stopping(AtomicUsize);

    impl Source for Stopping {
        async fn get(&self, _: &str) -> Result<QueryResponse, QueryError> {
            assert!(self.0.fetch_add(1, Relaxed) < 100, "it does not pause");
            Ok(QueryResponse { found: true, index: Some(7), body: "[]".into() })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_does_not_block_lets_the_watch_be_cancelled() {
        let definition = Definition::from_file(&json!({"type": "nodes", "args": ["true"]})).unwrap();
        let mut changes = Changes::new(Stopping(AtomicUsize::new(0)), definition.subject);
        assert_eq!(changes.next(drop).await.index, 7);
        assert!(tokio::time::timeout(Duration::from_secs(1), changes.next(drop)).await.is_err());
    }
}
