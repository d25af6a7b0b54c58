//! Starts, supervises and stops tasks. All tasks are started here.
//!
//! A long-lived task (a listener, a stream, a prober) that ends before shutdown is a fatal error: [`Tasks::failed`]
//! resolves and `main` exits with that error. Short tasks (one connection, one request) use [`Tasks::spawn_short`];
//! they only have to end before the shutdown completes.

use std::{fmt::Display, future::Future, pin::Pin, sync::mpsc, thread, time::Duration};

use tokio::sync::{oneshot, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// How long a client's request may still take when its tasks stop.
pub const GRACE: Duration = Duration::from_secs(1);

/// A task of any type. The runtime's code is compiled once for it, instead of once for each task.
type BoxedTask<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A group of tasks that are stopped together. Clones share the same group.
#[derive(Clone, Debug)]
pub struct Tasks {
    shutdown: CancellationToken,
    tracker: TaskTracker,
    failure: watch::Sender<Option<String>>,
}

/// The number of threads for long computations of one kind: half of the processors, so that Raft, gossip and requests keep
/// running.
pub fn background_threads() -> usize {
    thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

/// Resolves [`GRACE`] after `stopping` is cancelled.
pub async fn grace_ended(stopping: &CancellationToken) {
    stopping.cancelled().await;
    // Boxed, because each connection has this future, and few need the timer.
    Box::pin(tokio::time::sleep(GRACE)).await;
}

/// Runs `work`. Returns `None` if it is not complete [`GRACE`] after `stopping` is cancelled.
pub async fn run_with_grace<T>(stopping: &CancellationToken, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = work => Some(result),
        () = grace_ended(stopping) => None,
    }
}

/// Why [`detached`] has no result.
#[derive(Debug, thiserror::Error)]
pub enum ThreadError {
    #[error("cannot start a thread: {0}")]
    NotStarted(std::io::Error),
    #[error("the thread {0:?} has ended")]
    Panicked(String),
}

/// Runs work that may hang, such as on a network disk, on a separate thread. The process does not wait for that thread before
/// it exits, as it does for those of the runtime.
pub async fn detached<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ThreadError> {
    DetachedThread::new(name).run(work).await
}

type Job = Box<dyn FnOnce() + Send>;

/// As [`detached`], for periodic work. It keeps its thread, because starting one takes about 20 system calls.
pub struct DetachedThread {
    name: &'static str,
    /// The thread ends when this is dropped.
    jobs: Option<mpsc::Sender<Job>>,
}

impl DetachedThread {
    pub fn new(name: &'static str) -> Self {
        Self { name, jobs: None }
    }

    /// After an error or a cancellation, the next call gets a new thread.
    pub async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadError> {
        let jobs = self.jobs.take().map_or_else(|| self.start(), Ok)?;
        let (sender, result) = oneshot::channel();
        // A failure drops the sender, and so shows in the result.
        let _ = jobs.send(Box::new(move || drop(sender.send(work()))));

        let value = result.await.map_err(|_| ThreadError::Panicked(self.name.into()))?;
        self.jobs = Some(jobs);
        Ok(value)
    }

    fn start(&self) -> Result<mpsc::Sender<Job>, ThreadError> {
        let (sender, jobs) = mpsc::channel::<Job>();
        let started =
            thread::Builder::new().name(self.name.into()).spawn(move || jobs.into_iter().for_each(|job| job()));
        started.map(|_| sender).map_err(ThreadError::NotStarted)
    }
}

impl Default for Tasks {
    fn default() -> Self {
        Self { shutdown: CancellationToken::new(), tracker: TaskTracker::new(), failure: watch::Sender::new(None) }
    }
}

impl Tasks {
    /// Creates an empty group.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a long-lived task, which must run until [`Tasks::stopping`] is cancelled. If it returns earlier or
    /// panics, [`Tasks::failed`] resolves with a message that contains `name`.
    pub fn spawn<E: Display + 'static>(
        &self,
        name: &'static str,
        task: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        let task: BoxedTask<_> = Box::pin(task);
        self.spawn_named(name, Box::pin(async { task.await.map_err(|error| error.to_string()) }));
    }

    /// Starts a long-lived task that never returns and needs no cleanup: it is dropped when the group stops.
    pub fn spawn_loop(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed_loop(name, Box::pin(task));
    }

    fn spawn_boxed_loop(&self, name: &'static str, task: BoxedTask<()>) {
        let stopping = self.stopping();
        self.spawn(name, async move {
            stopping.run_until_cancelled(task).await;
            Ok::<(), !>(())
        });
    }

    fn spawn_named(&self, name: &'static str, task: BoxedTask<Result<(), String>>) {
        let shutdown = self.shutdown.clone();
        let failure = self.failure.clone();
        self.spawn_short(async move {
            let mut guard = ExitGuard { name, shutdown, failure, reason: "it panicked".into() };
            guard.reason = match task.await {
                Ok(()) => "it ended".into(),
                Err(error) => error,
            };
        });
    }

    /// Starts a task that completes on its own, such as one connection or one request.
    pub fn spawn_short(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxedTask<()>) {
        self.tracker.spawn(task);
    }

    /// Starts a task that may complete on its own, and is dropped when the group stops.
    pub fn spawn_cancellable(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed_cancellable(Box::pin(task));
    }

    fn spawn_boxed_cancellable(&self, task: BoxedTask<()>) {
        let stopping = self.stopping();
        self.spawn_short(async move { stopping.run_until_cancelled(task).await.unwrap_or_default() });
    }

    /// The token that is cancelled when the group stops.
    pub fn stopping(&self) -> CancellationToken {
        self.shutdown.clone()
    }

    /// Resolves with the reason when a long-lived task has ended early.
    pub async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the task group is gone".into(),
        }
    }

    /// Makes [`Tasks::failed`] resolve, for errors outside the tasks of this group, such as in a storage thread.
    pub fn fail(&self, reason: impl Into<String>) {
        record_first_failure(&self.failure, reason.into());
    }

    /// Tells all tasks to stop and waits at most `limit` for them. Returns false if some are still running.
    pub async fn shutdown(&self, limit: Duration) -> bool {
        self.shutdown.cancel();
        self.tracker.close();
        tokio::time::timeout(limit, self.tracker.wait()).await.is_ok()
    }
}

fn record_first_failure(failure: &watch::Sender<Option<String>>, reason: String) {
    failure.send_if_modified(|first| {
        let is_first = first.is_none();
        first.get_or_insert(reason);
        is_first
    });
}

/// Reports a task that ends before shutdown, for whatever reason.
struct ExitGuard {
    name: &'static str,
    shutdown: CancellationToken,
    failure: watch::Sender<Option<String>>,
    reason: String,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if self.shutdown.is_cancelled() {
            return;
        }
        let reason = format!("{}: {}", self.name, self.reason);
        record_first_failure(&self.failure, reason);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_lived_task_that_ends_early_is_a_failure_with_its_name() {
        for (task, reason) in [("ends", "it ended"), ("fails", "disk full"), ("panics", "it panicked")] {
            let tasks = Tasks::new();
            tasks.spawn("worker", async move {
                match task {
                    "ends" => Ok(()),
                    "fails" => Err("disk full"),
                    _ => panic!("on purpose"),
                }
            });
            assert_eq!(tasks.failed().await, format!("worker: {reason}"));
        }
    }

    #[tokio::test]
    async fn shutdown_waits_for_every_task_and_is_no_failure() {
        let tasks = Tasks::new();
        let stopping = tasks.stopping();
        tasks.spawn("worker", async move {
            stopping.cancelled().await;
            Ok::<(), String>(())
        });
        tasks.spawn_loop("loop", std::future::pending());
        tasks.spawn_cancellable(std::future::pending());
        assert!(tasks.shutdown(Duration::from_secs(5)).await);
        assert!(tokio::time::timeout(Duration::from_millis(10), tasks.failed()).await.is_err());
    }
}
