//! Decides when the database returns its free space, and whether the disk has room for a commit.

use std::{
    io::ErrorKind,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use lictor_registry::{
    model::timeline::KeyOperation,
    state::{Record, Table},
};
use lictor_sys::host::{self, Disk};
use redb::{ReadableTableMetadata, TableHandle};
use tokio::sync::Notify;

use super::{CACHE_BYTES, Failure, OpenDatabase, StateStore, StoreError, Stored, catch_damage, file::PAGE_BYTES};
use crate::raft::room::reserve;

/// Less free space stays in the file for the next commits, in bytes.
const MIN_GAIN_BYTES: u64 = 16 << 20;
/// The least time between two attempts, and its least ratio to their duration, unless the disk lacks room.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_FACTOR: u32 = 2;
/// A larger database is committed at least this often while it changes: only a commit shows how much deletions have freed.
const COMMIT_PERIOD: Duration = Duration::from_secs(30);
/// The time between two looks at the readers of old versions.
const READER_PAUSE: Duration = Duration::from_millis(250);
/// The most bytes in pages for each byte of a record, as a rule: pages are half full, and large ones are powers of two.
pub(in crate::raft) const BYTES_PER_RECORD_BYTE: u64 = 2;
/// A commit copies each page that it changes. A changed row has a page of its own at worst, and a part of the pages above it.
const COPIED_BYTES_PER_ROW: u64 = 2 * PAGE_BYTES;
/// The most attempts after one change.
const MAX_ATTEMPTS: u32 = 4;
/// What a commit needs in addition to its records, in bytes.
const COMMIT_BYTES: u64 = 256 << 10;
/// More than a commit writes besides keys and the timeline, in bytes.
const OTHER_RECORDS_BYTES: u64 = 1 << 30;

/// A commit that did not fit on the disk.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Deferral {
    /// The free bytes at that time.
    pub free: u64,
    /// The last log entry in that state.
    pub log_index: u64,
    /// Whether the values that deletions move to the timeline were the reason, and not other programs' files.
    pub is_for_deletions: bool,
}

/// The events that may leave free pages: commits, and snapshots that were not installed.
#[derive(Default)]
pub(super) struct Changes {
    count: AtomicU64,
    wake: Notify,
}

impl Changes {
    pub fn note(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.wake.notify_one();
    }

    pub fn note_on_drop(self: &Arc<Self>) -> ChangeGuard {
        ChangeGuard(self.clone())
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

/// Notes a change when it is dropped.
pub(super) struct ChangeGuard(Arc<Changes>);

impl Drop for ChangeGuard {
    fn drop(&mut self) {
        self.0.note();
    }
}

/// The attempts to return space.
#[derive(Default)]
pub(super) struct Attempts {
    /// The verification after the start. An attempt waits for it, because redb trusts the file.
    pub check: Option<JoinHandle<()>>,
    /// The number of changes at the last attempt.
    changes: Option<u64>,
    /// The attempts since then.
    count: u32,
    not_before: Option<Instant>,
    is_unsupported: bool,
}

impl StateStore {
    /// Returns when there may be a later version of the database, or more free space in it. Only one task may call it.
    pub async fn changed(&self) {
        self.changes.wake.notified().await;
    }

    /// The bytes that the file takes on its disk.
    pub fn allocated_bytes(&self) -> u64 {
        self.segment.allocated().unwrap_or(0)
    }

    /// Returns the free space of the file to the file system, if that is worth the work. Reads and commits continue.
    /// If it has to wait, it returns the time after which to call it again. An error of the file ends the server.
    pub fn return_space(&self, disk: &Disk) -> Option<Duration> {
        let database = self.database.lock().clone()?;
        let mut attempts = self.attempts.lock();
        match catch_damage(|| self.attempt(&database, disk, &mut attempts)) {
            Ok(pause) => return pause,
            Err(Failure::Database(redb::Error::Io(error))) if error.kind() == ErrorKind::Unsupported => {
                tracing::warn!(%error, "the file system cannot take back the free space of the database");
                attempts.is_unsupported = true;
            }
            Err(failure) => drop(database.fatal(failure)),
        }
        None
    }

    fn attempt(
        &self,
        database: &Arc<OpenDatabase>,
        disk: &Disk,
        attempts: &mut Attempts,
    ) -> Result<Option<Duration>, Failure> {
        let changes = self.changes.count();
        let allocated = self.segment.allocated()?;
        let lacks_room = disk.room() == 0;
        let min_gain = match lacks_room {
            true => reserve::floor(disk) / 4,
            false => MIN_GAIN_BYTES.max(allocated / 4),
        };
        let is_worthwhile = || self.used_bytes.load(Ordering::Relaxed) < allocated as i64 - min_gain as i64;
        if attempts.is_unsupported || attempts.changes == Some(changes) || !is_worthwhile() {
            return Ok(None);
        }

        let began = Instant::now();
        if let Some(not_before) = attempts.not_before.filter(|time| began < *time && !lacks_room) {
            return Ok(Some(not_before - began));
        }
        if database.readers.has_outdated() {
            return Ok(Some(READER_PAUSE));
        }
        if let Some(check) = attempts.check.take() {
            // The check reports its own failure.
            drop(check.join());
        }

        // Commits add their changes to the estimate in the meantime.
        let estimate = self.used_bytes.load(Ordering::Relaxed);
        self.used_bytes.fetch_add(used_bytes(database, |_| true)? as i64 - estimate, Ordering::Relaxed);
        if is_worthwhile() {
            let is_punched = self.punch_free_pages(database)?;
            // A reader or a commit may have spoiled the count of the pages.
            attempts.count += 1;
            if is_punched || attempts.count == MAX_ATTEMPTS {
                attempts.changes = Some(changes);
                attempts.count = 0;
            }

            let mut stored = self.stored.lock();
            let bytes = self.segment.allocated()?;
            tracing::debug!(
                is_punched,
                former_bytes = allocated,
                bytes,
                "tried to return the free space of the database"
            );
            // A file system with large blocks keeps some free pages. Another attempt would not gain those either.
            if is_punched && self.changes.count() == changes {
                self.used_bytes.store(bytes as i64, Ordering::Relaxed);
            }
            // The attempt has made commits too, so the readers of the one before would spoil the next.
            if self.keys.lock().is_some() {
                self.read_last_commit(database, &mut stored.state)?;
                self.changes.wake.notify_one();
            }
        } else {
            attempts.count = 0;
        }
        attempts.not_before = Some(Instant::now() + PAUSE.max(began.elapsed() * PAUSE_FACTOR));
        Ok((attempts.count > 0).then_some(PAUSE))
    }

    /// Whether changes have waited long for a commit that may free much space. Does not block.
    pub fn is_commit_overdue(&self) -> bool {
        self.used_bytes.load(Ordering::Relaxed) > MIN_GAIN_BYTES as i64
            && self.last_commit.lock().elapsed() > COMMIT_PERIOD
    }

    /// Counts the topics that a command has changed, or takes those of a commit back.
    pub fn count_changed_topics(&self, count: i64) {
        self.changed_topics.fetch_add(count, Ordering::Relaxed);
    }

    /// The topics that have changed since the last commit.
    pub fn changed_topics(&self) -> i64 {
        self.changed_topics.load(Ordering::Relaxed)
    }

    /// The most bytes of existing pages that the next commit copies. A topic stands for two rows, such as a key and its tombstone.
    pub fn copied_bytes(&self) -> u64 {
        self.changed_topics().max(0).cast_unsigned() * 2 * COPIED_BYTES_PER_ROW
    }

    /// As [`StateStore::commit`], but does nothing if the commit would fill the disk. That would end the server, and
    /// again after each start. The log keeps the changes, and a later state may have less to write. Returns whether it has committed.
    pub fn commit_if_it_fits(&self, new: Stored) -> Result<bool, StoreError> {
        *self.last_commit.lock() = Instant::now();
        let Some(deferral) = measure(&self.path).and_then(|disk| self.defer(&new, &disk)) else {
            return self.commit(new).map(|()| true);
        };
        if self.deferral.lock().replace(deferral).is_none() {
            tracing::warn!("the disk has no room for the next commit of the database");
        }
        Ok(false)
    }

    /// The last state that has not fitted on the disk since the last commit. Does not block.
    pub fn deferral(&self) -> Option<Deferral> {
        *self.deferral.lock()
    }

    /// `None` if the state fits. It may have far more to write than it has in memory: the timeline takes the values of
    /// deleted trees from the database.
    pub(super) fn defer(&self, new: &Stored, disk: &Disk) -> Option<Deferral> {
        let room = disk.free.saturating_sub(COMMIT_BYTES);
        let allocated = self.allocated_bytes();
        let most_records = allocated + new.state.changed_key_bytes() as u64 + OTHER_RECORDS_BYTES;
        if room > most_records * BYTES_PER_RECORD_BYTE + allocated {
            return None;
        }

        let Stored { meta, state: mut old } = self.stored.lock().clone();
        if new.meta.last_log_id <= meta.last_log_id {
            return None;
        }
        let mut new = new.state.clone();
        let keeps_keys = self.store_keys(&mut new);
        if !keeps_keys {
            old.forget_keys();
        }

        let mut key_rows = 0;
        let mut other_rows = new.lock_edits(&old).count() as u64;
        let mut bytes = 0;
        let mut deleted_bytes = 0;
        for edit in new.edits(&old) {
            // A cleared table has no pages to copy, and the timeline changes only at its ends.
            key_rows += u64::from(edit.table == Table::Keys && keeps_keys);
            other_rows += u64::from(!edit.table.stays_on_disk());

            let Some(record) = &edit.record else { continue };
            let size = (edit.key.len() + lictor_proto::encode_record(record).len()) as u64;
            bytes += size;
            if has_only_deletions(record) {
                deleted_bytes += size;
            }
            if bytes * BYTES_PER_RECORD_BYTE > room {
                break;
            }
        }

        let fits = |other_table_bytes: u64| {
            let copied = key_rows * COPIED_BYTES_PER_ROW + other_table_bytes.min(other_rows * COPIED_BYTES_PER_ROW);
            bytes * BYTES_PER_RECORD_BYTE + copied.min(allocated) <= room
        };
        // Measuring the other tables takes long, and matters only for a commit of very many rows, such as that of a restore.
        if fits(allocated) || (fits(0) && fits(self.loaded_table_bytes().unwrap_or(allocated))) {
            return None;
        }
        let is_filled_by_others = reserve::is_nearly_full(disk) && !fills_disk(allocated, disk);
        let is_for_deletions = deleted_bytes > bytes / 2 && !is_filled_by_others;
        Some(Deferral { free: disk.free, log_index: new.log_index(), is_for_deletions })
    }

    /// The size of all tables but those of the keys and the timeline. Reads all of them.
    fn loaded_table_bytes(&self) -> Result<u64, StoreError> {
        let is_loaded = |name: &str| !Table::stored().any(|table| table.stays_on_disk() && table.name() == name);
        self.with_database(|database| catch_damage(|| used_bytes(database, is_loaded)))
    }
}

/// Whether a database of this size is a main reason if its disk is full.
pub(in crate::raft) fn fills_disk(database_bytes: u64, disk: &Disk) -> bool {
    database_bytes >= disk.total / 3
}

/// Whether a record is a block of the timeline that keeps nothing but the values of deleted keys.
fn has_only_deletions(record: &Record) -> bool {
    let Record::Timeline(block) = record else { return false };
    block.entries().iter().all(|entry| {
        let operation = entry.version().map(|version| version.operation);
        matches!(operation, Some(KeyOperation::Delete | KeyOperation::DeleteTree))
    })
}

/// Fails if the rest of a snapshot, of which this many bytes have arrived, would fill the disk.
pub(super) fn require_room(database: &OpenDatabase, received_bytes: u64) -> Result<(), StoreError> {
    let Some(disk) = measure(&database.path) else { return Ok(()) };
    let unwritten = (received_bytes * BYTES_PER_RECORD_BYTE).min(CACHE_BYTES as u64);
    if disk.free >= unwritten + reserve::floor(&disk) / 8 {
        return Ok(());
    }
    let reason = format!("the disk has no room for the snapshot ({} MiB free); free some space", disk.free >> 20);
    Err(StoreError::Failed { path: database.path.clone(), reason })
}

/// `None` for a database in memory, and if the file system does not tell its size.
fn measure(path: &Path) -> Option<Disk> {
    host::disk(path).ok().filter(|disk| disk.total > 0)
}

/// The size of the pages of the tables with these names. Reads all of them.
fn used_bytes(database: &OpenDatabase, is_selected: impl Fn(&str) -> bool) -> Result<u64, Failure> {
    let (transaction, _reader) = database.read()?;
    let mut bytes = 0;
    for table in transaction.list_tables()?.filter(|table| is_selected(table.name())) {
        let stats = transaction.open_untyped_table(table)?.stats()?;
        bytes += stats.stored_bytes() + stats.metadata_bytes() + stats.fragmented_bytes();
    }
    Ok(bytes)
}
