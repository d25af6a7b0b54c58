//! Returns the free pages of the database to the file system, by punching holes into the file.
//!
//! redb reuses free pages, but cuts off only those at the end of the file, and its compaction needs a database without
//! readers. A hole needs no room, and does to a free page only what the next commit may do. So it disturbs no reader, and
//! a crash at any moment loses nothing.
//!
//! redb does not name its free pages, but it counts the others. A [`Check`] reads all pages of the last commit. If they
//! are as many as redb counts, the rest is free. Otherwise a reader keeps an older version, and nothing is punched.

use std::{
    io,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use super::{Failure, OpenDatabase, StateStore, begin, check::Check, file::PAGE_BYTES};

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
    pub fn count(&self) -> u64 {
        self.0.iter().skip(1).filter(|is_member| **is_member).count() as u64
    }
}

impl StateStore {
    /// Returns false if it could not tell the free pages. No other [`Check`] may be running.
    pub(super) fn punch_free_pages(&self, database: &Arc<OpenDatabase>) -> Result<bool, Failure> {
        // Frees the pages that only wait for a commit. The second commit follows the one that redb adds to the first.
        for _ in 0..2 {
            let mut transaction = database.redb.begin_write()?;
            transaction.set_two_phase_commit(true);
            transaction.commit()?;
        }

        let transaction = begin(&database.redb)?;
        let allocated_pages = transaction.stats()?.allocated_pages();
        let check = Check::begin(database, self.segment.clone())?;
        *self.written_pages.lock() = Pages::default();
        // Records the free pages again, which the next start needs.
        transaction.commit()?;

        let used = check.run()?;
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
            self.segment.punch_hole(first as u64 * PAGE_BYTES, length as u64 * PAGE_BYTES)?;
        }
        Ok(())
    }
}
