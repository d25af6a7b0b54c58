//! The entries of both logs: those on disk, and in memory those appended since.
//!
//! The database has [`Block`]s of entries, because a row for each would cost more than the write that it records. Each
//! commit packs the recent entries, so servers have the same entries in different blocks. As with keys, a state refers
//! to one version of the database.
//!
//! The logs have no index, because an index by key would cost each write a random page of the database. Readers scan
//! instead, and search a block for their key before they decode it.
//!
//! A tree that is deleted as a whole is one item in memory: the rows of all keys just before the deletion, which costs
//! a few reference counts. Its entries are read from there until a commit has written them.

use std::{fmt, iter, sync::Arc};

use imbl::Vector;
use smol_str::SmolStr;

use crate::{
    model::{
        Index,
        timeline::{Block, Content, Entry, Exclusions, KeyOperation, Log, Past, Place, Stamp, Version},
    },
    state::keys::rows::KeyRows,
};

/// The size at which a block is full, in bytes. The database rounds sizes up to a power of two.
const BLOCK_BYTES: usize = 63 << 10;
/// The most bytes that an entry has in a block in addition to its texts.
const STORED_ENTRY_BYTES: usize = 48;
/// The most bytes that an entry's author has in addition to its texts.
const STORED_AUTHOR_BYTES: usize = 32;
/// The estimated memory of a recent entry in addition to its stored size.
const MEMORY_BYTES: usize = 320;
/// The difference between the numbers of two items of a command. The entries of a tree have those in between.
const NUMBERS_PER_ITEM: u64 = 1 << 32;

/// The timeline in one version of a database. The methods do not fail, like those of `StoredKeys`.
pub trait StoredTimeline: fmt::Debug + Send + Sync {
    /// The blocks that have the entries from a place back to those after an index, the newest first. May omit blocks in
    /// which no key contains `text`.
    fn blocks(&self, log: Log, from: Place, after: Index, text: &str) -> Box<dyn Iterator<Item = Block> + Send>;

    /// The place and the bytes of each block, the oldest first.
    fn block_sizes(&self, log: Log) -> Box<dyn Iterator<Item = (Place, u64)> + Send>;

    /// The bytes of all blocks.
    fn bytes(&self, log: Log) -> u64;
}

/// Both logs.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Logs {
    pub(super) stored: Option<Arc<dyn StoredTimeline>>,
    /// The index of the state whose entries `stored` has.
    pub(super) stored_at: Index,
    /// The later items of each log, the oldest first.
    recent: [Vector<Arc<Item>>; 2],
    /// Their estimated stored size in bytes, without that of trees.
    recent_bytes: [usize; 2],
    /// The sum of that size over all entries that this process has appended.
    pub(super) appended_bytes: u64,
    /// The index at which all entries were loaded into memory. A database of an earlier state does not match them.
    pub loaded: Index,
}

#[derive(Debug)]
enum Item {
    Entry(Entry),
    /// Its entries have the numbers from `number` on.
    Tree {
        stamp: Arc<Stamp>,
        number: u64,
        tree: Box<TreeSnapshot>,
    },
}

/// The keys with a prefix, just before their deletion.
#[derive(Debug)]
pub(super) struct TreeSnapshot {
    pub prefix: SmolStr,
    pub rows: KeyRows,
    pub exclusions: Arc<Exclusions>,
}

impl Item {
    fn stamp_and_number(&self) -> (&Arc<Stamp>, u64) {
        match self {
            Self::Entry(entry) => (&entry.stamp, entry.number),
            Self::Tree { stamp, number, .. } => (stamp, *number),
        }
    }

    fn index(&self) -> Index {
        self.stamp_and_number().0.at.index
    }

    fn bytes(&self) -> usize {
        if let Self::Entry(entry) = self { stored_bytes(entry, None) } else { 0 }
    }

    /// Its entries, the newest first. For a tree, that is the order of the keys.
    fn entries(&self) -> impl Iterator<Item = Entry> + Send {
        let (entry, tree) = match self {
            Self::Entry(entry) => (Some(entry.clone()), None),
            Self::Tree { stamp, number: lowest, tree } => {
                let rows = tree.rows.below(&tree.prefix).filter(|row| !tree.exclusions.has(&row.key));
                let numbers = (*lowest..lowest + NUMBERS_PER_ITEM).rev();
                let entries = rows.zip(numbers).map(|(row, number)| {
                    let key = row.key.clone();
                    let former = tree.exclusions.past(Some(row));
                    let version = Version { key, operation: KeyOperation::DeleteTree, former };
                    Entry { stamp: stamp.clone(), number, content: Content::Version(version) }
                });
                (None, Some(Box::new(entries)))
            }
        };
        entry.into_iter().chain(tree.into_iter().flatten())
    }
}

impl Logs {
    /// The estimated memory of the recent entries, in bytes.
    pub fn memory(&self) -> usize {
        self.recent.iter().zip(self.recent_bytes).map(|(items, bytes)| items.len() * MEMORY_BYTES + bytes).sum()
    }

    /// The stored size of a log once it is committed, in bytes.
    pub(super) fn bytes(&self, log: Log) -> u64 {
        self.stored.as_deref().map_or(0, |stored| stored.bytes(log)) + self.recent_bytes[log as usize] as u64
    }

    /// The parts of a log, the oldest first: the index at which each begins, and its share of [`Logs::bytes`].
    pub(super) fn sizes(&self, log: Log) -> impl Iterator<Item = (Index, u64)> {
        let stored = self.stored.as_deref().into_iter().flat_map(move |stored| stored.block_sizes(log));
        let recent = self.recent[log as usize].iter().map(|item| (item.index(), item.bytes() as u64));
        stored.map(|(place, bytes)| (place.index, bytes)).chain(recent)
    }

    /// The entries from a place back to those after an index, the newest first. May omit entries without `text` in
    /// their key.
    pub(super) fn entries<'a>(
        &'a self,
        log: Log,
        from: Place,
        after: Index,
        text: &'a str,
    ) -> impl Iterator<Item = Entry> + Send + 'a {
        let stored = self.stored.as_deref().filter(|_| after < self.stored_at);
        let blocks = stored.into_iter().flat_map(move |stored| stored.blocks(log, from, after, text));
        let stored = blocks.flat_map(|block| (0..block.entries().len()).map(move |at| block.entries()[at].clone()));
        let stored = stored.skip_while(move |entry| entry.place() > from);
        self.recent(log, from, after).chain(stored.take_while(move |entry| entry.stamp.at.index > after))
    }

    /// Those of [`Logs::entries`] that are not stored.
    pub(super) fn recent(&self, log: Log, from: Place, after: Index) -> impl Iterator<Item = Entry> + Send {
        let items = &self.recent[log as usize];
        let items = (count_up_to(items, after)..count_up_to(items, from.index)).rev().map(|at| &items[at]);
        items.flat_map(|item| item.entries()).skip_while(move |entry| entry.place() > from)
    }

    /// The stamp and the number for the next item of the command with this index, if it has an item already.
    pub(super) fn continuation(&self, log: Log, index: Index) -> Option<(Arc<Stamp>, u64)> {
        let (stamp, number) = self.recent[log as usize].back()?.stamp_and_number();
        (stamp.at.index == index).then(|| (stamp.clone(), number + NUMBERS_PER_ITEM))
    }

    pub(super) fn push(&mut self, entry: Entry) {
        let log = entry.log() as usize;
        let item = Item::Entry(entry);
        let bytes = item.bytes();
        self.recent_bytes[log] += bytes;
        self.appended_bytes += bytes as u64;
        self.recent[log].push_back(Arc::new(item));
    }

    pub(super) fn push_tree(&mut self, stamp: Arc<Stamp>, number: u64, tree: TreeSnapshot) {
        self.recent[Log::Versions as usize].push_back(Arc::new(Item::Tree { stamp, number, tree: Box::new(tree) }));
    }

    /// Loads the entries of a block into memory. The blocks of a log must come in ascending or in descending order.
    pub fn load(&mut self, block: &Block) {
        let log = block.log() as usize;
        let items: Vector<_> = block.entries().iter().rev().map(|entry| Arc::new(Item::Entry(entry.clone()))).collect();
        self.recent_bytes[log] += items.iter().map(|item| item.bytes()).sum::<usize>();

        let present = std::mem::take(&mut self.recent[log]);
        let place = block.place();
        let last = present.back().map(|item| (item.index(), item.stamp_and_number().1));
        self.recent[log] = if last < Some((place.index, place.number)) { present + items } else { items + present };
    }

    /// Uses the entries in `stored`, which has those of this state's lineage at the index `at`. Keeps only later ones
    /// in memory. Does nothing if the entries were loaded after that.
    pub fn store(&mut self, stored: Arc<dyn StoredTimeline>, at: Index) {
        if self.loaded > at || self.stored.as_ref().is_some_and(|current| Arc::ptr_eq(current, &stored)) {
            return;
        }
        for (items, bytes) in self.recent.iter_mut().zip(&mut self.recent_bytes) {
            *items = items.skip(count_up_to(items, at)).into_iter().collect();
            *bytes = items.iter().map(|item| item.bytes()).sum();
        }
        self.stored = Some(stored);
        self.stored_at = at;
    }
}

/// The number of items up to an index.
fn count_up_to(items: &Vector<Arc<Item>>, index: Index) -> usize {
    let (Ok(count) | Err(count)) =
        items.binary_search_by(|item| item.index().cmp(&index).then(std::cmp::Ordering::Less));
    count
}

/// Packs entries of one log into blocks. Both have the newest first.
pub(super) fn pack(entries: impl Iterator<Item = Entry>) -> impl Iterator<Item = Block> {
    let mut entries = entries.peekable();
    iter::from_fn(move || {
        let mut block = Vec::new();
        let mut bytes = 0;
        while let Some(entry) = entries.next_if(|entry| {
            bytes += stored_bytes(entry, block.last());
            block.is_empty() || bytes <= BLOCK_BYTES
        }) {
            block.push(entry);
        }
        Block::new(block)
    })
}

/// The estimated size of an entry in a block. It has its author only if that differs from the previous entry's.
fn stored_bytes(entry: &Entry, previous: Option<&Entry>) -> usize {
    let Stamp { author, description, .. } = &*entry.stamp;
    let author = match previous.is_some_and(|previous| previous.stamp.has_author_of(&entry.stamp)) {
        true => 0,
        false => STORED_AUTHOR_BYTES + author.sender.node.len() + description.len(),
    };
    let content = match &entry.content {
        Content::Version(Version { key, former: Past::Row(row), .. }) => key.len() + row.value.len(),
        Content::Version(version) => version.key.len(),
        Content::Event(event) => {
            let texts: [&str; 6] =
                [&event.node, &event.service, &event.service_id, &event.id, &event.name, &event.detail];
            texts.iter().map(|text| text.len() + 2).sum::<usize>() + STORED_AUTHOR_BYTES
        }
    };
    STORED_ENTRY_BYTES + author + content
}
