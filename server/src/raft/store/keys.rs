//! The keys as the registry's state reads them from the database, and the table of held locks.
//!
//! | table | key | value |
//! |---|---|---|
//! | `locks` | session (16 bytes), key | empty |
//! | `raft` | `locks` | the last log entry that `locks` contains, with postcard |
//!
//! `locks` repeats what the rows of keys contain, so that a start does not read all of them. The first version of these
//! tables did not have it. If that version wrote last, the log entry of `locks` differs from that of the other tables, and
//! the next start reads all keys.

use std::{collections::HashMap, fmt, iter, ops::Bound, sync::Arc};

use lictor_registry::{
    model::{
        Index, KeyValue,
        timeline::{Block, Log},
    },
    state::{HeldLock, Record, StateWithKeys, StoredKeys, Table, after_prefix},
};
use parking_lot::Mutex;
use redb::{AccessGuard, ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    Failure, OpenDatabase, RAFT, ReaderGuard, StoreError, begin, catch_damage, definition, encoded, record,
    space::{ChangeGuard, require_room},
    timeline::{self, LogTable},
};
use crate::raft::{SnapshotMeta, format};

const LOCKS: TableDefinition<'static, &'static [u8], ()> = TableDefinition::new("locks");
const LOCKS_KEY: &str = "locks";
/// The index of a prefix with at least this many keys is cached.
const CACHED_FROM_KEYS: usize = 256;
/// The most prefixes in that cache.
const MAX_CACHED_PREFIXES: usize = 4096;

/// The keys and the timeline in one version of the database.
pub(super) struct KeyTable {
    rows: ReadOnlyTable<&'static [u8], &'static [u8]>,
    pub(super) logs: [Option<LogTable>; 2],
    /// The results of [`StoredKeys::index_below`] that took long to find.
    prefix_indexes: Mutex<HashMap<SmolStr, Index>>,
    reader: ReaderGuard,
    /// Declared after the table, which must be dropped first.
    pub(super) database: Arc<OpenDatabase>,
}

impl fmt::Debug for KeyTable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("KeyTable")
    }
}

impl KeyTable {
    /// The keys in the last commit, which must contain their table.
    pub fn open(database: &Arc<OpenDatabase>) -> Result<Self, Failure> {
        let (transaction, reader) = database.read()?;
        let rows = transaction.open_table(definition(Table::Keys))?;
        let logs = [LogTable::open(&transaction, Log::Versions)?, LogTable::open(&transaction, Log::Events)?];
        Ok(Self { rows, logs, prefix_indexes: Mutex::default(), reader, database: database.clone() })
    }

    /// Converts the keys from this one on, each with its stored record.
    fn scan<T: 'static>(
        &self,
        key: &str,
        convert: fn(&[u8], &[u8]) -> Result<T, Failure>,
    ) -> Box<dyn Iterator<Item = T> + Send> {
        let mut rows = self.database.read_or_fail(|| Ok(self.rows.range_owned(key.as_bytes()..)?));
        let database = self.database.clone();
        Box::new(iter::from_fn(move || {
            database.read_or_fail(|| {
                let Some((key, row)) = rows.next().transpose()? else { return Ok(None) };
                convert(key.value(), row.value()).map(Some)
            })
        }))
    }
}

impl OpenDatabase {
    /// Ends the server if a read fails, because the caller must not take a key that cannot be read for a missing one.
    pub(super) fn read_or_fail<T>(&self, read: impl FnOnce() -> Result<T, Failure>) -> T {
        catch_damage(read).unwrap_or_else(|failure| panic!("{}", self.fatal(failure)))
    }
}

impl StoredKeys for KeyTable {
    fn get(&self, key: &str) -> Option<Arc<KeyValue>> {
        self.database.read_or_fail(|| {
            let found = self.rows.get(key.as_bytes())?;
            found.map(|row| decode(key.as_bytes(), row.value())).transpose()
        })
    }

    fn from(&self, key: &str) -> Box<dyn Iterator<Item = Arc<KeyValue>> + Send> {
        self.scan(key, decode)
    }

    fn names_from(&self, key: &str) -> Box<dyn Iterator<Item = SmolStr> + Send> {
        self.scan(key, |key, _| match std::str::from_utf8(key) {
            Ok(name) => Ok(SmolStr::new(name)),
            Err(_) => Err(Failure::Damaged(format!("the key {:?} is not UTF-8", String::from_utf8_lossy(key)))),
        })
    }

    fn index_below(&self, prefix: &str) -> Index {
        if let Some(index) = self.prefix_indexes.lock().get(prefix) {
            return *index;
        }
        let rows = self.from(prefix).take_while(|row| row.key.starts_with(prefix));
        let (count, index) = rows.fold((0, Index(0)), |(count, index), row| (count + 1, index.max(row.modify_index)));
        let mut cached = self.prefix_indexes.lock();
        if count >= CACHED_FROM_KEYS && cached.len() < MAX_CACHED_PREFIXES {
            cached.insert(prefix.into(), index);
        }
        index
    }

    fn pinned_bytes(&self) -> u64 {
        self.reader.pinned_bytes()
    }
}

fn decode(key: &[u8], stored: &[u8]) -> Result<Arc<KeyValue>, Failure> {
    match record::decode(Table::Keys, key, stored)? {
        Record::Key(row) => Ok(row),
        _ => Err(Failure::Damaged(format!("{:?} is not a key", String::from_utf8_lossy(key)))),
    }
}

/// Removes the rows of the trees that a state has deleted as a whole. Returns the bytes of their records.
pub(super) fn remove_trees(transaction: &WriteTransaction, state: &StateWithKeys) -> Result<i64, Failure> {
    // This also creates the table, which a state needs even if it is empty.
    let mut rows = transaction.open_table(definition(Table::Keys))?;
    let mut bytes = 0;
    for prefix in state.deleted_trees() {
        let end = after_prefix(prefix);
        let end = end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(end.as_bytes()));
        rows.retain_in((Bound::Included(prefix.as_bytes()), end), |_, record| {
            bytes += record.len() as i64;
            false
        })?;
    }
    Ok(bytes)
}

/// Writes the locks that differ between two states.
pub(super) fn write_locks(
    transaction: &WriteTransaction,
    new: &StateWithKeys,
    old: &StateWithKeys,
    meta: &SnapshotMeta,
) -> Result<(), Failure> {
    let mut locks = transaction.open_table(LOCKS)?;
    for ((session, key), is_held) in new.lock_edits(old) {
        let lock = [session.as_bytes(), key.as_bytes()].concat();
        if is_held {
            locks.insert(&*lock, ())?;
        } else {
            locks.remove(&*lock)?;
        }
    }
    transaction.open_table(RAFT)?.insert(LOCKS_KEY, &*encoded(&meta.last_log_id.map(format::LogId::from))?)?;
    Ok(())
}

/// The keys and the timeline of a snapshot that this server receives. They are in the database, but not committed.
pub(in crate::raft) struct IncomingKeys {
    transaction: WriteTransaction,
    locks: Vec<HeldLock>,
    /// The size of the records so far.
    bytes: u64,
    database: Arc<OpenDatabase>,
    /// An aborted transaction leaves free pages.
    _change: ChangeGuard,
}

impl IncomingKeys {
    /// Replaces all keys by those that follow.
    pub(super) fn begin(database: &Arc<OpenDatabase>, change: ChangeGuard) -> Result<Self, Failure> {
        let transaction = begin(&database.redb)?;
        clear(&transaction)?;
        timeline::clear(&transaction)?;
        Ok(Self { transaction, locks: Vec::new(), bytes: 0, database: database.clone(), _change: change })
    }

    /// Writes the next keys.
    ///
    /// # Errors
    /// [`StoreError`]. Unless the disk only lacks room for the snapshot, the server ends, because
    /// the database refuses all I/O after a failed write.
    pub fn write(&mut self, keys: Vec<Arc<KeyValue>>) -> Result<(), StoreError> {
        self.bytes += keys.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum::<u64>();
        require_room(&self.database, self.bytes)?;
        self.insert(keys).map_err(|failure| self.database.fatal(failure))
    }

    /// Writes a block of the timeline.
    ///
    /// # Errors
    /// As [`IncomingKeys::write`].
    pub fn write_block(&mut self, block: Block) -> Result<(), StoreError> {
        require_room(&self.database, self.bytes)?;
        self.bytes += timeline::insert(&self.transaction, block).map_err(|failure| self.database.fatal(failure))?;
        Ok(())
    }

    fn insert(&mut self, keys: Vec<Arc<KeyValue>>) -> Result<(), Failure> {
        let mut rows = self.transaction.open_table(definition(Table::Keys))?;
        for row in keys {
            self.locks.extend(row.session.map(|session| (session, row.key.clone())));
            let key = row.key.clone();
            rows.insert(key.as_bytes(), &*record::encode(key.as_bytes(), &Record::Key(row)))?;
        }
        Ok(())
    }

    /// The transaction, and the locks among the keys.
    pub(super) fn into_parts(self) -> (WriteTransaction, Vec<HeldLock>) {
        (self.transaction, self.locks)
    }
}

/// Deletes all keys and locks.
pub(super) fn clear(transaction: &WriteTransaction) -> Result<(), Failure> {
    transaction.delete_table(definition(Table::Keys))?;
    transaction.delete_table(LOCKS)?;
    Ok(())
}

/// Removes what 0.1.0 does not have.
#[cfg(test)]
pub(super) fn forget_locks(transaction: &WriteTransaction) -> Result<(), Failure> {
    transaction.delete_table(LOCKS)?;
    transaction.open_table(RAFT)?.remove(LOCKS_KEY)?;
    Ok(())
}

/// The locks that sessions hold. `keys` has the same version.
pub(super) fn read_locks(
    transaction: &ReadTransaction,
    meta: &SnapshotMeta,
    keys: &KeyTable,
) -> Result<Vec<HeldLock>, Failure> {
    let written = transaction.open_table(RAFT)?.get_owned(LOCKS_KEY)?;
    let current = encoded(&meta.last_log_id.map(format::LogId::from))?;
    if written.is_none_or(|written| written.value() != current) {
        let held = keys.from("").filter_map(|row| row.session.map(|session| (session, row.key.clone())));
        return Ok(held.collect());
    }
    let locks = transaction.open_table(LOCKS)?;
    let held = locks.range(..)?.map(|lock| decode_lock(&lock?.0));
    held.collect()
}

fn decode_lock(lock: &AccessGuard<'_, &'static [u8]>) -> Result<HeldLock, Failure> {
    let decoded = lock.value().split_first_chunk().and_then(|(session, key)| {
        let key = std::str::from_utf8(key).ok()?;
        Some((Uuid::from_bytes(*session), key.into()))
    });
    decoded.ok_or_else(|| Failure::Damaged("a held lock cannot be decoded".into()))
}
