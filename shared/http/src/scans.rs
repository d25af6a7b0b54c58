//! Runs reads that visit every row of a large table, such as the list of services in a registry with a million instances.
//!
//! Such a scan takes up to seconds. On a thread of the runtime it would delay Raft and gossip, so it leaves the runtime.
//! Scans take turns on half of the processors.

use std::sync::LazyLock;

use lictor_base::tasks::background_threads;
use lictor_catalog::state::{State, Topic};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    task::block_in_place,
};

/// A table with more rows is large. A scan of this many takes some milliseconds.
pub(super) const LARGE_ROWS: usize = 20_000;

static PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(background_threads()));

/// Whether a read of this topic scans a large table.
pub(super) fn is_large(state: &State, topic: &Topic) -> bool {
    let rows = match topic {
        Topic::Nodes | Topic::Coordinates => state.node_count(),
        Topic::Services | Topic::Checks | Topic::Status(_) => state.instance_count(),
        _ => 0,
    };
    rows > LARGE_ROWS
}

/// Waits for a turn, and runs `scan` while other tasks continue on another thread.
pub(super) async fn run<T>(scan: impl FnOnce() -> T) -> T {
    let _permit = PERMITS.acquire().await;
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(scan),
        _ => scan(),
    }
}

/// Keeps all scans waiting until the result is dropped.
#[cfg(test)]
pub(super) async fn pause() -> impl Sized {
    PERMITS.acquire_many(background_threads() as u32).await
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_scan() {
        let scan = tokio::spawn(run(|| {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(20))
        }));
        assert_eq!(scan.await.unwrap(), Ok(()));
    }
}
