//! Measures a server's disk for [`DiskRoom`](crate::raft::disk_room::DiskRoom), and returns free space to it.
//!
//! A server commits earlier as its room shrinks. An idle server with room measures nothing.

use std::{path::PathBuf, time::Duration};

use futures_util::FutureExt;
use lictor_base::tasks::DetachedThread;
use lictor_registry::model::Index;
use lictor_sys::host::{self, Disk};
use tokio::time::{sleep, timeout};

use super::{RaftNode, propose::IN_FLIGHT_KIB};
use crate::raft::{
    data_dir::RAFT_DIR,
    disk_room::BYTES_PER_PROPOSED_KIB,
    reserve,
    store::{BYTES_PER_RECORD_BYTE, fills_disk},
};

/// Even a small command may change a page of the database.
const BYTES_PER_ENTRY: u64 = 4 << 10;
/// A disk with this many free bytes is measured only at every tenth step.
const AMPLE_BYTES: u64 = 8 << 30;

impl RaftNode {
    /// Starts the tasks that measure the disk and return the free space of the database.
    pub fn watch_disk(&self) {
        let Some(directory) = self.inner.settings.data_dir.as_ref().map(|dir| dir.join(RAFT_DIR)) else { return };
        self.inner.tasks.spawn_cancellable(self.clone().measure_after_writes(directory.clone()));
        self.inner.tasks.spawn_cancellable(self.clone().return_space_after_commits(directory));
    }

    /// Whether the disk is so full that this server, as a leader, refuses keys.
    pub fn is_disk_nearly_full(&self) -> bool {
        self.inner.disk.is_nearly_full()
    }

    /// Whether the disk is close to nearly full, and the database is a main reason for that. Blocks.
    pub fn database_fills_disk(&self) -> bool {
        let Some(disk) = self.inner.disk.last() else { return false };
        disk.free < 2 * reserve::floor(&disk) && fills_disk(self.inner.store.allocated_bytes(), &disk)
    }

    /// Whether the last commit of the database was put off, because it did not fit on the disk.
    pub fn lacks_room_for_commit(&self) -> bool {
        self.inner.store.deferral().is_some()
    }

    /// Whether that commit would fit without the values that deletions have moved to the timeline.
    pub fn lacks_room_for_deleted_values(&self) -> bool {
        self.inner.store.deferral().is_some_and(|deferral| deferral.is_for_deletions)
    }

    /// How long the oldest version of the database that is still read had been outdated at the latest commit.
    pub fn oldest_reader(&self) -> Duration {
        self.inner.store.oldest_reader()
    }

    async fn measure_after_writes(self, directory: PathBuf) {
        let mut thread = DetachedThread::new("disk");
        loop {
            let index = self.inner.reader.load().index();
            let directory = directory.clone();
            match thread.run(move || reserve::renew(&directory)).await {
                Ok(Ok(disk)) if disk.total > 0 => self.note_disk(disk).await,
                // Not every file system tells its size. A server then writes until a write fails.
                _ => self.inner.disk.forget(),
            }

            let is_ample = self.inner.disk.last().is_none_or(|disk| disk.free >= AMPLE_BYTES);
            sleep(self.inner.settings.step() * if is_ample { 10 } else { 1 }).await;
            // An operator may free a nearly full disk at any time.
            if !self.is_disk_nearly_full() && !self.lacks_room_for_commit() {
                tokio::select! {
                    () = self.inner.reader.reach(Index(index.0 + 1)) => {}
                    () = self.inner.disk.outdated() => {}
                }
            }
        }
    }

    async fn note_disk(&self, disk: Disk) {
        let room = disk.free.saturating_sub(reserve::floor(&disk));
        let (log_index, changed) = self.inner.reader.read_keys(|state| (state.log_index(), state.changed_key_bytes()));
        let stored_index = self.stored_index();
        let unstored_entries = log_index.saturating_sub(stored_index);
        // The state counts only keys and the timeline, and the log has no values of deleted keys.
        let record_bytes = self.inner.log.bytes_after(stored_index).max(changed as u64);
        let unstored = record_bytes * BYTES_PER_RECORD_BYTE + unstored_entries * BYTES_PER_ENTRY;
        let in_flight = (IN_FLIGHT_KIB - self.inner.in_flight.available_permits()) as u64 * BYTES_PER_PROPOSED_KIB;
        self.inner.disk.record(disk, unstored + in_flight);

        let may_fit_now = self.inner.store.deferral().is_some_and(|deferral| disk.free > deferral.free);
        if unstored_entries > 0 && (unstored > room / 4 || may_fit_now) {
            // An error means that the node has stopped.
            drop(self.inner.raft.trigger().snapshot().await);
        }
    }

    async fn return_space_after_commits(self, directory: PathBuf) {
        let mut thread = DetachedThread::new("free-space");
        loop {
            // Otherwise the view would keep the former version of the database until the next write.
            drop(self.inner.raft.with_state_machine(|machine| async { machine.follow_store() }.boxed()).await);

            let store = self.inner.store.clone();
            let directory = directory.clone();
            let pause = thread.run(move || store.return_space(&host::disk(&directory).ok()?)).await;
            self.inner.disk.request_measurement();

            let changed = self.inner.store.changed();
            match pause.ok().flatten() {
                Some(pause) => drop(timeout(pause, changed).await),
                None => changed.await,
            }
        }
    }
}
