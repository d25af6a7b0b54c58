//! Returns the free pages of the database to the file system, by punching holes into the file.
//!
//! redb reuses free pages, but cuts off only those at the end of the file, and its compaction needs a database without
//! readers. A hole needs no room, and does to a free page only what the next commit may do. So it disturbs no reader, and
//! a crash at any moment loses nothing.
//!
//! redb does not name its free pages, but it counts the others. It reads all pages of the last commit when it
//! opens and verifies the file, so a second instance does that, whose writes stay in memory. If the pages that it reads
//! are as many as redb counts, the rest is free. Otherwise a reader keeps an older version, and nothing is punched.

use std::{
    io, mem,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use redb::{Builder, ReadTransaction};

use super::{
    Failure, OpenDatabase, ReaderGuard, StateStore, begin,
    check::CACHE_BYTES,
    deferred::DeferredFile,
    file::{HEADER_BYTES, PAGE_BYTES, StoreFile},
};
use crate::raft::log::disk::Segment;

/// The most pages in one hole. Commits wait while it is punched.
const PAGES_PER_HOLE: usize = 4096;

/// A set of pages of the file.
#[derive(Debug, Default)]
pub(super) struct Pages(Vec<bool>);

impl Pages {
    /// Adds the pages that have these bytes.
    pub fn insert(&mut self, offset: u64, length: usize) {
        let first = (offset / PAGE_BYTES) as usize;
        let end = (offset + length as u64).div_ceil(PAGE_BYTES) as usize;
        if self.0.len() < end {
            self.0.resize(end, false);
        }
        self.0[first..end].fill(true);
    }

    fn contains(&self, page: usize) -> bool {
        self.0.get(page).is_some_and(|is_member| *is_member)
    }

    /// The number of pages, without the header.
    fn count(&self) -> u64 {
        self.0.iter().skip(1).filter(|is_member| **is_member).count() as u64
    }
}

/// One commit, whose free pages are to be found.
pub(super) struct Survey {
    version: Version,
    allocated_pages: u64,
    /// Keeps the pages of the commit.
    reader: (ReadTransaction, ReaderGuard),
}

impl StateStore {
    /// Returns false if it could not tell the free pages. Only one call may run at a time.
    pub(super) fn punch_free_pages(&self, database: &OpenDatabase) -> Result<bool, Failure> {
        self.finish_survey(database, self.begin_survey(database)?)
    }

    /// Commits wait for this part, which reads all tables once.
    pub(super) fn begin_survey(&self, database: &OpenDatabase) -> Result<Survey, Failure> {
        // Frees the pages that only wait for a commit. The second commit follows the one that redb adds to the first.
        commit_nothing(database)?;
        // A later reader might see what redb adds to the second commit, and not keep redb's own pages of that commit.
        let reader = database.read()?;
        commit_nothing(database)?;

        let transaction = begin(&database.redb)?;
        let allocated_pages = transaction.stats()?.allocated_pages();
        let version = Version::of(self.segment.clone())?;
        *self.written_pages.lock() = Pages::default();
        // Records the free pages again, which the next start needs.
        transaction.commit()?;
        Ok(Survey { version, allocated_pages, reader })
    }

    pub(super) fn finish_survey(&self, database: &OpenDatabase, survey: Survey) -> Result<bool, Failure> {
        let Survey { version, allocated_pages, reader } = survey;
        let used = version.pages()?;
        drop(reader);
        if used.count() != allocated_pages {
            return Ok(false);
        }

        let pages = (self.segment.size()? / PAGE_BYTES) as usize;
        for first in (1..pages).step_by(PAGES_PER_HOLE) {
            // Once the store is closed, the file may have another owner.
            let _not_closing = self.stored.lock();
            if database.sealed.load(Ordering::Relaxed) {
                return Err(Failure::Closed);
            }
            self.punch(first..pages.min(first + PAGES_PER_HOLE), &used)?;
        }
        Ok(true)
    }

    /// Punches those of these pages that were not `used`, and that no commit has written since.
    fn punch(&self, mut pages: Range<usize>, used: &Pages) -> io::Result<()> {
        let written = self.written_pages.lock();
        let is_free = |page: &usize| !used.contains(*page) && !written.contains(*page);
        while let Some(first) = pages.find(is_free) {
            let length = 1 + pages.by_ref().take_while(is_free).count();
            match self.segment.punch_hole(first as u64 * PAGE_BYTES, length as u64 * PAGE_BYTES) {
                // A hole may need a block for the file's extents. The next one may free some.
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {}
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    return Err(io::Error::new(io::ErrorKind::Unsupported, error));
                }
                result => result?,
            }
        }
        Ok(())
    }
}

/// A commit that does not record the free pages, so that it leaves no pages of its own to free later.
fn commit_nothing(database: &OpenDatabase) -> Result<(), Failure> {
    let mut transaction = database.redb.begin_write()?;
    transaction.set_two_phase_commit(true);
    Ok(transaction.commit()?)
}

/// The file as it is after one commit, while a reader keeps the pages of that commit. It records what is read.
#[derive(Debug)]
struct Version {
    header: Vec<u8>,
    size: u64,
    segment: Arc<dyn Segment>,
    read: Mutex<Pages>,
}

impl Version {
    /// The caller must prevent a concurrent commit.
    fn of(segment: Arc<dyn Segment>) -> io::Result<Self> {
        let mut header = vec![0; HEADER_BYTES];
        segment.read_at(0, &mut header)?;
        Ok(Self { header, size: segment.size()?, segment, read: Mutex::default() })
    }

    /// Verifies its pages, and returns them.
    fn pages(self) -> Result<Pages, Failure> {
        let version = Arc::new(self);
        let file = StoreFile::new(Arc::new(DeferredFile::new(version.clone())));
        let sealed = file.sealed();
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        let _database = builder.create_with_backend(file)?;

        // Saves the commit with which redb closes a database.
        sealed.store(true, Ordering::Relaxed);
        Ok(mem::take(&mut version.read.lock()))
    }
}

impl Segment for Version {
    fn size(&self) -> io::Result<u64> {
        Ok(self.size)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read.lock().insert(offset, into.len());
        match usize::try_from(offset).ok().and_then(|offset| self.header.get(offset..offset + into.len())) {
            Some(header) => into.copy_from_slice(header),
            None => self.segment.read_at(offset, into)?,
        }
        Ok(())
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn resize(&self, _size: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
