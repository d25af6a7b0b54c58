//! Returns the free space of the database to the file system.
//!
//! A commit reuses free pages, but cuts off only those at the end of the file. redb can move the others only while nothing
//! reads the database, which is the case at the start.

use lictor_registry::state::Table;
use redb::{CompactionMode, Database, ReadableDatabase, ReadableTable, TableError};

use super::{Failure, begin, definition, read_meta};

/// A smaller file is never compacted, in bytes.
const MIN_BYTES: u64 = 16 << 20;
/// A file is compacted if it has this many times the size of its records. Up to five times is normal: pages are half
/// full, and the length of the file doubles when it grows.
const MAX_RATIO: u64 = 8;

/// Whether a file of this length is mostly free. Reads records only until the answer is known.
pub(super) fn is_needed(database: &Database, file_bytes: u64) -> Result<bool, Failure> {
    let transaction = database.begin_read()?;
    if file_bytes < MIN_BYTES || read_meta(&transaction)?.is_none() {
        return Ok(false);
    }
    let mut record_bytes = 0;
    for table in Table::stored() {
        let rows = match transaction.open_table(definition(table)) {
            Err(TableError::TableDoesNotExist(_)) => continue,
            rows => rows?,
        };
        for row in rows.range(..)? {
            let (key, value) = row?;
            record_bytes += (key.value().len() + value.value().len()) as u64;
            if record_bytes > file_bytes / MAX_RATIO {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Compacts a verified database. A crash during the compaction loses nothing.
pub(super) fn run(database: &mut Database) -> Result<(), Failure> {
    database.compact(CompactionMode::Maximum)?;
    // The commits of a compaction do not record the free pages, which the next start needs.
    Ok(begin(database)?.commit()?)
}
