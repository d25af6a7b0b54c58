//! The registry's state on disk: a `redb` database that follows the state machine.
//!
//! | table | key | value |
//! |---|---|---|
//! | each [`Table`] | see there | a record, see `record` |
//! | `raft` | `format` | the version of the tables, 4 bytes, little-endian |
//! | `raft` | `snapshot` | the last log entry that the tables contain, and the membership at that entry, with postcard |
//!
//! A commit writes the difference between two states, so it costs as much as the changes between them. It contains the
//! changes and their log ID in one transaction: after a crash, the tables match a state that existed, and the log still
//! has the entries that follow, because it is purged only after a commit. Only the purge waits for a commit.
//! Nothing on the path of a write has to record its changes, and many changes share a commit.
//!
//! The state reads keys from the last committed version (`keys`), so memory holds only those that have changed since.
//! The same holds for the entries of the timeline (`timeline`). Everything else is loaded at the start.
//! There may be millions of keys, most of them rarely used, whereas a lookup of a service must never wait for a disk.
//!
//! Other servers receive a snapshot from a read transaction (`transfer`), while commits continue. `file` adapts the
//! storage. Without a data directory, the database is in memory.
//!
//! The start changes the file only after it has been verified (`check`) and loaded (`deferred`). Free pages return to
//! the file system while the server runs (`space`, `free_pages`).

mod check;
mod deferred;
mod file;
mod free_pages;
mod keys;
mod readers;
mod record;
mod space;
#[cfg(test)]
mod tests;
mod timeline;
mod transfer;

use std::{
    io,
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use lictor_registry::{
    model::Index,
    state::{Loader, StateWithKeys, StoredKeys, Table},
};
use parking_lot::Mutex;
use redb::{
    Builder, Database, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableError, WriteTransaction,
};
use serde::Serialize;

use self::{
    check::Check,
    deferred::DeferredFile,
    file::StoreFile,
    free_pages::Pages,
    keys::{KeyTable, clear, read_locks, remove_trees, write_locks},
    readers::{ReaderGuard, Readers},
    space::{Attempts, Changes, Deferral},
};
pub(super) use self::{
    keys::IncomingKeys,
    space::{BYTES_PER_RECORD_BYTE, fills_disk},
    transfer::StoredSnapshot,
};
use super::{
    SnapshotMeta,
    data_dir::DAMAGE_REMEDY,
    fail_point::FailPoint,
    format,
    log::disk::Segment,
    snapshot::{Received, Snapshot, SnapshotData},
};

/// The version of the tables.
const FORMAT: u32 = 1;
/// The file in `raft/` in the data directory.
pub(super) const FILE: &str = "state.redb";
/// The most memory for pages of the database, in bytes. Most reads are sequential, so more does not help.
const CACHE_BYTES: usize = 16 << 20;

const RAFT: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("raft");
const FORMAT_KEY: &str = "format";
const SNAPSHOT_KEY: &str = "snapshot";

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

fn definition(table: Table) -> Definition {
    TableDefinition::new(table.name())
}

/// Why the state on disk cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be read or written.
    #[error("cannot use {path}: {reason}", path = path.display())]
    Failed { path: PathBuf, reason: String },
    /// The file's contents have been damaged.
    #[error(
        "{path} is damaged ({reason}); {DAMAGE_REMEDY}",
        path = path.display()
    )]
    Damaged { path: PathBuf, reason: String },
    /// A later version has written the file.
    #[error("{path} has format {found}, but this version reads {FORMAT}; use a later version of Lictor",
        path = path.display())]
    Format { path: PathBuf, found: u32 },
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}

/// An error inside this module, without the path.
#[derive(Debug)]
enum Failure {
    Database(redb::Error),
    Damaged(String),
    Format(u32),
    Closed,
}

macro_rules! from_database {
    ($($error:ident)*) => {
        $(impl From<redb::$error> for Failure {
            fn from(error: redb::$error) -> Self {
                Self::Database(error.into())
            }
        })*
    };
}

from_database!(DatabaseError TransactionError TableError StorageError CommitError);

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Database(redb::Error::Io(error))
    }
}

impl Failure {
    fn at(self, path: &Path) -> StoreError {
        let path = path.to_owned();
        match self {
            Self::Database(redb::Error::Corrupted(reason)) | Self::Damaged(reason) => {
                StoreError::Damaged { path, reason }
            }
            // The file is not a database, or is truncated.
            Self::Database(redb::Error::Io(error))
                if [io::ErrorKind::InvalidData, io::ErrorKind::UnexpectedEof].contains(&error.kind()) =>
            {
                StoreError::Damaged { path, reason: error.to_string() }
            }
            Self::Database(error) => StoreError::Failed { path, reason: error.to_string() },
            Self::Format(found) => StoreError::Format { path, found },
            Self::Closed => StoreError::Failed { path, reason: "the server is stopping".into() },
        }
    }
}

/// A state with its last log entry and its membership.
#[derive(Clone, Default)]
pub(super) struct Stored {
    /// The last log entry and the membership.
    pub meta: SnapshotMeta,
    pub state: StateWithKeys,
}

/// The state on disk. All methods block and must not be called on an async thread, except [`StateStore::snapshot`].
pub(super) struct StateStore {
    path: PathBuf,
    /// `None` once the store is closed.
    database: Mutex<Option<Arc<OpenDatabase>>>,
    /// The content of the database. Locked during a commit.
    stored: Mutex<Stored>,
    keys: Mutex<Option<LatestKeys>>,
    /// Counts the changes of `keys`.
    keys_version: AtomicU64,
    changes: Arc<Changes>,
    deferral: Mutex<Option<Deferral>>,
    changed_topics: AtomicI64,
    /// When a commit has last begun or was put off.
    last_commit: Mutex<Instant>,
    segment: Arc<dyn Segment>,
    written_pages: Arc<Mutex<Pages>>,
    /// An estimate of the pages in use: the last measurement, and the growth of the records since. Zero if there is none.
    used_bytes: AtomicI64,
    attempts: Mutex<Attempts>,
}

/// The keys in the last commit, and the index of the committed state.
type LatestKeys = (Arc<dyn StoredKeys>, Index);

/// The database. It stays open while a state refers to its keys.
struct OpenDatabase {
    redb: Database,
    path: PathBuf,
    /// Ends the server for this reason.
    fail: Box<dyn Fn(String) + Send + Sync>,
    sealed: Arc<AtomicBool>,
    readers: Readers,
}

impl OpenDatabase {
    /// Begins to read the latest commit. The guard must outlive everything opened from the transaction.
    fn read(&self) -> Result<(ReadTransaction, ReaderGuard), Failure> {
        Ok((self.redb.begin_read()?, self.readers.add()))
    }

    /// Ends the server, unless it is stopping already, and refuses all further changes to the file.
    fn fatal(&self, failure: Failure) -> StoreError {
        let error = failure.at(&self.path);
        if !self.sealed.load(Ordering::Relaxed) {
            (self.fail)(error.to_string());
            self.sealed.store(true, Ordering::Relaxed);
        }
        error
    }
}

impl StateStore {
    /// Opens the store in this directory, or an empty one in memory, and returns it with its content. Calls `fail` with
    /// the reason if a key cannot be read later, or if the file fails while a snapshot is sent or received.
    pub fn open(
        directory: Option<&Path>,
        fail: impl Fn(String) + Send + Sync + 'static,
    ) -> Result<(Self, Stored), StoreError> {
        let path = directory.map(|directory| directory.join(FILE));
        let segment = file::open(path.as_deref());
        let path = path.unwrap_or_else(|| "in memory".into());
        match segment {
            Ok(segment) => Self::on(segment, path, Box::new(fail), check::MAX_BYTES_AT_START),
            Err(error) => Err(StoreError::Failed { path, reason: error.to_string() }),
        }
    }

    fn on(
        segment: Arc<dyn Segment>,
        path: PathBuf,
        fail: Box<dyn Fn(String) + Send + Sync>,
        max_bytes_checked: u64,
    ) -> Result<(Self, Stored), StoreError> {
        let deferred = Arc::new(DeferredFile::new(segment.clone()));
        let file = StoreFile::new(deferred.clone());
        let readers = Readers::new(file.written());
        let sealed = file.sealed();
        let written_pages = file.written_pages();

        let at_path = |failure: Failure| failure.at(&path);
        let size = file::discard_unfinished(&*deferred).and_then(|()| deferred.size());
        let size = size.map_err(Failure::from).map_err(at_path)?;
        let is_checked = size <= max_bytes_checked;
        let redb = catch_damage(|| open(file, is_checked)).map_err(at_path)?;

        let database = Arc::new(OpenDatabase { redb, path: path.clone(), fail, sealed, readers });
        let (stored, keys) = catch_damage(|| load(&database)).map_err(at_path)?;
        deferred.release().map_err(Failure::from).map_err(at_path)?;
        let mut attempts = Attempts::default();
        if !is_checked {
            let check = Check::begin(&database, segment.clone()).map_err(at_path)?;
            attempts.check = Some(check.spawn().map_err(Failure::from).map_err(at_path)?);
        }

        let store = Self {
            path,
            database: Mutex::new(Some(database)),
            stored: Mutex::new(stored.clone()),
            keys: Mutex::new(keys),
            keys_version: AtomicU64::new(0),
            changes: Arc::default(),
            deferral: Mutex::default(),
            changed_topics: AtomicI64::new(0),
            last_commit: Mutex::new(Instant::now()),
            segment,
            written_pages,
            used_bytes: AtomicI64::new(0),
            attempts: Mutex::new(attempts),
        };
        Ok((store, stored))
    }

    /// Writes a state. Durable on return. Does nothing if the store already contains a later one.
    ///
    /// It first moves the state to the latest version of the database. A clone that the caller keeps may read an outdated
    /// version, whose pages then cannot be reused.
    ///
    /// # Errors
    /// [`StoreError`]. The store must not be used for writing again.
    pub fn commit(&self, mut new: Stored) -> Result<(), StoreError> {
        self.with_database(|database| {
            let transaction = begin(&database.redb)?;
            // Locked after the transaction has begun, which waits while a snapshot is received.
            let mut stored = self.stored.lock();
            let last = new.meta.last_log_id;
            let committed = stored.meta.last_log_id;
            if last < committed || (last == committed && last.is_some()) {
                return Ok(());
            }

            if !self.store_keys(&mut new.state) {
                clear(&transaction)?;
                self.forget_keys(&mut stored);
            }
            if !new.state.has_stored_timeline() {
                timeline::clear(&transaction)?;
            }
            self.finish(database, transaction, new, &mut stored)
        })
    }

    /// Prepares for the keys of a snapshot. Commits wait until it is installed or dropped.
    pub fn receive_keys(&self) -> Result<IncomingKeys, StoreError> {
        self.with_database(|database| {
            Ok(IncomingKeys::begin(database, self.changes.note_on_drop()).map_err(|failure| database.fatal(failure)))
        })?
    }

    /// Writes a received state and returns it. Durable on return.
    ///
    /// # Errors
    /// [`StoreError`]. The store must not be used for writing again.
    pub fn install(&self, received: Received) -> Result<StateWithKeys, StoreError> {
        let Received { stored: mut new, keys } = received;
        match keys {
            None => self.commit(new.clone())?,
            Some(keys) => self.with_database(|database| {
                let (transaction, locks) = keys.into_parts();
                new.state.load_locks(locks);
                let mut stored = self.stored.lock();
                self.forget_keys(&mut stored);
                self.finish(database, transaction, new.clone(), &mut stored)
            })?,
        }
        self.store_keys(&mut new.state);
        Ok(new.state)
    }

    /// Records that the transaction has removed all keys.
    fn forget_keys(&self, stored: &mut Stored) {
        stored.state.forget_keys();
        self.used_bytes.store(0, Ordering::Relaxed);
    }

    /// Writes what differs from the stored state, and commits.
    fn finish(
        &self,
        database: &Arc<OpenDatabase>,
        transaction: WriteTransaction,
        mut new: Stored,
        stored: &mut Stored,
    ) -> Result<(), Failure> {
        let growth = write(&transaction, &new, &stored.state)?;
        FailPoint::StateWritten.pass();
        transaction.commit()?;
        FailPoint::StateCommitted.pass();

        self.read_last_commit(database, &mut new.state)?;
        *stored = new;
        self.used_bytes.fetch_add(growth, Ordering::Relaxed);
        *self.deferral.lock() = None;
        self.changes.note();
        Ok(())
    }

    /// Moves the `stored` state, and all that call [`StateStore::store_keys`] from now on, to the last commit.
    fn read_last_commit(&self, database: &Arc<OpenDatabase>, stored: &mut StateWithKeys) -> Result<(), Failure> {
        database.readers.committed(Instant::now());
        let keys: Arc<dyn StoredKeys> = Arc::new(KeyTable::open(database)?);
        let index = stored.index();
        stored.store_keys(&keys, index);
        *self.keys.lock() = Some((keys, index));
        self.keys_version.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Lets a state read its keys from the last commit, if that has those of its lineage. Does not wait for a commit.
    /// Returns whether it does.
    pub fn store_keys(&self, state: &mut StateWithKeys) -> bool {
        let latest = self.keys.lock().clone();
        latest.is_some_and(|(keys, index)| state.store_keys(&keys, index))
    }

    /// Changes whenever [`StateStore::store_keys`] has a later version of the database.
    pub fn keys_version(&self) -> u64 {
        self.keys_version.load(Ordering::Acquire)
    }

    /// How long the oldest version that is still read had been outdated at the latest commit. Does not block.
    pub fn oldest_reader(&self) -> Duration {
        self.database.lock().as_ref().map_or(Duration::ZERO, |database| database.readers.oldest())
    }

    /// The last committed state, for another server. `None` before the first commit. Does not wait for a commit.
    pub fn snapshot(&self) -> Result<Option<Snapshot>, StoreError> {
        self.with_database(|database| {
            let (transaction, guard) = database.read()?;
            let Some(meta) = read_meta(&transaction)? else { return Ok(None) };
            let snapshot = StoredSnapshot::new(transaction, guard, &meta, database.clone())?;
            Ok(Some(Snapshot { meta, snapshot: SnapshotData::Stored(snapshot) }))
        })
    }

    /// Waits for a commit in progress and ends all writing, so that the file can be opened again. States can still read
    /// their keys.
    pub fn close(&self) {
        let database = self.database.lock().take();
        let _no_commit = self.stored.lock();
        if let Some(database) = database {
            database.sealed.store(true, Ordering::Relaxed);
        }
    }

    fn with_database<T>(&self, work: impl FnOnce(&Arc<OpenDatabase>) -> Result<T, Failure>) -> Result<T, StoreError> {
        let database = self.database.lock().clone();
        database.as_ref().ok_or(Failure::Closed).and_then(work).map_err(|failure| failure.at(&self.path))
    }
}

impl Drop for StateStore {
    fn drop(&mut self) {
        self.close();
    }
}

fn begin(database: &Database) -> Result<WriteTransaction, Failure> {
    let mut transaction = database.begin_write()?;
    // Otherwise the next start would have to read the whole file.
    transaction.set_quick_repair(true);
    Ok(transaction)
}

fn open(file: StoreFile, is_checked: bool) -> Result<Database, Failure> {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(is_checked);
    Ok(builder.create_with_backend(file)?)
}

/// Reads from the database. redb may panic if the structure of the file is damaged and not verified yet.
fn catch_damage<T>(read: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    let result = panic::catch_unwind(AssertUnwindSafe(read));
    result.unwrap_or_else(|_| Err(Failure::Damaged("its structure is invalid".into())))
}

/// Writes what differs between the `old` state, which the tables contain, and the new one. Returns the growth of the
/// records in bytes.
fn write(transaction: &WriteTransaction, new: &Stored, old: &StateWithKeys) -> Result<i64, Failure> {
    let mut total_growth = -remove_trees(transaction, &new.state)?;
    let mut edits = new.state.edits(old).peekable();
    while let Some(table) = edits.peek().map(|edit| edit.table) {
        let mut rows = transaction.open_table(definition(table))?;
        let mut growth = 0;
        while let Some(edit) = edits.next_if(|edit| edit.table == table) {
            debug_assert!(
                edit.record.iter().all(|record| record::fits(record, new.state.level())),
                "{table:?} is above the level"
            );
            let new = edit.record.map(|new| record::encode(&edit.key, &new));
            let old = match &new {
                Some(new) => rows.insert(&*edit.key, &**new)?,
                None => rows.remove(&*edit.key)?,
            };
            growth += new.map_or(0, |new| new.len() as i64) - old.map_or(0, |old| old.value().len() as i64);
        }
        timeline::count_bytes(transaction, table, growth)?;
        total_growth += growth;
    }

    write_locks(transaction, &new.state, old, &new.meta)?;
    let mut raft = transaction.open_table(RAFT)?;
    raft.insert(FORMAT_KEY, &FORMAT.to_le_bytes()[..])?;
    raft.insert(SNAPSHOT_KEY, &*encoded(&format::SnapshotMeta::from(&new.meta))?)?;
    Ok(total_growth)
}

fn encoded(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    postcard::to_vec(value).map_err(|error| Failure::Damaged(error.to_string()))
}

/// `None` before the first commit.
fn read_meta(transaction: &ReadTransaction) -> Result<Option<SnapshotMeta>, Failure> {
    let raft = match transaction.open_table(RAFT) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        raft => raft?,
    };
    let missing = |key: &str| Failure::Damaged(format!("{key} is missing"));
    let format = raft.get(FORMAT_KEY)?.and_then(|format| format.value().try_into().ok()).map(u32::from_le_bytes);
    match format.ok_or_else(|| missing(FORMAT_KEY))? {
        FORMAT => {}
        other => return Err(Failure::Format(other)),
    }
    let meta = raft.get(SNAPSHOT_KEY)?.ok_or_else(|| missing(SNAPSHOT_KEY))?;
    let meta = postcard::from_bytes::<format::SnapshotMeta>(meta.value());
    meta.map(|meta| Some(meta.into())).map_err(|error| Failure::Damaged(format!("{SNAPSHOT_KEY}: {error}")))
}

/// Loads the state, which reads its keys from the database.
fn load(database: &Arc<OpenDatabase>) -> Result<(Stored, Option<LatestKeys>), Failure> {
    let transaction = database.redb.begin_read()?;
    let Some(meta) = read_meta(&transaction)? else { return Ok(Default::default()) };

    let mut loader = Loader::default();
    for table in Table::stored().filter(|table| !table.stays_on_disk()) {
        let rows = match transaction.open_table(definition(table)) {
            Err(TableError::TableDoesNotExist(_)) => continue,
            rows => rows?,
        };
        for row in rows.range(..)? {
            let (key, value) = row?;
            loader.push(record::decode(table, key.value(), value.value())?);
        }
    }

    let mut state = loader.finish_at(meta.last_log_id.map_or(0, |id| id.index));
    let keys = match KeyTable::open(database) {
        // Release 0.1.0 did not create it without a key.
        Err(Failure::Database(redb::Error::TableDoesNotExist(_))) => None,
        keys => {
            let keys = keys?;
            let locks = read_locks(&transaction, &meta, &keys)?;
            let keys: Arc<dyn StoredKeys> = Arc::new(keys);
            let index = state.index();
            state.load_locks(locks);
            state.store_keys(&keys, index);
            Some((keys, index))
        }
    };
    Ok((Stored { meta, state }, keys))
}
