//! Keeps a server from filling its disk.
//!
//! A write takes its room twice: in the log at once, and in the database with the next commit. So a server commits
//! earlier as its room shrinks, and a leader takes only as many keys as it could commit. It refuses keys while its disk
//! is nearly full. An idle server with room measures nothing.

use std::{path::PathBuf, time::Duration};

use futures_util::FutureExt;
use lictor_base::tasks::DetachedThread;
use lictor_registry::{
    command::{Command, KeyCommand, Operation, RestoreCommand},
    model::Index,
};
use lictor_sys::host::{self, Disk};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    ProposeError, RaftNode,
    propose::{IN_FLIGHT_KIB, ROOM_PAUSE},
};
use crate::raft::{
    data_dir::RAFT_DIR,
    reserve,
    store::{BYTES_PER_RECORD_BYTE, fills_disk},
};

/// A command is written to the log, to the database, and later to the timeline.
const BYTES_PER_PROPOSED_KIB: u64 = (1 + 2 * BYTES_PER_RECORD_BYTE) << 10;
/// Even a small command may change a page of the database.
const BYTES_PER_ENTRY: u64 = 4 << 10;
/// A disk with this many free bytes is measured only at every tenth step.
const AMPLE_BYTES: u64 = 8 << 30;
/// The size of the largest value of a lock that a nearly full disk takes, in bytes.
const LOCK_VALUE_BYTES: usize = 1 << 10;
/// The size of the largest command other than a deletion that a nearly full disk takes, in bytes. A check's result fits.
const SMALL_COMMAND_BYTES: usize = 8 << 10;

/// What a node knows about its disk.
#[derive(Default)]
pub(super) struct DiskRoom {
    /// `None` without a data directory, and before the first measurement.
    measurement: Mutex<Option<Measurement>>,
    /// Asks for another measurement.
    outdated: Notify,
}

#[derive(Clone, Copy)]
struct Measurement {
    disk: Disk,
    database_bytes: u64,
    /// The bytes that proposals may take until the next measurement.
    credit: u64,
    nearly_full_since: Option<Instant>,
}

impl DiskRoom {
    /// The last measurement. Does not block.
    pub fn last(&self) -> Option<Disk> {
        self.measurement.lock().map(|measurement| measurement.disk)
    }

    /// Returns when the disk has room for commands that add data. Waits up to `limit` for a commit in progress.
    pub async fn wait(&self, limit: Duration) -> Result<(), ProposeError> {
        let mut deadline = None;
        loop {
            let measurement = *self.measurement.lock();
            let Some(measurement) = measurement.filter(|measurement| measurement.credit == 0) else { return Ok(()) };
            if measurement.nearly_full_since.is_some() {
                return Err(ProposeError::DiskFull { free_mib: measurement.disk.free >> 20 });
            }
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + limit) {
                return Err(ProposeError::TimedOut(limit));
            }
            self.outdated.notify_one();
            sleep(ROOM_PAUSE).await;
        }
    }

    /// Counts proposals of this many KiB.
    pub fn take(&self, kib: usize) {
        if let Some(measurement) = &mut *self.measurement.lock() {
            measurement.credit = measurement.credit.saturating_sub(kib as u64 * BYTES_PER_PROPOSED_KIB);
        }
    }
}

/// Whether a command adds data, so that a nearly full disk refuses it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddsData {
    Never,
    IfLarge,
    Always,
}

impl AddsData {
    pub fn of(command: &Command) -> Self {
        match command {
            Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => Self::of(command),
            Command::Key(write) => Self::of_key(write),
            Command::Transaction(operations) => {
                let of_operation = |operation: &Operation| match operation {
                    Operation::Key(write) => Self::of_key(write),
                    Operation::Put(..) => Self::IfLarge,
                    _ => Self::Never,
                };
                operations.iter().map(of_operation).max().unwrap_or(Self::Never)
            }
            Command::Restore(RestoreCommand::Records { .. }) => Self::Always,
            Command::Register(_)
            | Command::Session(_)
            | Command::Query(_)
            | Command::Access(_)
            | Command::Drain(_)
            | Command::Host(_)
            | Command::Mesh(_) => Self::IfLarge,
            Command::Deregister(_)
            | Command::UpdateCoordinates(_)
            | Command::SetAutopilot { .. }
            | Command::Restore(_)
            | Command::Identify(_)
            | Command::RaiseLevel(_)
            | Command::Timeline(_) => Self::Never,
        }
    }

    fn of_key(write: &KeyCommand) -> Self {
        match write {
            KeyCommand::Acquire(..) | KeyCommand::Release(..) if write.value_bytes() <= LOCK_VALUE_BYTES => Self::Never,
            KeyCommand::Set(_) | KeyCommand::Cas(..) | KeyCommand::Acquire(..) | KeyCommand::Release(..) => {
                Self::Always
            }
            KeyCommand::Delete(_) | KeyCommand::DeleteCas(..) | KeyCommand::DeleteTree(_) => Self::Never,
        }
    }

    /// Whether a command of this size needs room.
    pub fn needs_room(self, bytes: usize) -> bool {
        self == Self::Always || (self == Self::IfLarge && bytes > SMALL_COMMAND_BYTES)
    }
}

impl RaftNode {
    /// Starts the tasks that measure the disk and return the free space of the database.
    pub fn watch_disk(&self) {
        let Some(directory) = self.inner.settings.data_dir.as_ref().map(|dir| dir.join(RAFT_DIR)) else { return };
        self.inner.tasks.spawn_cancellable(self.clone().measure_after_writes(directory.clone()));
        self.inner.tasks.spawn_cancellable(self.clone().return_space_after_commits(directory));
    }

    /// Since when the disk is so full that this server, as a leader, refuses keys.
    pub fn disk_nearly_full_since(&self) -> Option<Instant> {
        self.inner.disk.measurement.lock().and_then(|measurement| measurement.nearly_full_since)
    }

    /// Whether the disk is close to nearly full, and the database is a main reason for that.
    pub fn database_fills_disk(&self) -> bool {
        let Some(Measurement { disk, database_bytes, .. }) = *self.inner.disk.measurement.lock() else { return false };
        disk.free < 2 * reserve::floor(&disk) && fills_disk(database_bytes, &disk)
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
            let store = self.inner.store.clone();
            let measure = move || Some((reserve::renew(&directory).ok()?, store.allocated_bytes()));
            match thread.run(measure).await {
                Ok(Some((disk, database_bytes))) if disk.total > 0 => self.note_disk(disk, database_bytes).await,
                // Not every file system tells its size. A server then writes until a write fails.
                _ => *self.inner.disk.measurement.lock() = None,
            }

            let is_ample = self.inner.disk.last().is_none_or(|disk| disk.free >= AMPLE_BYTES);
            sleep(self.inner.settings.step() * if is_ample { 10 } else { 1 }).await;
            // An operator may free a nearly full disk at any time.
            if self.disk_nearly_full_since().is_none() && !self.lacks_room_for_commit() {
                tokio::select! {
                    () = self.inner.reader.reach(Index(index.0 + 1)) => {}
                    () = self.inner.disk.outdated.notified() => {}
                }
            }
        }
    }

    async fn note_disk(&self, disk: Disk, database_bytes: u64) {
        let room = disk.free.saturating_sub(reserve::floor(&disk));
        let (log_index, changed) = self.inner.reader.read_keys(|state| (state.log_index(), state.changed_key_bytes()));
        let stored_index = self.stored_index();
        let unstored_entries = log_index.saturating_sub(stored_index);
        // The state counts only keys and the timeline, and the log has no values of deleted keys.
        let record_bytes = self.inner.log.bytes_after(stored_index).max(changed as u64);
        let unstored = record_bytes * BYTES_PER_RECORD_BYTE + unstored_entries * BYTES_PER_ENTRY;
        let in_flight = (IN_FLIGHT_KIB - self.inner.in_flight.available_permits()) as u64 * BYTES_PER_PROPOSED_KIB;

        let nearly_full_since = match (room, self.disk_nearly_full_since()) {
            (0, None) => {
                tracing::warn!(free_bytes = disk.free, "the disk is nearly full");
                Some(Instant::now())
            }
            (0, since) => since,
            _ => None,
        };
        let credit = room.saturating_sub(unstored + in_flight);
        *self.inner.disk.measurement.lock() = Some(Measurement { disk, database_bytes, credit, nearly_full_since });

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
            self.inner.disk.outdated.notify_one();

            let changed = self.inner.store.changed();
            match pause.ok().flatten() {
                Some(pause) => drop(timeout(pause, changed).await),
                None => changed.await,
            }
        }
    }
}
