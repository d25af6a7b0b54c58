//! The timeline as the registry's state reads it from the database.
//!
//! | table | key | value |
//! |---|---|---|
//! | `raft` | `versions`, `events` | the bytes of all records in the table of this name, 8 bytes, little-endian |

use std::iter;

use lictor_registry::{
    model::{
        Index,
        timeline::{Block, Log, Place},
    },
    state::{Record, StoredTimeline, Table},
};
use memchr::memmem::Finder;
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, TableError, WriteTransaction};

use super::{Failure, RAFT, definition, keys::KeyTable, record};

/// A log in one version of the database.
pub(super) struct LogTable {
    blocks: ReadOnlyTable<&'static [u8], &'static [u8]>,
    bytes: u64,
}

impl LogTable {
    /// `None` if the log has never had an entry.
    pub fn open(transaction: &ReadTransaction, log: Log) -> Result<Option<Self>, Failure> {
        let blocks = match transaction.open_table(definition(log.table())) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            blocks => blocks?,
        };
        Ok(Some(Self { blocks, bytes: read_bytes(&transaction.open_table(RAFT)?, log.table())? }))
    }
}

impl StoredTimeline for KeyTable {
    fn blocks(&self, log: Log, from: Place, after: Index, text: &str) -> Box<dyn Iterator<Item = Block> + Send> {
        let Some(table) = &self.logs[log as usize] else { return Box::new(iter::empty()) };
        let mut rows = self.database.read_or_fail(|| Ok(table.blocks.range_owned(..=&from.to_bytes()[..])?));
        let database = self.database.clone();
        let text = Finder::new(text).into_owned();
        let mut has_ended = false;
        Box::new(iter::from_fn(move || {
            database.read_or_fail(|| {
                while !has_ended && let Some((key, stored)) = rows.next_back().transpose()? {
                    let key = key.value();
                    let stored = stored.value();
                    has_ended = place(key)?.index <= after;
                    // Protobuf has keys as they are, and searching is many times faster than decoding.
                    if text.find(record::content(log.table(), key, stored)?).is_some() {
                        let Record::Timeline(block) = record::decode(log.table(), key, stored)? else {
                            return Err(Failure::Damaged(format!("a record of {} is no block", log.as_str())));
                        };
                        return Ok(Some(block));
                    }
                }
                Ok(None)
            })
        }))
    }

    fn block_sizes(&self, log: Log) -> Box<dyn Iterator<Item = (Place, u64)> + Send> {
        let Some(table) = &self.logs[log as usize] else { return Box::new(iter::empty()) };
        let mut rows = self.database.read_or_fail(|| Ok(table.blocks.range_owned(..)?));
        let database = self.database.clone();
        Box::new(iter::from_fn(move || {
            database.read_or_fail(|| {
                let Some((key, stored)) = rows.next().transpose()? else { return Ok(None) };
                Ok(Some((place(key.value())?, stored.value().len() as u64)))
            })
        }))
    }

    fn bytes(&self, log: Log) -> u64 {
        self.logs[log as usize].as_ref().map_or(0, |table| table.bytes)
    }
}

fn place(key: &[u8]) -> Result<Place, Failure> {
    Place::from_bytes(key).ok_or_else(|| Failure::Damaged(format!("{key:?} is not the key of a block")))
}

fn read_bytes(raft: &impl ReadableTable<&'static str, &'static [u8]>, table: Table) -> Result<u64, Failure> {
    Ok(raft.get(table.name())?.and_then(|bytes| bytes.value().try_into().ok()).map_or(0, u64::from_le_bytes))
}

/// Adds to the size of a table, if it is a log.
pub(super) fn count_bytes(transaction: &WriteTransaction, table: Table, growth: i64) -> Result<(), Failure> {
    if Log::ALL.iter().any(|log| log.table() == table) {
        let mut raft = transaction.open_table(RAFT)?;
        let bytes = read_bytes(&raft, table)?.saturating_add_signed(growth);
        raft.insert(table.name(), &bytes.to_le_bytes()[..])?;
    }
    Ok(())
}

/// Writes a new block, and returns its size.
pub(super) fn insert(transaction: &WriteTransaction, block: Block) -> Result<u64, Failure> {
    let table = block.log().table();
    let key = block.place().to_bytes();
    let stored = record::encode(&key, &Record::Timeline(block));
    transaction.open_table(definition(table))?.insert(&key[..], &*stored)?;
    count_bytes(transaction, table, stored.len() as i64)?;
    Ok(stored.len() as u64)
}

/// Deletes all entries.
pub(super) fn clear(transaction: &WriteTransaction) -> Result<(), Failure> {
    for log in Log::ALL {
        transaction.delete_table(definition(log.table()))?;
        transaction.open_table(RAFT)?.remove(log.table().name())?;
    }
    Ok(())
}
