//! Concurrent identical reads that a server answers share one request, and the compressed form of its response.
//!
//! A caller never gets the response to a request sent before its call (`coalesce`), so reads stay linearizable.
//! Only callers with the same token share a request. The server checks that token each time.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use lictor_acl::Credential;
use lictor_backend::{
    Backend, BackendError, Fetch,
    coalesce::{Coalesce, SharedRequest},
};
use lictor_base::tasks::Tasks;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::{Failure, answer::Answer};

const KEYS_PATH: &str = "/v1/kv/";

/// The shared reads in progress.
pub struct SharedReads {
    tasks: Tasks,
    in_progress: Arc<InProgress>,
}

/// A read removes its entry when its last caller has left.
type InProgress = Mutex<HashMap<ReadKey, Weak<Coalesce<ForwardedRead>>>>;

/// The path with the query string, and the secret of the token.
type ReadKey = (String, String);

fn read_key(target: &str, token: &Credential) -> ReadKey {
    (target.to_owned(), token.expose().to_owned())
}

impl SharedReads {
    /// Creates an empty set of reads, whose requests run in tasks of this group.
    pub fn new(tasks: Tasks) -> Self {
        Self { tasks, in_progress: Arc::default() }
    }

    /// Joins an identical read, or starts a new one. `endpoint` is an index in the table of endpoints.
    pub(crate) fn join_or_start(&self, backend: &Arc<dyn Backend>, endpoint: usize, fetch: Fetch) -> SharedRead {
        let mut in_progress = self.in_progress.lock();
        let entry = in_progress.entry(read_key(&fetch.path_and_query, &fetch.token)).or_default();
        let read = entry.upgrade().unwrap_or_else(|| {
            let read = ForwardedRead {
                backend: backend.clone(),
                fetch,
                endpoint,
                is_streamed: AtomicBool::new(false),
                stopping: self.tasks.stopping(),
                in_progress: self.in_progress.clone(),
            };
            Coalesce::new(read, self.tasks.clone())
        });
        *entry = Arc::downgrade(&read);
        SharedRead(read)
    }

    /// Joins a read of keys without parsing the request, because its handler would only forward it. Stale reads are
    /// excluded: a copy may answer them (`key_copies`).
    pub(crate) fn join_key_read(&self, target: &str, token: impl FnOnce() -> Credential) -> Option<SharedRead> {
        let key = target.starts_with(KEYS_PATH).then(|| read_key(target, &token()))?;
        let read = self.in_progress.lock().get(&key)?.upgrade()?;
        (!read.question().fetch.any_server).then_some(SharedRead(read))
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.in_progress.lock().is_empty()
    }
}

/// One caller's handle to a shared read.
pub(crate) struct SharedRead(Arc<Coalesce<ForwardedRead>>);

impl SharedRead {
    /// The index of the read's endpoint in the table.
    pub fn endpoint(&self) -> usize {
        self.0.question().endpoint
    }

    /// The path with the query string.
    pub fn target(&self) -> &str {
        &self.0.question().fetch.path_and_query
    }

    /// Waits for the response to the next shared request, or sends a separate one if the response is streamed.
    pub async fn answer(&self) -> Result<Answer, Failure> {
        let read = self.0.question();
        let stopped = || Failure::Rejected("this node is stopping".into());
        if !read.is_streamed.load(Relaxed)
            && let Some(answer) = self.0.ask().await.ok_or_else(stopped)??.copy_or_take()
        {
            return Ok(answer);
        }
        Ok(Box::pin(read.stopping.run_until_cancelled(read.send())).await.ok_or_else(stopped)??)
    }
}

struct ForwardedRead {
    backend: Arc<dyn Backend>,
    fetch: Fetch,
    endpoint: usize,
    /// Whether the last response was too long to be shared.
    is_streamed: AtomicBool,
    stopping: CancellationToken,
    in_progress: Arc<InProgress>,
}

impl ForwardedRead {
    async fn send(&self) -> Result<Answer, BackendError> {
        let fetched = self.backend.fetch(self.fetch.clone()).await?;
        self.is_streamed.store(fetched.rest.is_some(), Relaxed);
        Ok(fetched.into())
    }
}

impl SharedRequest for ForwardedRead {
    type Output = Result<Arc<SharedResponse>, BackendError>;
    const NAME: &'static str = "fetch.round";

    async fn ask(&self) -> Self::Output {
        self.send().await.map(|answer| Arc::new(SharedResponse(Mutex::new(Some(answer)))))
    }
}

impl Drop for ForwardedRead {
    fn drop(&mut self) {
        let key = read_key(&self.fetch.path_and_query, &self.fetch.token);
        let mut in_progress = self.in_progress.lock();
        // A new read may already have replaced the entry.
        if in_progress.get(&key).is_some_and(|read| read.strong_count() == 0) {
            in_progress.remove(&key);
        }
    }
}

struct SharedResponse(Mutex<Option<Answer>>);

impl SharedResponse {
    /// A long response is streamed and cannot be copied. The first caller takes it, and the others get `None`.
    fn copy_or_take(&self) -> Option<Answer> {
        let mut answer = self.0.lock();
        answer.as_ref()?.try_clone().or_else(|| answer.take())
    }
}
