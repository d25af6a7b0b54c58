//! Runs reads that visit every row of a large table, such as the list of services in a registry with a million instances,
//! or the keys with a prefix.
//!
//! Such a scan takes up to seconds. On a thread of the runtime it would delay Raft and gossip, so it leaves the runtime.
//! Scans use half of the processors, on which their clients take turns.

use std::sync::LazyLock;

use lictor_base::tasks::background_threads;
use lictor_net::limits::{Claimant, Turns};
use lictor_registry::state::{StateWithKeys, Topic};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::{block_in_place, yield_now},
};

use crate::route::Request;

/// A table with more rows is large. A scan of this many takes some milliseconds.
pub(super) const LARGE_ROWS: usize = 20_000;
/// More keys and values than this many bytes are large, because they are read from a disk.
const LARGE_KEY_BYTES: usize = 128 << 10;
/// The bytes that are counted for a key in addition to its name and value.
pub(super) const KEY_ROW_BYTES: usize = 256;

static TURNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(background_threads(), background_threads()));

/// Whether a read of this topic scans a large table.
pub(super) fn is_large(state: &StateWithKeys, topic: &Topic) -> bool {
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
pub(super) fn is_large_tree(state: &StateWithKeys, prefix: &str) -> bool {
    let mut bytes = 0;
    state.keys_below(prefix).any(|row| {
        bytes += KEY_ROW_BYTES + row.key.len() + row.value.len();
        bytes > LARGE_KEY_BYTES
    })
}

/// Runs `read` as a scan if it is large, and otherwise directly.
pub(super) async fn run_if<T>(is_large: bool, claimant: Claimant, read: impl FnOnce() -> T) -> T {
    if is_large { Box::pin(run(claimant, read)).await } else { read() }
}

/// Waits for a turn, and runs `scan` while other tasks continue on another thread.
pub(super) async fn run<T>(claimant: Claimant, scan: impl FnOnce() -> T) -> T {
    let _turn = TURNS.wait(claimant).await;
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(scan),
        _ => scan(),
    }
}

/// Lets other tasks run between the requests with regular expressions, which can take milliseconds to compile.
pub(super) async fn pace_patterns(request: &Request) {
    static PATTERNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(background_threads(), 1));

    if request.query.filled("filter").is_some_and(|filter| filter.contains("matches")) {
        let _turn = Box::pin(PATTERNS.wait(request.claimant)).await;
        yield_now().await;
    }
}

/// Keeps all scans waiting until the result is dropped.
#[cfg(test)]
pub(super) async fn pause() -> impl Sized {
    // Two tests with some of the turns each would wait for each other.
    static PAUSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    let _alone = PAUSING.lock().await;
    futures_util::future::join_all((0..background_threads()).map(|_| TURNS.wait(Claimant::AGENT))).await
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_scan() {
        let scan = tokio::spawn(run(Claimant::AGENT, || {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(20))
        }));
        assert_eq!(scan.await.unwrap(), Ok(()));
    }
}
