//! The rows of keys: those on disk, and in memory those that changed since.
//!
//! A server has its keys in a database ([`StoredKeys`]), because there may be millions. Changed rows stay in memory until
//! the database contains them; [`KeyRows::store`] then replaces them by the new version of the database. A version never
//! changes, so neither does a state that refers to it. Without a database, all rows are in memory.
//!
//! While a version is in use, the database can reuse no space that later writes free. So most readers get a state whose
//! rows are detached (`view`).

use std::{fmt, iter::Peekable, sync::Arc};

use imbl::OrdMap;
use smol_str::SmolStr;

use crate::model::{Index, KeyValue};

/// One version of a database of keys.
///
/// The methods do not fail: a server cannot continue with keys that it cannot read, so an implementation ends it.
pub trait StoredKeys: fmt::Debug + Send + Sync {
    /// The row of this key.
    fn get(&self, key: &str) -> Option<Arc<KeyValue>>;

    /// The rows from this key on, in byte order.
    fn from(&self, key: &str) -> Box<dyn Iterator<Item = Arc<KeyValue>> + Send>;
}

/// The estimated memory of a changed row in addition to its key and its value.
const ROW_BYTES: usize = 256;

/// The rows.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyRows {
    stored: Option<Arc<dyn StoredKeys>>,
    pub changed: OrdMap<SmolStr, ChangedKey>,
    /// The estimated memory of all rows that were inserted into `changed`, including those that were replaced there.
    pub changed_bytes: usize,
    /// The index at which all rows were loaded into memory. A database of an earlier state does not match them.
    pub loaded: Index,
    /// Whether the rows exist, but cannot be read through this state.
    is_detached: bool,
}

/// A row that differs from the one on disk.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ChangedKey {
    /// The state's index when the row changed.
    at: Index,
    /// `None` if the key was deleted.
    pub row: Option<Arc<KeyValue>>,
}

impl ChangedKey {
    fn bytes(&self) -> usize {
        ROW_BYTES + self.row.as_ref().map_or(0, |row| row.key.len() + row.value.len())
    }
}

impl KeyRows {
    /// A replacement that refers to no rows. `None` if there are none anyway.
    pub fn detached(&self) -> Option<Self> {
        (self.stored.is_some() || !self.changed.is_empty()).then(|| Self { is_detached: true, ..Self::default() })
    }

    fn stored(&self) -> Option<&dyn StoredKeys> {
        assert!(!self.is_detached, "this state has no keys: use Reader::read_keys");
        self.stored.as_deref()
    }

    /// The row of this key.
    pub fn get(&self, key: &str) -> Option<Arc<KeyValue>> {
        match self.changed.get(key) {
            Some(changed) => changed.row.clone(),
            None => self.stored()?.get(key),
        }
    }

    fn changed_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a SmolStr, &'a ChangedKey)> {
        self.changed.range(SmolStr::new(prefix)..).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// The index at which one of the present keys with this prefix was last written.
    pub fn index_below(&self, prefix: &str) -> Option<Index> {
        let changed = self.changed_below(prefix).filter_map(|(_, changed)| changed.row.as_ref());
        let latest = changed.map(|row| row.modify_index).max();
        // Rows that have not changed since have a lower index, so they are read only if there are no others.
        latest.or_else(|| self.below(prefix).map(|row| row.modify_index).max())
    }

    /// The rows whose keys start with `prefix`, in byte order.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Arc<KeyValue>> + 'a {
        let changed = self.changed_below(prefix);
        let stored = self.stored().map(|stored| stored.from(prefix)).into_iter().flatten();
        Merged {
            changed: changed.peekable(),
            stored: stored.take_while(move |row| row.key.starts_with(prefix)).peekable(),
        }
    }

    /// Inserts a row at this index of the state.
    pub fn insert(&mut self, row: Arc<KeyValue>, at: Index) {
        self.change(row.key.clone(), ChangedKey { at, row: Some(row) });
    }

    /// Removes a row at this index of the state. The deletion is kept even if no row is on disk, because a database may be
    /// storing an earlier state.
    pub fn remove(&mut self, key: &SmolStr, at: Index) {
        self.change(key.clone(), ChangedKey { at, row: None });
    }

    fn change(&mut self, key: SmolStr, changed: ChangedKey) {
        self.changed_bytes += changed.bytes();
        self.changed.insert(key, changed);
    }

    /// Uses the rows in `stored`, which has those of this state's history at the index `at`. Keeps only later changes in
    /// memory. Returns false, and does nothing, if the rows were loaded after that.
    pub fn store(&mut self, stored: &Arc<dyn StoredKeys>, at: Index) -> bool {
        if self.loaded > at {
            return false;
        }
        let is_current = self.stored.as_ref().is_some_and(|current| Arc::ptr_eq(current, stored));
        if !is_current {
            let later = self.changed.iter().filter(|(_, changed)| changed.at > at);
            self.changed = later.map(|(key, changed)| (key.clone(), changed.clone())).collect();
            self.changed_bytes = self.changed.values().map(ChangedKey::bytes).sum();
            self.stored = Some(stored.clone());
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
    S: Iterator<Item = Arc<KeyValue>>,
{
    type Item = Arc<KeyValue>;

    fn next(&mut self) -> Option<Arc<KeyValue>> {
        loop {
            let next_changed = self.changed.peek().map(|(key, _)| *key);
            if let Some(row) = self.stored.next_if(|row| next_changed.is_none_or(|key| row.key < *key)) {
                return Some(row);
            }
            let (key, changed) = self.changed.next()?;
            self.stored.next_if(|row| row.key == *key);
            if let Some(row) = &changed.row {
                return Some(row.clone());
            }
        }
    }
}
