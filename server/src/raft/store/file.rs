//! The storage of the database: one file, or memory.
//!
//! A commit can write hundreds of megabytes. If they were synced together, the log's next sync would wait for all of
//! them, and with it every write to the registry. Therefore the file is also synced after every [`PIECE_BYTES`].

use std::{
    fs::File,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use lictor_sys::durable_files;
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::free_pages::Pages;
use crate::raft::log::disk::Segment;
#[cfg(test)]
use crate::raft::log::simulated;

/// The most bytes written since the last sync.
const PIECE_BYTES: u64 = 2 << 20;
/// The size of the magic number, which redb writes last when it creates a database.
const MAGIC_BYTES: usize = 9;
/// The size of the page with redb's header, which refers to the last committed pages.
pub(super) const HEADER_BYTES: usize = 4096;
/// The size of the smallest page. All others are multiples of it.
pub(super) const PAGE_BYTES: u64 = 4096;
/// More than the size of a new database.
const MAX_NEW_BYTES: usize = 2 << 20;

/// Opens the file, or memory.
pub(super) fn open(path: Option<&Path>) -> io::Result<Arc<dyn Segment>> {
    let Some(path) = path else { return Ok(Arc::new(Mutex::new(Vec::<u8>::new()))) };
    #[cfg(test)]
    if let Some(segment) = simulated::state_file(path)? {
        return Ok(segment);
    }
    let is_new = !path.exists();
    let file = durable_files::open_or_create(path, File::options().read(true).write(true))?;
    if is_new && let Some(directory) = path.parent() {
        durable_files::sync_directory(directory)?;
    }
    Ok(Arc::new(file))
}

/// Empties the file if a crash has interrupted the creation of the database: it has no magic number, and nothing but a
/// header. A file with any other content is left alone.
pub(super) fn discard_unfinished(segment: &dyn Segment) -> io::Result<()> {
    let size = usize::try_from(segment.size()?).ok().filter(|size| (1..=MAX_NEW_BYTES).contains(size));
    let Some(size) = size else { return Ok(()) };
    let mut content = vec![0; size];
    segment.read_at(0, &mut content)?;
    let mut outside_header = content.iter().take(MAGIC_BYTES).chain(content.iter().skip(HEADER_BYTES));
    if outside_header.all(|byte| *byte == 0) { segment.resize(0) } else { Ok(()) }
}

/// The file, for redb.
#[derive(Debug)]
pub(super) struct StoreFile {
    segment: Arc<dyn Segment>,
    written: Arc<AtomicU64>,
    written_pages: Arc<Mutex<Pages>>,
    sealed: Arc<AtomicBool>,
}

impl StoreFile {
    pub fn new(segment: Arc<dyn Segment>) -> Self {
        Self { segment, written: Arc::default(), written_pages: Arc::default(), sealed: Arc::default() }
    }

    /// The number of bytes written since the file was opened.
    pub fn written(&self) -> Arc<AtomicU64> {
        self.written.clone()
    }

    /// Each page is added to this set before it is written.
    pub fn written_pages(&self) -> Arc<Mutex<Pages>> {
        self.written_pages.clone()
    }

    /// Set this to refuse all further changes: the file may be opened again while states still read from it.
    pub fn sealed(&self) -> Arc<AtomicBool> {
        self.sealed.clone()
    }

    fn check_open(&self) -> io::Result<()> {
        if self.sealed.load(Ordering::Relaxed) { Err(io::Error::other("the server is stopping")) } else { Ok(()) }
    }
}

impl StorageBackend for StoreFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.segment.size()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.segment.read_at(offset, out)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.check_open()?;
        Ok(self.segment.resize(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.check_open()?;
        Ok(self.segment.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check_open()?;
        self.written_pages.lock().insert(offset, data.len());
        self.segment.write_at(offset, data)?;
        let length = data.len() as u64;
        let before = self.written.fetch_add(length, Ordering::Relaxed);
        if before / PIECE_BYTES != (before + length) / PIECE_BYTES {
            self.segment.sync()?;
        }
        Ok(())
    }
}
