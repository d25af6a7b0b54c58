//! Reads a snapshot for another server from the database, in the format of `snapshot`.
//!
//! While a transfer may still read an old page, the database cannot reuse its space. Therefore a transfer ends with an
//! error once [`MAX_PINNED_BYTES`] have been written to the database since its beginning. openraft then sends a newer
//! snapshot. A record that cannot be read ends the server.

use std::{
    io::{self, Read},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use lictor_proto::frames::FrameWriter;
use lictor_registry::state::Table;
use parking_lot::Mutex;
use redb::{OwnedRange, ReadTransaction, TableError};

use super::{Failure, OpenDatabase, ReaderGuard, catch_damage, definition, record};
use crate::raft::{SnapshotMeta, snapshot};

/// The most bytes written to the database during a transfer.
const MAX_PINNED_BYTES: u64 = 4 << 30;
/// Records are encoded until this many bytes are available.
const BUFFER_BYTES: usize = 64 << 10;

/// The transfers in progress.
pub(super) struct Transfers {
    /// The number of bytes written to the database.
    written: Arc<AtomicU64>,
    active: Mutex<Vec<Transfer>>,
}

struct Transfer {
    /// The value of `written` at the beginning.
    begin: u64,
    source: Weak<Mutex<Option<Source>>>,
}

impl Transfers {
    /// `written` counts the bytes written to the database.
    pub fn new(written: Arc<AtomicU64>) -> Self {
        Self { written, active: Mutex::default() }
    }

    fn begin(&self, source: &Arc<Mutex<Option<Source>>>) {
        let mut active = self.active.lock();
        active.retain(|transfer| transfer.source.strong_count() > 0);
        active.push(Transfer { begin: self.written(), source: Arc::downgrade(source) });
    }

    /// The number of bytes written to the database.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Ends the transfers during which more than `limit` bytes were written.
    pub fn end_after(&self, limit: u64) {
        let written = self.written();
        let active = self.active.lock();
        let expensive = active.iter().filter(|transfer| written - transfer.begin > limit);
        for source in expensive.filter_map(|transfer| transfer.source.upgrade()) {
            source.lock().take();
        }
    }

    /// Ends the transfers that keep too much space from being reused.
    pub fn end_expensive(&self) {
        self.end_after(MAX_PINNED_BYTES);
    }
}

type Rows = OwnedRange<&'static [u8], &'static [u8]>;

/// What a transfer reads. Without it, the database can reuse the space.
struct Source {
    transaction: ReadTransaction,
    _reader: ReaderGuard,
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
    source: Arc<Mutex<Option<Source>>>,
    /// Declared after the source, which must be dropped first.
    database: Arc<OpenDatabase>,
}

impl StoredSnapshot {
    pub(super) fn new(
        transaction: ReadTransaction,
        reader: ReaderGuard,
        meta: &SnapshotMeta,
        database: Arc<OpenDatabase>,
        transfers: &Transfers,
    ) -> io::Result<Self> {
        let source = Source {
            transaction,
            _reader: reader,
            tables: Table::stored().collect::<Vec<_>>().into_iter(),
            rows: None,
        };
        let source = Arc::new(Mutex::new(Some(source)));
        transfers.begin(&source);
        Ok(Self { frames: snapshot::begin(Vec::new(), meta)?, source, database })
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
        let mut source = source.lock();
        while !self.ended && frames.output().len() < BUFFER_BYTES {
            let rows = source.as_mut().ok_or_else(|| io::Error::other("the snapshot was sent too slowly"))?;
            let next = catch_damage(|| rows.next(|record| frames.push(record)));
            if !next.map_err(|failure| database.fatal(failure))? {
                frames.finish()?;
                self.ended = true;
                source.take();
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
