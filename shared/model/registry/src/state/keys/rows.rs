//! The rows of keys: those on disk, and in memory those that changed since.
//!
//! A server has its keys in a database ([`StoredKeys`]), because there may be millions, most of them rarely used. The
//! catalog is all in memory, so lookups of services never wait for a disk. Changed rows stay in memory until the
//! database contains them; [`KeyRows::store`] then replaces them by the new version of the database. A version never
//! changes, so neither does a state that refers to it. Without a database, all rows are in memory.
//!
//! A deleted tree is one entry in memory, however many keys it had. It hides the rows written before it, until a
//! commit of the database has removed them.
//!
//! While a version is in use, the database can reuse no space that later writes free. So most readers get a state whose
//! rows are detached (`StateWithKeys::without_keys`).

use std::{
    iter::{self, Peekable},
    sync::Arc,
};

use imbl::OrdMap;
use smol_str::SmolStr;

use crate::model::{Index, KeyValue};
use crate::state::{StoredTimeline, common_prefix};

/// One version of a database of keys, which also has the timeline.
///
/// The methods do not fail: a server cannot continue with keys that it cannot read, so an implementation ends it.
pub trait StoredKeys: StoredTimeline {
    /// The row of this key.
    fn get(&self, key: &str) -> Option<Arc<KeyValue>>;

    /// The rows from this key on, in byte order.
    fn from(&self, key: &str) -> Box<dyn Iterator<Item = Arc<KeyValue>> + Send>;

    /// The keys from this one on, in byte order. Decodes no rows.
    fn names_from(&self, key: &str) -> Box<dyn Iterator<Item = SmolStr> + Send>;

    /// The highest index of a row with this prefix; 0 without one. May read all of these rows.
    fn index_below(&self, prefix: &str) -> Index;

    /// The bytes written to the database since this version. Keeping the version costs at most that much space.
    fn pinned_bytes(&self) -> u64;
}

/// The first text that sorts after all texts with this prefix. `None` if no text does.
pub fn after_prefix(prefix: &str) -> Option<String> {
    prefix.char_indices().rev().find_map(|(at, last)| {
        let next = (last..=char::MAX).nth(1)?;
        Some(format!("{}{next}", &prefix[..at]))
    })
}

/// What a scan returns for each key: its row, or only its name.
pub(in crate::state) trait Scanned: Sized + 'static {
    fn key(&self) -> &SmolStr;
    fn of_row(row: &Arc<KeyValue>) -> Self;
    fn stored_from(stored: &dyn StoredKeys, key: &str) -> Box<dyn Iterator<Item = Self> + Send>;
}

impl Scanned for Arc<KeyValue> {
    fn key(&self) -> &SmolStr {
        &self.key
    }

    fn of_row(row: &Arc<KeyValue>) -> Self {
        row.clone()
    }

    fn stored_from(stored: &dyn StoredKeys, key: &str) -> Box<dyn Iterator<Item = Self> + Send> {
        stored.from(key)
    }
}

impl Scanned for SmolStr {
    fn key(&self) -> &SmolStr {
        self
    }

    fn of_row(row: &Arc<KeyValue>) -> Self {
        row.key.clone()
    }

    fn stored_from(stored: &dyn StoredKeys, key: &str) -> Box<dyn Iterator<Item = Self> + Send> {
        stored.names_from(key)
    }
}

/// The estimated memory of a changed row in addition to its key and its value.
const ROW_BYTES: usize = 256;

#[derive(Clone, Debug, Default)]
pub(in crate::state) struct KeyRows {
    stored: Option<Arc<dyn StoredKeys>>,
    /// The index of the state whose rows `stored` has.
    stored_at: Index,
    pub changed: OrdMap<SmolStr, ChangedKey>,
    /// The estimated memory of all rows inserted into `changed`, including replaced ones.
    pub changed_bytes: usize,
    /// The trees deleted after the stored version, by prefix. A tree is newer than the trees around it.
    pub deleted_trees: OrdMap<SmolStr, DeletedTree>,
    /// Grows with each deleted tree. It orders the changes within a transaction, which have the same index.
    generation: u64,
    /// The index at which all rows were loaded into memory. A database of an earlier state does not match them.
    pub loaded: Index,
    /// Whether the rows exist, but cannot be read through this state. Only `State::index_of` needs to know.
    pub is_detached: bool,
}

/// A row that differs from the one on disk.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::state) struct ChangedKey {
    /// The state's index when the row changed.
    at: Index,
    generation: u64,
    /// `None` if the key was deleted.
    pub row: Option<Arc<KeyValue>>,
}

/// The deletion of all keys with a prefix.
#[derive(Clone, Copy, Debug)]
pub(in crate::state) struct DeletedTree {
    /// The state's index at the deletion.
    at: Index,
    /// The first generation of changes that the deletion does not affect.
    generation: u64,
}

impl ChangedKey {
    fn bytes(&self) -> usize {
        ROW_BYTES + self.row.as_ref().map_or(0, |row| row.key.len() + row.value.len())
    }
}

impl KeyRows {
    /// Drops the references to all rows.
    pub fn detach(&mut self) {
        let has_rows = self.is_detached || self.stored.is_some() || !self.changed.is_empty();
        *self = Self { is_detached: has_rows, ..Self::default() };
    }

    /// The row of this key.
    pub fn get(&self, key: &str) -> Option<Arc<KeyValue>> {
        match self.changed.get(key) {
            Some(changed) => changed.row.clone().filter(|_| !self.is_hidden(key, changed)),
            None if self.deleted_tree_of(key).is_some() => None,
            None => self.stored.as_deref()?.get(key),
        }
    }

    /// The latest deleted tree that contains this key.
    fn deleted_tree_of(&self, key: &str) -> Option<(&SmolStr, &DeletedTree)> {
        let mut longest = key;
        loop {
            let (prefix, tree) = self.deleted_trees.get_prev(longest)?;
            if key.starts_with(prefix.as_str()) {
                return Some((prefix, tree));
            }
            longest = common_prefix(key, prefix);
        }
    }

    /// Whether a tree with this key was deleted after the change.
    pub fn is_hidden(&self, key: &str, changed: &ChangedKey) -> bool {
        self.deleted_tree_of(key).is_some_and(|(_, tree)| tree.generation > changed.generation)
    }

    fn changed_from<'a>(
        &'a self,
        prefix: &'a str,
        start: &'a str,
    ) -> impl Iterator<Item = (&'a SmolStr, &'a ChangedKey)> {
        let changed = self.changed.range(SmolStr::new(start)..).take_while(move |(key, _)| key.starts_with(prefix));
        changed.filter(move |(key, changed)| !self.is_hidden(key, changed))
    }

    /// The stored keys outside of deleted trees. Each such tree costs one search.
    fn stored_from<'a, T: Scanned>(&'a self, prefix: &'a str, start: &'a str) -> impl Iterator<Item = T> + 'a {
        let seek = move |key: &str| self.stored.as_deref().map(|stored| T::stored_from(stored, key));
        let mut rest = seek(start);
        iter::from_fn(move || {
            loop {
                let next = rest.as_mut()?.next().filter(|next| next.key().starts_with(prefix))?;
                let Some((tree, _)) = self.deleted_tree_of(next.key()) else { return Some(next) };
                rest = after_prefix(tree).and_then(|key| seek(&key));
            }
        })
    }

    /// The index of the last change of the keys with this prefix. `deleted` is at least the index of their last
    /// deletion.
    pub fn index_below(&self, prefix: &str, deleted: Index) -> Index {
        let changed = self.changed_from(prefix, prefix).filter_map(|(_, changed)| changed.row.as_ref());
        let latest = changed.map(|row| row.modify_index).fold(deleted, Index::max);
        // Stored rows are read only if none of them was replaced or deleted since.
        let stored = self.stored.as_deref().filter(|_| latest < self.stored_at);
        stored.map_or(latest, |stored| stored.index_below(prefix).max(latest))
    }

    /// The rows whose keys start with `prefix`, in byte order.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Arc<KeyValue>> + 'a {
        self.scan(prefix, prefix)
    }

    /// The keys with this prefix from `start` on, in byte order. `start` must not sort before the prefix.
    pub fn scan<'a, T: Scanned>(&'a self, prefix: &'a str, start: &'a str) -> impl Iterator<Item = T> + 'a {
        Merged {
            changed: self.changed_from(prefix, start).peekable(),
            stored: self.stored_from::<T>(prefix, start).peekable(),
        }
    }

    /// The keys that start with `prefix`, in byte order. Decodes no rows.
    pub fn names_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = SmolStr> + 'a {
        self.scan(prefix, prefix)
    }

    /// Inserts a row at this index of the state.
    pub fn insert(&mut self, row: Arc<KeyValue>, at: Index) {
        self.change(row.key.clone(), ChangedKey { at, generation: self.generation, row: Some(row) });
    }

    /// Removes a row at this index of the state. The deletion is kept even if no row is on disk, because a database may
    /// be storing an earlier state.
    pub fn remove(&mut self, key: &SmolStr, at: Index) {
        self.change(key.clone(), ChangedKey { at, generation: self.generation, row: None });
    }

    /// Removes all rows with this prefix at this index of the state. The cost does not depend on their number.
    pub fn remove_tree(&mut self, prefix: &SmolStr, at: Index) {
        let inner = self.deleted_trees.range(prefix.clone()..).map(|(inner, _)| inner.clone());
        for inner in inner.take_while(|inner| inner.starts_with(prefix.as_str())).collect::<Vec<_>>() {
            self.deleted_trees.remove(&inner);
        }
        self.generation += 1;
        self.deleted_trees.insert(prefix.clone(), DeletedTree { at, generation: self.generation });
    }

    fn change(&mut self, key: SmolStr, changed: ChangedKey) {
        self.changed_bytes += changed.bytes();
        self.changed.insert(key, changed);
    }

    pub fn pinned_bytes(&self) -> u64 {
        self.stored.as_ref().map_or(0, |stored| stored.pinned_bytes())
    }

    /// Uses the rows in `stored`, which has those of this state's lineage at the index `at`. Keeps only later changes
    /// in memory. Returns false, and does nothing, if the rows were loaded after that.
    pub fn store(&mut self, stored: &Arc<dyn StoredKeys>, at: Index) -> bool {
        if self.loaded > at {
            return false;
        }
        let is_current = self.stored.as_ref().is_some_and(|current| Arc::ptr_eq(current, stored));
        if !is_current {
            let later = self.changed.iter().filter(|(_, changed)| changed.at > at);
            self.changed = later.map(|(key, changed)| (key.clone(), changed.clone())).collect();
            self.changed_bytes = self.changed.values().map(ChangedKey::bytes).sum();
            let later = self.deleted_trees.iter().filter(|(_, tree)| tree.at > at);
            self.deleted_trees = later.map(|(prefix, tree)| (prefix.clone(), *tree)).collect();
            self.stored = Some(stored.clone());
            self.stored_at = at;
        }
        true
    }
}

/// Merges changed and stored rows.
struct Merged<C: Iterator, S: Iterator> {
    changed: Peekable<C>,
    stored: Peekable<S>,
}

impl<'a, C, S> Iterator for Merged<C, S>
where
    C: Iterator<Item = (&'a SmolStr, &'a ChangedKey)>,
    S: Iterator<Item: Scanned>,
{
    type Item = S::Item;

    fn next(&mut self) -> Option<S::Item> {
        loop {
            let next_changed = self.changed.peek().map(|(key, _)| *key);
            if let Some(row) = self.stored.next_if(|row| next_changed.is_none_or(|key| row.key() < key)) {
                return Some(row);
            }
            let (key, changed) = self.changed.next()?;
            self.stored.next_if(|row| row.key() == key);
            if let Some(row) = &changed.row {
                return Some(Scanned::of_row(row));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_after_a_prefix() {
        for (prefix, after) in [
            ("", None),
            ("a/", Some("a0")),
            ("é", Some("ê")),
            ("a\u{d7ff}", Some("a\u{e000}")),
            ("a\u{10ffff}", Some("b")),
            ("\u{10ffff}", None),
        ] {
            assert_eq!(after_prefix(prefix).as_deref(), after, "{prefix:?}");
        }
    }
}
