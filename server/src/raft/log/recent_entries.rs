//! The in-memory end of the log: all entries that are not yet durable, and the most recent ones.
//!
//! Always a gapless suffix of the log. A plain data structure without I/O or locks; `super` locks it.

use std::{collections::VecDeque, ops::Range};

use openraft::{EntryPayload, entry::RaftEntry};

use crate::raft::Entry;

/// The most durable entries that are kept for followers.
const KEPT_ENTRIES: usize = 1024;
/// The most bytes that they may take.
const KEPT_BYTES: usize = 8 << 20;
/// The overhead of an entry in memory, in bytes.
const ENTRY_BYTES: usize = 128;

/// The approximate size of an entry in memory. A command counts twice, encoded and decoded.
pub(super) fn bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => ENTRY_BYTES + 2 * proposal.encoded().len(),
        EntryPayload::Blank => ENTRY_BYTES,
        EntryPayload::Membership(membership) => ENTRY_BYTES * (1 + membership.nodes().count()),
    }
}

/// A suffix of the log.
pub(super) struct Tail {
    entries: VecDeque<Entry>,
    /// The index of the first entry, or of the next one to be added.
    first: u64,
    bytes: usize,
}

impl Tail {
    /// Creates an empty tail that expects the entry `next`.
    pub fn new(next: u64) -> Self {
        Self { entries: VecDeque::new(), first: next, bytes: 0 }
    }

    /// The index of the first entry, or of the next one if the tail is empty. Earlier entries are only on the disk.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Appends the next entry.
    pub fn push(&mut self, entry: Entry) {
        if self.entries.is_empty() {
            self.first = entry.index();
        }
        self.bytes += bytes(&entry);
        self.entries.push_back(entry);
    }

    /// The entries in `range`: at most `limit` bytes, but at least one entry.
    pub fn range(&self, range: Range<u64>, limit: usize) -> Vec<Entry> {
        let start = self.offset(range.start);
        let end = self.offset(range.end);
        let mut left = limit;
        let fits = |entry: &&Entry| {
            let fits = bytes(entry) <= left || left == limit;
            left = left.saturating_sub(bytes(entry));
            fits
        };
        self.entries.range(start..end.max(start)).take_while(fits).cloned().collect()
    }

    /// Removes the entries from index `from` to the end.
    pub fn truncate(&mut self, from: u64) {
        while self.entries.back().is_some_and(|entry| entry.index() >= from) {
            let entry = self.entries.pop_back();
            entry.iter().for_each(|entry| self.forget(entry));
        }
        if self.entries.is_empty() {
            self.first = from;
        }
    }

    /// Removes the entries up to and including index `upto`.
    pub fn purge(&mut self, upto: u64) {
        while self.entries.front().is_some_and(|entry| entry.index() <= upto) {
            self.pop_front();
        }
        self.first = self.first.max(upto + 1);
    }

    /// Evicts the oldest entries while the tail exceeds its limits. Only entries before `durable` may go.
    pub fn evict(&mut self, durable: u64) {
        while self.first < durable && (self.entries.len() > KEPT_ENTRIES || self.bytes > KEPT_BYTES) {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.first = entry.index() + 1;
            self.forget(&entry);
        }
    }

    fn forget(&mut self, entry: &Entry) {
        self.bytes -= bytes(entry);
    }

    fn offset(&self, index: u64) -> usize {
        let offset = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        offset.min(self.entries.len())
    }
}
