//! Verifies a large database while it is in use.
//!
//! redb trusts the structure of a file unless it has verified the checksums of all pages. Reading them takes seconds per
//! gigabyte, so only a small file is verified before the server starts. The pages of a large one are verified after the
//! start, as they were at the start: a read transaction prevents the database from reusing them.
//!
//! Until then, damage to a record is found by the record's own checksum, and damage to the structure may make redb panic
//! ([`super::catch_damage`]).

use std::{
    io,
    ops::Bound,
    sync::Arc,
    thread::{self, JoinHandle},
};

use redb::{BackendError, Builder, ConcurrencyMode, ReadTransaction, StorageBackend};

use super::{Failure, OpenDatabase, ReaderGuard, file::HEADER_BYTES};
use crate::raft::log::disk::Segment;

/// The size of the largest file that is verified before the start, in bytes.
pub(super) const MAX_BYTES_AT_START: u64 = 256 << 20;
/// The memory for pages, in bytes. Each is read once.
pub(super) const CACHE_BYTES: usize = 1 << 20;

/// The verification of one version of the database.
pub(super) struct Check {
    file: CheckedFile,
    database: Arc<OpenDatabase>,
    /// Keeps the pages of this version.
    _pages: (ReadTransaction, ReaderGuard),
}

impl Check {
    /// Prepares to verify the last committed version. The caller must prevent a concurrent commit.
    pub fn begin(database: &Arc<OpenDatabase>, segment: Arc<dyn Segment>) -> Result<Self, Failure> {
        let pages = database.read()?;
        let mut header = vec![0; HEADER_BYTES];
        segment.read_at(0, &mut header)?;
        Ok(Self { file: CheckedFile { header, segment }, database: database.clone(), _pages: pages })
    }

    /// Runs the check on a new thread, and ends the server if the database is damaged.
    pub fn spawn(self) -> io::Result<JoinHandle<()>> {
        let check = move || {
            let database = self.database.clone();
            if let Err(failure) = self.run() {
                database.fatal(failure);
            }
        };
        thread::Builder::new().name("check-state".into()).spawn(check)
    }

    pub fn run(self) -> Result<(), Failure> {
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        // The other modes expect that nothing writes to the file.
        builder.set_concurrency_mode(ConcurrencyMode::SingleWriter);
        builder.open_read_only_with_backend(self.file)?;
        Ok(())
    }
}

/// The file with its header at the beginning of the check.
#[derive(Debug)]
struct CheckedFile {
    header: Vec<u8>,
    segment: Arc<dyn Segment>,
}

impl StorageBackend for CheckedFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.segment.size()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let header = usize::try_from(offset).ok().and_then(|offset| self.header.get(offset..offset + out.len()));
        match header {
            Some(header) => out.copy_from_slice(header),
            None => self.segment.read_at(offset, out)?,
        }
        Ok(())
    }

    fn set_len(&self, _length: u64) -> Result<(), BackendError> {
        Err(read_only())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Err(read_only())
    }

    fn write(&self, _offset: u64, _data: &[u8]) -> Result<(), BackendError> {
        Err(read_only())
    }

    // Only this process uses the file, and the read transaction of the check does what the locks of a reader would do.

    fn try_lock_shared_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn lock_shared_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn unlock_range(&self, _start: Bound<u64>, _end: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    /// A reader asks for a range whether another version of redb uses the file, and for a single byte whether the process
    /// that writes to the file is alive.
    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        Ok(start == end)
    }
}

fn read_only() -> BackendError {
    io::Error::from(io::ErrorKind::ReadOnlyFilesystem).into()
}
