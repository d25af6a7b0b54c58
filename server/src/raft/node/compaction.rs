//! Purges the log, and limits it and the unstored state in bytes. openraft counts only entries.

use lictor_sys::host::Disk;
use openraft::async_runtime::WatchReceiver;

use super::{RaftNode, report::matched};
use crate::raft::room::reserve;

/// The most memory for keys that have changed since the state was last stored.
const MAX_CHANGED_KEY_BYTES: usize = 32 << 20;
/// The limit of the log on a full disk.
const LOG_BYTES_WITHOUT_ROOM: u64 = 1 << 20;

impl RaftNode {
    pub(super) async fn compact(&self) {
        self.store_large_changes().await;
        self.shorten_log().await;
    }

    /// The log index of the state on disk.
    pub(super) fn stored_index(&self) -> u64 {
        self.inner.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index)
    }

    /// Stores the state when much of it is only in memory: after a restore, and when many keys have changed. Also
    /// when it has rows to remove that the state only hides, or may free much space.
    async fn store_large_changes(&self) {
        let (log_index, restored, has_many_changes) = self.inner.reader.read_keys(|state| {
            let log_index = state.log_index();
            let restored = (state.restored().0 + log_index).saturating_sub(state.index().0);
            (log_index, restored, state.has_pending_removals() || state.changed_key_bytes() > MAX_CHANGED_KEY_BYTES)
        });
        let stored = self.stored_index();
        if restored > stored || (log_index > stored && (has_many_changes || self.inner.store.is_commit_overdue())) {
            // An error means that the node has stopped, which the caller notices.
            drop(self.inner.raft.trigger().snapshot().await);
        }
    }

    /// Purges the entries of the stored state, except the kept ones and those that a server needs after its snapshot. The limit in bytes
    /// overrides both exceptions. It may take several calls, because only stored entries can be purged.
    async fn shorten_log(&self) {
        let stored = self.stored_index();
        let catch_ups = &self.inner.peers.catch_ups;
        let log_end = self.inner.log.last().map_or(0, |id| id.index);
        let replication = self.inner.raft.metrics().borrow_watched().replication.clone();
        catch_ups.update(log_end, |server| matched(replication.as_ref(), server).map(|id| id.index));
        let last_unneeded = catch_ups.last_unneeded();
        let mut last = stored.saturating_sub(self.inner.settings.kept_entries).min(last_unneeded);

        let trigger = self.inner.raft.trigger();
        let fitting_bytes =
            self.inner.disk.last().map_or(u64::MAX, |disk| fitting_bytes(self.inner.log.bytes(), &disk));
        let max_bytes = self.inner.settings.max_log_bytes().min(fitting_bytes);
        let excess = self.inner.log.excess(max_bytes, last_unneeded);
        if let Some(last_excess) = excess {
            last = last.max(last_excess.min(stored));
            if stored < last_excess && self.inner.reader.load().log_index() > stored {
                drop(trigger.snapshot().await);
            }
        }

        if last > 0 && last >= self.first_index().0 {
            if excess.is_some() {
                catch_ups.abandon_through(last);
            }
            drop(trigger.purge_log(last).await);
        }
    }
}

/// The size to which a log of `log_bytes` may grow on this disk. It leaves as much as it takes, for the database.
///
/// It may use the reserve until the disk is nearly full, so that a server can catch up from a leader whose disk has no room for anything optional.
fn fitting_bytes(log_bytes: u64, disk: &Disk) -> u64 {
    let available = (log_bytes + disk.free).saturating_sub(reserve::floor(disk));
    (available / 2).max(LOG_BYTES_WITHOUT_ROOM)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_takes_half_of_what_other_files_leave() {
        // In MiB.
        for (log, free, expected) in [(0, 150, 70), (70, 80, 70), (70, 20, 40), (0, 20, 5), (4, 0, 1)] {
            let disk = Disk { total: 200 << 20, free: free << 20, ..Disk::default() };
            assert_eq!(fitting_bytes(log << 20, &disk), expected << 20, "{log} {free}");
        }
    }
}
