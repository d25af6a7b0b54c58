//! A node's copy of some keys. Its versions share their unchanged parts, so a change and a comparison cost what has changed.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use imbl::{OrdMap, ordmap::DiffItem};
use lictor_acl::{Level, Resource, Rights};
use lictor_registry::model::KeyValue;
use smol_str::SmolStr;

use super::{
    KeySubject,
    messages::{Changes, WrittenKey},
};

/// The estimated memory of a key in addition to its name and value.
const ROW_BYTES: usize = 192;

/// The keys of a subject at one index. A clone costs a reference count.
#[derive(Clone, Debug)]
pub struct KeySet {
    rows: OrdMap<SmolStr, Arc<Row>>,
    /// The sum of the digests of the subject and of all rows.
    sum: u64,
    bytes: usize,
    /// The memory of all rows that earlier versions had, and that were replaced or deleted. It only grows.
    replaced_bytes: u64,
    /// The memory of the rows that any version still has.
    live_bytes: Arc<AtomicUsize>,
}

/// A key, which counts as live until the last version with it is dropped.
#[derive(Debug)]
struct Row {
    key: KeyValue,
    live_bytes: Arc<AtomicUsize>,
}

impl Drop for Row {
    fn drop(&mut self) {
        self.live_bytes.fetch_sub(row_bytes(&self.key), Relaxed);
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

/// A difference between two sets.
#[derive(Clone, Copy, Debug)]
pub enum KeyChange<'a> {
    Written(&'a KeyValue),
    Deleted(&'a str),
}

impl KeySet {
    pub(super) fn empty(subject: &KeySubject) -> Self {
        Self { rows: OrdMap::new(), sum: digest(subject), bytes: 0, replaced_bytes: 0, live_bytes: Arc::default() }
    }

    /// Removes all keys.
    pub(super) fn clear(&mut self, subject: &KeySubject) {
        let replaced_bytes = self.replaced_bytes + self.bytes as u64;
        *self = Self { replaced_bytes, live_bytes: self.live_bytes.clone(), ..Self::empty(subject) };
    }

    /// Identifies the subject and the content. Never 0. It may differ between versions of Lictor.
    pub fn digest(&self) -> u64 {
        self.sum.max(1)
    }

    /// All keys, by name.
    pub fn whole(&self) -> impl Iterator<Item = KeyChange<'_>> + Send {
        self.rows.values().map(|row| KeyChange::Written(&row.key))
    }

    /// The changes that lead from `before` to this set, by name.
    pub fn since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = KeyChange<'a>> + Send {
        before.rows.diff(&self.rows).map(|item| match item {
            DiffItem::Add(_, row) | DiffItem::Update { new: (_, row), .. } => KeyChange::Written(&row.key),
            DiffItem::Remove(key, _) => KeyChange::Deleted(key),
        })
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the rows that only other versions have.
    pub(super) fn bytes_of_others(&self) -> usize {
        self.live_bytes.load(Relaxed).saturating_sub(self.bytes)
    }

    /// The most memory that an earlier version has in addition to this one.
    pub(super) fn replaced_since(&self, earlier: &Self) -> u64 {
        self.replaced_bytes.saturating_sub(earlier.replaced_bytes)
    }

    /// Applies a server's changes. The subscribers' permissions apply again, because the server has seen only one of their tokens.
    pub(super) fn apply(&mut self, changes: Changes, rights: &Rights) {
        for tree in changes.deleted_trees {
            let from_tree = self.rows.range(tree.clone()..).map(|(key, _)| key);
            let keys: Vec<SmolStr> = from_tree.take_while(|key| key.starts_with(tree.as_str())).cloned().collect();
            keys.iter().for_each(|key| self.remove(key));
        }
        changes.deleted.iter().for_each(|key| self.remove(key));

        for WrittenKey(row) in changes.written {
            if rights.allow(Resource::Key, Level::Read, &row.key) {
                self.insert(row);
            }
        }
    }

    fn insert(&mut self, row: KeyValue) {
        self.sum = self.sum.wrapping_add(row_digest(&row));
        self.bytes += row_bytes(&row);
        self.live_bytes.fetch_add(row_bytes(&row), Relaxed);

        let name = row.key.clone();
        let row = Row { key: row, live_bytes: self.live_bytes.clone() };
        if let Some(former) = self.rows.insert(name, Arc::new(row)) {
            self.subtract(&former.key);
        }
    }

    fn remove(&mut self, key: &str) {
        if let Some(former) = self.rows.remove(key) {
            self.subtract(&former.key);
        }
    }

    fn subtract(&mut self, row: &KeyValue) {
        self.sum = self.sum.wrapping_sub(row_digest(row));
        self.bytes -= row_bytes(row);
        self.replaced_bytes += row_bytes(row) as u64;
    }
}

pub(super) fn row_bytes(row: &KeyValue) -> usize {
    ROW_BYTES + row.key.len() + row.value.len()
}

fn row_digest(row: &KeyValue) -> u64 {
    let KeyValue { key, value, flags, session, lock_index, create_index, modify_index } = row;
    digest(&(key, value, flags, session, lock_index, create_index.0, modify_index.0))
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
