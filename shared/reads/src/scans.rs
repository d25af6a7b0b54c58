//! Runs reads that visit every row of a large table, such as the list of services in a registry with a million instances,
//! or the keys with a prefix.
//!
//! Such a scan takes up to seconds. On a thread of the runtime it would delay Raft and gossip, so it leaves the runtime.
//! Scans use half of the processors, on which their clients take turns.

use std::sync::LazyLock;

use lictor_base::tasks::background_threads;
use lictor_net::limits::{Claimant, Turn, Turns};
use lictor_sys::blocking::blocking;

static TURNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(background_threads(), background_threads()));

/// Runs `read` as a scan if it is large, and otherwise directly.
pub async fn run_if<T>(is_large: bool, claimant: Claimant, read: impl FnOnce() -> T) -> T {
    if is_large { Box::pin(run(claimant, read)).await } else { read() }
}

/// Waits for a turn, and runs `scan` while other tasks continue on another thread.
pub async fn run<T>(claimant: Claimant, scan: impl FnOnce() -> T) -> T {
    let _turn = turn(claimant).await;
    blocking(scan)
}

/// Waits until one of the processors for scans is free.
pub async fn turn(claimant: Claimant) -> Turn<'static> {
    TURNS.wait(claimant).await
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
