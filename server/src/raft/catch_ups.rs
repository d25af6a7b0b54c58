//! Tracks the servers that catch up from a snapshot, so that the leader keeps the log entries that follow it.
//!
//! openraft would purge them during a long transfer. The server would then need another snapshot, for as long as the writes continue.
//! If the log exceeds its limit, the leader abandons its oldest entries, and any server that needs them gets a snapshot.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

/// After its snapshot, a server that confirms no further entry for this long no longer holds the log.
const STALL_LIMIT: Duration = Duration::from_mins(1);

/// The servers that are catching up.
#[derive(Default)]
pub(super) struct CatchUps {
    /// By Raft ID.
    servers: Mutex<BTreeMap<u64, CatchUp>>,
    /// Earlier entries are no longer sent.
    first_offered: AtomicU64,
}

struct CatchUp {
    /// The server needs the entries after this one.
    index: u64,
    phase: Phase,
}

enum Phase {
    Snapshot(Weak<Transfer>),
    Entries {
        last_progress: Instant,
        /// The end of the log at the previous update. Under constant writes, no server has the present one.
        goal: u64,
    },
}

/// A snapshot on its way. Dropping it without [`CatchUps::installed`] releases the log.
pub(super) struct Transfer {
    server: u64,
    index: u64,
}

impl CatchUps {
    /// Whether a server has installed a snapshot, and has not caught up since.
    pub fn awaits_entries(&self, server: u64) -> bool {
        matches!(self.servers.lock().get(&server), Some(CatchUp { phase: Phase::Entries { .. }, .. }))
    }

    /// Records that a server gets the snapshot with this log index.
    #[must_use]
    pub fn begin(&self, server: u64, index: u64) -> Arc<Transfer> {
        let transfer = Arc::new(Transfer { server, index });
        self.servers.lock().insert(server, CatchUp { index, phase: Phase::Snapshot(Arc::downgrade(&transfer)) });
        transfer
    }

    pub fn installed(&self, transfer: &Transfer) {
        let phase = Phase::Entries { last_progress: Instant::now(), goal: u64::MAX };
        self.servers.lock().insert(transfer.server, CatchUp { index: transfer.index, phase });
    }

    /// Takes the last index that each server has confirmed. Forgets those that have caught up or failed.
    pub fn update(&self, log_end: u64, confirmed: impl Fn(u64) -> Option<u64>) {
        self.servers.lock().retain(|server, CatchUp { index, phase }| match phase {
            Phase::Snapshot(transfer) => transfer.strong_count() > 0,
            Phase::Entries { last_progress, goal } => {
                if let Some(confirmed) = confirmed(*server)
                    && confirmed > *index
                {
                    *index = confirmed;
                    *last_progress = Instant::now();
                }
                let is_behind = *index < *goal;
                *goal = log_end;
                is_behind && last_progress.elapsed() < STALL_LIMIT
            }
        });
    }

    /// The last entry that none of these servers needs. A server whose next entry is abandoned needs none.
    pub fn last_unneeded(&self) -> u64 {
        let servers = self.servers.lock();
        let indexes = servers.values().map(|catch_up| catch_up.index);
        indexes.filter(|index| !self.is_abandoned(index + 1)).min().unwrap_or(u64::MAX)
    }

    /// Stops sending the entries up to this one, which are about to be purged. openraft postpones a purge until its streams have
    /// passed it or failed, so a server that is slower than the writes would let the log grow without a limit.
    pub fn abandon_through(&self, index: u64) {
        self.first_offered.fetch_max(index + 1, Ordering::Relaxed);
    }

    pub fn is_abandoned(&self, index: u64) -> bool {
        index < self.first_offered.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LOG_END: u64 = 100;
    const ALL: u64 = u64::MAX;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_holds_the_log_until_it_fails() {
        let catch_ups = CatchUps::default();
        let transfers = [catch_ups.begin(1, 10), catch_ups.begin(2, 20)];
        advance(10 * STALL_LIMIT).await;

        for (transfer, expected) in transfers.into_iter().zip([20, ALL]) {
            drop(transfer);
            catch_ups.update(LOG_END, |_| None);
            assert_eq!(catch_ups.last_unneeded(), expected);
        }
    }

    #[test]
    fn a_server_that_needs_abandoned_entries_holds_nothing() {
        let catch_ups = CatchUps::default();
        let _transfers = [catch_ups.begin(1, 10), catch_ups.begin(2, 20)];
        for (abandoned, expected) in [(10, 10), (11, 20), (21, ALL)] {
            catch_ups.abandon_through(abandoned);
            assert_eq!(catch_ups.last_unneeded(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_installed_snapshot_holds_the_log_while_the_server_advances() {
        // Each step has the confirmed index, and the last entry that may be purged.
        let catches_up = [(Some(3), 10), (Some(40), 40), (Some(99), 99), (Some(LOG_END), ALL)];
        let stalls = [(None, 10), (Some(40), 40), (Some(40), 40), (Some(40), ALL)];
        for steps in [catches_up, stalls] {
            let catch_ups = CatchUps::default();
            catch_ups.installed(&catch_ups.begin(1, 10));
            for (confirmed, expected) in steps {
                advance(STALL_LIMIT / 2).await;
                catch_ups.update(LOG_END, |_| confirmed);
                assert_eq!(catch_ups.last_unneeded(), expected, "{steps:?}");
                assert_eq!(catch_ups.awaits_entries(1), expected != ALL);
            }
        }
    }
}
