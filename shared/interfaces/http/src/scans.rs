//! Runs reads that visit every row of a large table, such as the list of services in a registry with a million instances,
//! or the keys with a prefix.
//!
//! Such a scan takes up to seconds. On a thread of the runtime it would delay Raft and gossip, so it leaves the runtime.
//! Scans take turns on half of the processors.

use std::sync::LazyLock;

use lictor_base::tasks::background_threads;
use lictor_registry::state::{State, Topic};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    task::block_in_place,
};

/// A table with more rows is large. A scan of this many takes some milliseconds.
pub(super) const LARGE_ROWS: usize = 20_000;
/// More keys and values than this many bytes are large, because they are read from a disk.
const LARGE_KEY_BYTES: usize = 128 << 10;
/// The bytes that are counted for a key in addition to its name and value.
pub(super) const KEY_ROW_BYTES: usize = 256;

static PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(background_threads()));

/// Whether a read of this topic scans a large table. `state` must have its keys.
pub(super) fn is_large(state: &State, topic: &Topic) -> bool {
    let rows = match topic {
        Topic::Nodes | Topic::Coordinates => state.node_count(),
        Topic::Services | Topic::Checks | Topic::Status(_) => state.instance_count(),
        Topic::Prefix(prefix) => return is_large_tree(state, prefix),
        Topic::Timeline => return true,
        _ => 0,
    };
    rows > LARGE_ROWS
}

/// Whether reading the keys with this prefix is a scan. Reads only as many of them as a small read would.
pub(super) fn is_large_tree(state: &State, prefix: &str) -> bool {
    let mut bytes = 0;
    state.keys_below(prefix).any(|row| {
        bytes += KEY_ROW_BYTES + row.key.len() + row.value.len();
        bytes > LARGE_KEY_BYTES
    })
}

/// Runs `read` as a scan if it is large, and otherwise at once.
pub(super) async fn run_if<T>(is_large: bool, read: impl FnOnce() -> T) -> T {
    if is_large { Box::pin(run(read)).await } else { read() }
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
