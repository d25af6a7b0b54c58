//! A node's copy of some keys. Its versions share their unchanged parts, so a change and a comparison cost what has changed.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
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
    rows: OrdMap<SmolStr, Arc<KeyValue>>,
    /// The sum of the digests of the subject and of all rows.
    sum: u64,
    bytes: usize,
}

/// A difference between two sets.
#[derive(Clone, Copy, Debug)]
pub enum KeyChange<'a> {
    Written(&'a KeyValue),
    Deleted(&'a str),
}

impl KeySet {
    pub(super) fn empty(subject: &KeySubject) -> Self {
        Self { rows: OrdMap::new(), sum: digest(subject), bytes: 0 }
    }

    /// Identifies the subject and the content. Never 0. It may differ between versions of Lictor.
    pub fn digest(&self) -> u64 {
        self.sum.max(1)
    }

    /// All keys, by name.
    pub fn whole(&self) -> impl Iterator<Item = KeyChange<'_>> + Send {
        self.rows.values().map(|row| KeyChange::Written(row))
    }

    /// The changes that lead from `before` to this set, by name.
    pub fn since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = KeyChange<'a>> + Send {
        before.rows.diff(&self.rows).map(|item| match item {
            DiffItem::Add(_, row) | DiffItem::Update { new: (_, row), .. } => KeyChange::Written(row),
            DiffItem::Remove(key, _) => KeyChange::Deleted(key),
        })
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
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
        if let Some(former) = self.rows.insert(row.key.clone(), Arc::new(row)) {
            self.subtract(&former);
        }
    }

    fn remove(&mut self, key: &str) {
        if let Some(former) = self.rows.remove(key) {
            self.subtract(&former);
        }
    }

    fn subtract(&mut self, row: &KeyValue) {
        self.sum = self.sum.wrapping_sub(row_digest(row));
        self.bytes -= row_bytes(row);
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
