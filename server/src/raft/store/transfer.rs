//! Reads a snapshot for another server from the database, in the format of `snapshot`.
//!
//! A snapshot keeps its version of the database until it has been read or dropped. A record that cannot be read ends the server.

use std::{
    io::{self, Read},
    sync::Arc,
};

use lictor_proto::frames::FrameWriter;
use lictor_registry::state::Table;
use redb::{OwnedRange, ReadTransaction, TableError};

use super::{Failure, OpenDatabase, ReaderGuard, catch_damage, definition, record};
use crate::raft::{SnapshotMeta, snapshot};

/// Records are encoded until this many bytes are available.
const BUFFER_BYTES: usize = 64 << 10;

type Rows = OwnedRange<&'static [u8], &'static [u8]>;

/// The records of one version.
struct Source {
    transaction: ReadTransaction,
    reader: ReaderGuard,
    tables: std::vec::IntoIter<Table>,
    /// The rest of the current table.
    rows: Option<(Table, Rows)>,
}

impl Source {
    /// Passes the next record to `take`. Returns false at the end.
    fn next(&mut self, take: impl FnOnce(&[u8]) -> io::Result<()>) -> Result<bool, Failure> {
        loop {
            if let Some((table, rows)) = &mut self.rows
                && let Some(row) = rows.next()
            {
                let (key, value) = row?;
                take(record::content(*table, key.value(), value.value())?)?;
                return Ok(true);
            }
            let Some(table) = self.tables.next() else { return Ok(false) };
            self.rows = match self.transaction.open_table(definition(table)) {
                Err(TableError::TableDoesNotExist(_)) => None,
                rows => Some((table, rows?.range_owned(..)?)),
            };
        }
    }
}

/// A committed state, to be sent to another server.
pub(in crate::raft) struct StoredSnapshot {
    frames: FrameWriter<Vec<u8>>,
    source: Box<Source>,
    /// Declared after the source, which must be dropped first.
    database: Arc<OpenDatabase>,
}

impl StoredSnapshot {
    pub(super) fn new(
        transaction: ReadTransaction,
        reader: ReaderGuard,
        meta: &SnapshotMeta,
        database: Arc<OpenDatabase>,
    ) -> io::Result<Self> {
        let tables = Table::stored().collect::<Vec<_>>().into_iter();
        let source = Box::new(Source { transaction, reader, tables, rows: None });
        Ok(Self { frames: snapshot::begin(Vec::new(), meta)?, source, database })
    }

    /// Returns a function that tells how much space this version may cost by now. Drop it together with the snapshot.
    pub fn pinned_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        let reader = self.source.reader.clone();
        move || reader.pinned_bytes()
    }

    /// Reads the snapshot from the beginning.
    pub fn read(self) -> impl Read + Send {
        SnapshotReader { snapshot: self, position: 0, ended: false }
    }
}

struct SnapshotReader {
    snapshot: StoredSnapshot,
    /// The number of bytes already read from the buffer.
    position: usize,
    ended: bool,
}

impl SnapshotReader {
    fn fill(&mut self) -> io::Result<()> {
        let StoredSnapshot { frames, source, database } = &mut self.snapshot;
        frames.output().clear();
        self.position = 0;
        while !self.ended && frames.output().len() < BUFFER_BYTES {
            let next = catch_damage(|| source.next(|record| frames.push(record)));
            if !next.map_err(|failure| database.fatal(failure))? {
                frames.finish()?;
                self.ended = true;
            }
        }
        Ok(())
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.position == self.snapshot.frames.output().len() && !self.ended {
            self.fill()?;
        }
        let available = &self.snapshot.frames.output()[self.position..];
        let length = available.len().min(into.len());
        into[..length].copy_from_slice(&available[..length]);
        self.position += length;
        Ok(length)
    }
}
