//! Measures a server's disk for [`DiskRoom`](crate::raft::room::DiskRoom), and returns free space to it.
//!
//! A server commits earlier as its room shrinks. An idle server with room measures nothing.

use std::{path::PathBuf, time::Duration};

use futures_util::FutureExt;
use lictor_base::tasks::DetachedThread;
use lictor_registry::model::Index;
use lictor_sys::host::{self, Disk};
use openraft::async_runtime::WatchReceiver;
use tokio::time::{sleep, timeout};

use super::{RaftNode, propose::IN_FLIGHT_KIB};
use crate::raft::{
    data_dir::RAFT_DIR,
    room::{BYTES_PER_PROPOSED_KIB, HistoryPressure, Room, reserve},
    store::{BYTES_PER_RECORD_BYTE, fills_disk},
};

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
        self.inner.disk.last().is_some_and(|disk| reserve::is_nearly_full(&disk))
    }

    /// A follower that could lead a majority with room for keys, without this server.
    pub fn successor_with_room(&self) -> Option<u64> {
        self.inner.disk.successor_with_room()
    }

    /// What the timeline must give up for the disk of this leader, or for those of a majority.
    pub fn history_pressure(&self) -> HistoryPressure {
        self.inner.disk.history_pressure()
    }

    /// Whether the last commit of the database was put off, because it did not fit on the disk.
    pub fn lacks_room_for_commit(&self) -> bool {
        self.inner.store.deferral().is_some()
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
            let store = self.inner.store.clone();
            let measure = move || Some((reserve::renew(&directory).ok()?, store.allocated_bytes()));
            match thread.run(measure).await {
                Ok(Some((disk, database_bytes))) if disk.total > 0 => self.note_disk(disk, database_bytes).await,
                // Not every file system tells its size. A server then writes until a write fails.
                _ => self.record_disk(None),
            }

            let is_ample = self.inner.disk.last().is_none_or(|disk| disk.free >= AMPLE_BYTES);
            sleep(self.inner.settings.step() * if is_ample { 10 } else { 1 }).await;
            // An operator may free a nearly full disk at any time, and the leader may be waiting for the end of a commit.
            if self.inner.disk.own().is_none_or(|room| room.spare > room.floor) {
                tokio::select! {
                    () = self.inner.reader.reach(Index(index.0 + 1)) => {}
                    () = self.inner.disk.outdated() => {}
                }
            }
        }
    }

    async fn note_disk(&self, disk: Disk, database_bytes: u64) {
        if reserve::is_nearly_full(&disk) && !self.is_disk_nearly_full() {
            tracing::warn!(free_bytes = disk.free, "the disk is nearly full");
        }

        let (log_index, changed) = self.inner.reader.read_keys(|state| (state.log_index(), state.changed_key_bytes()));
        let stored_index = self.stored_index();
        // The state counts only keys and the timeline, and the log has no values of deleted keys.
        let record_bytes = self.inner.log.bytes_after(stored_index).max(changed as u64);
        let next_commit = record_bytes * BYTES_PER_RECORD_BYTE + self.inner.store.copied_bytes().min(database_bytes);
        let in_flight = (IN_FLIGHT_KIB - self.inner.in_flight.available_permits()) as u64 * BYTES_PER_PROPOSED_KIB;

        let floor = reserve::floor(&disk);
        let deferral = self.inner.store.deferral();
        let spare = match deferral {
            // Keys wait for that commit. The other commands need only the log meanwhile.
            Some(_) => disk.free.saturating_sub(in_flight).min(floor),
            None => disk.free.saturating_sub(next_commit + in_flight),
        };
        let history = if deferral.is_some_and(|deferral| deferral.is_for_deletions) {
            HistoryPressure::DeletedValues
        } else if (disk.free < 2 * floor || deferral.is_some()) && fills_disk(database_bytes, &disk) {
            HistoryPressure::OldestEntries
        } else {
            HistoryPressure::None
        };
        self.record_disk(Some((disk, Room { free: disk.free, spare, floor, history })));

        let is_due = next_commit > disk.free.saturating_sub(floor) / 4;
        let may_fit_now = deferral.is_some_and(|deferral| disk.free > deferral.free || log_index > deferral.log_index);
        if log_index > stored_index && (may_fit_now || (is_due && deferral.is_none())) {
            // An error means that the node has stopped.
            drop(self.inner.raft.trigger().snapshot().await);
        }
    }

    fn record_disk(&self, measured: Option<(Disk, Room)>) {
        let members = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        self.inner.disk.record(measured, members.voter_ids().filter(|id| *id != self.id()));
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
