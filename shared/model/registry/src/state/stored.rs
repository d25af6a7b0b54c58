//! The rows of a state as a database stores them, and the edits that turn the stored rows of one state into those of
//! another.
//!
//! Every record of [`StateWithKeys::records`] has a table and a key there. A [`Loader`](super::Loader) that reads all
//! tables in the order of [`Table::stored`], each in the order of its keys, builds the same state again.
//!
//! States with a common lineage share subtrees of their tables. So the cost of [`StateWithKeys::edits`] depends on the
//! number of changed rows, not on the size of the state.

use std::sync::Arc;

use imbl::{OrdMap, Vector, ordmap::DiffItem, ordset::DiffItem as SetDiffItem};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    Record, State, StateWithKeys, Table,
    keys::HeldLock,
    keys::rows::KeyRows,
    row_set::{ByNode, Order, RowSet},
};
use crate::model::{EntryKind, Key, timeline::Scope};

/// An edit of a table of stored records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    pub table: Table,
    /// The record's key, which is part of the stored format.
    pub key: Vec<u8>,
    /// The new record; `None` removes the stored one.
    pub record: Option<Record>,
}

impl StateWithKeys {
    /// The edits that turn the stored records of `old` into those of this state, in the order of tables. No
    /// records are stored for the default state. The removal of [`StateWithKeys::deleted_trees`] comes first and is not
    /// included.
    pub fn edits<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = Edit> + 'a {
        Table::ALL.iter().flat_map(move |table| self.table_edits(*table, old))
    }

    /// The edits of the locks that sessions hold, if these are stored with the keys: the lock, and whether it is new.
    pub fn lock_edits<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = (&'a HeldLock, bool)> + 'a {
        old.keys.held.diff(&self.keys.held).map(|item| match item {
            SetDiffItem::Add(lock) => (lock, true),
            SetDiffItem::Remove(lock) => (lock, false),
        })
    }
}

impl State {
    pub(super) fn staged_edits(&self, old: &Self) -> impl Iterator<Item = Edit> + use<> {
        let parts = |state: &Self| state.staged.as_ref().map_or_else(Vector::new, |staged| staged.parts.clone());
        let old = parts(old);
        let new = parts(self);
        let edits: Vec<_> = list_edits(Table::Staged, &old, &new, |part| Record::Staged(part.clone())).collect();
        edits.into_iter()
    }
}

pub(super) type Edits<'a> = Box<dyn Iterator<Item = Edit> + 'a>;

/// The edits of a table that a map holds.
pub(super) fn edits<'a, K: StoredKey + Ord + Clone, V: PartialEq + Clone>(
    table: Table,
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
    record: impl Fn(&K, V) -> Record + 'a,
) -> Edits<'a> {
    Box::new(old.diff(new).map(move |item| match item {
        DiffItem::Add(key, row) | DiffItem::Update { new: (key, row), .. } => {
            Edit { table, key: key.stored(), record: Some(record(key, row.clone())) }
        }
        DiffItem::Remove(key, _) => Edit { table, key: key.stored(), record: None },
    }))
}

/// The edits of a table of rows by node and ID.
pub(super) fn row_edits<'a, R: PartialEq>(
    table: Table,
    old: &'a RowSet<R, ByNode>,
    new: &'a RowSet<R, ByNode>,
    record: impl Fn(Arc<R>) -> Record + 'a,
) -> Edits<'a>
where
    ByNode: Order<R>,
{
    Box::new(new.changes(old).map(move |row| {
        let [node, id, _] = ByNode::names(row.latest());
        let key = (Key::new(node), Key::new(id)).stored();
        Edit { table, key, record: row.after.cloned().map(&record) }
    }))
}

/// The edits of the keys, except for deleted trees. Both states must refer to the same stored rows.
pub(super) fn key_edits<'a>(old: &'a KeyRows, new: &'a KeyRows) -> impl Iterator<Item = Edit> + 'a {
    let changed = old.changed.diff(&new.changed);
    changed.filter_map(move |item| {
        let (key, row) = match item {
            DiffItem::Add(key, changed) | DiffItem::Update { new: (key, changed), .. } => {
                (!new.is_hidden(key, changed)).then_some((key, changed.row.as_ref()))?
            }
            DiffItem::Remove(key, _) => (key, None),
        };
        Some(Edit { table: Table::Keys, key: key.stored(), record: row.map(|row| Record::Key(row.clone())) })
    })
}

/// The edits of a table that a list holds.
pub(super) fn list_edits<'a, T: ?Sized>(
    table: Table,
    old: &'a Vector<Arc<T>>,
    new: &'a Vector<Arc<T>>,
    record: impl Fn(&Arc<T>) -> Record + 'a,
) -> impl Iterator<Item = Edit> + 'a {
    let length = if old.ptr_eq(new) { 0 } else { old.len().max(new.len()) };
    (0..length).filter_map(move |position| {
        let before = old.get(position);
        let after = new.get(position);
        let is_same = before.zip(after).is_some_and(|(before, after)| Arc::ptr_eq(before, after));
        let key = (position as u64).to_be_bytes().to_vec();
        (!is_same).then(|| Edit { table, key, record: after.map(&record) })
    })
}

/// A key of a map. Its stored form sorts in the same order, so that loading inserts rows in the order of a snapshot.
pub(super) trait StoredKey {
    fn stored(&self) -> Vec<u8>;
}

impl StoredKey for SmolStr {
    fn stored(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

impl StoredKey for Key {
    fn stored(&self) -> Vec<u8> {
        self.as_str().as_bytes().to_vec()
    }
}

impl StoredKey for Scope {
    fn stored(&self) -> Vec<u8> {
        [&[u8::from(self.is_prefix)], self.key.as_bytes()].concat()
    }
}

impl StoredKey for u64 {
    fn stored(&self) -> Vec<u8> {
        self.to_be_bytes().to_vec()
    }
}

impl StoredKey for Uuid {
    fn stored(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

impl StoredKey for (Key, Key) {
    /// Two zero bytes end the first text. A zero byte inside it is followed by a 1, so no two pairs have the same key.
    fn stored(&self) -> Vec<u8> {
        let first = self.0.as_str().bytes().flat_map(|byte| std::iter::once(byte).chain((byte == 0).then_some(1)));
        first.chain([0, 0]).chain(self.1.as_str().bytes()).collect()
    }
}

impl StoredKey for (EntryKind, Key) {
    fn stored(&self) -> Vec<u8> {
        [vec![self.0 as u8], self.1.stored()].concat()
    }
}

impl StoredKey for (Key, u64) {
    fn stored(&self) -> Vec<u8> {
        [(self.0.clone(), Key::default()).stored(), self.1.stored()].concat()
    }
}

impl StoredKey for (Key, Key, Key) {
    fn stored(&self) -> Vec<u8> {
        [(self.0.clone(), Key::default()).stored(), (self.1.clone(), self.2.clone()).stored()].concat()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use lictor_base::time::Time;

    use super::*;
    use crate::{
        command::{Command, KeyCommand, KeyEntry},
        model::{
            Index, KeyValue,
            timeline::{Block, Log, Place},
        },
        state::{Loader, StoredKeys, StoredTimeline},
    };

    /// A version of the keys and the timeline in the database.
    #[derive(Debug)]
    struct KeyVersion(BTreeMap<String, Arc<KeyValue>>, Vec<Block>);

    impl StoredTimeline for KeyVersion {
        fn blocks(&self, log: Log, from: Place, _: Index, text: &str) -> Box<dyn Iterator<Item = Block> + Send> {
            let has_text = |block: &Block| {
                block.entries().iter().any(|entry| entry.version().is_none_or(|version| version.key.contains(text)))
            };
            let blocks = self.1.iter().rev().filter(|block| block.log() == log && block.place() <= from);
            Box::new(blocks.filter(|block| has_text(block)).cloned().collect::<Vec<_>>().into_iter())
        }

        fn block_sizes(&self, log: Log) -> Box<dyn Iterator<Item = (Place, u64)> + Send> {
            let blocks = self.1.iter().filter(|block| block.log() == log);
            let sizes = blocks.map(|block| (block.place(), 100 * block.entries().len() as u64));
            Box::new(sizes.collect::<Vec<_>>().into_iter())
        }

        fn bytes(&self, log: Log) -> u64 {
            self.block_sizes(log).map(|(_, bytes)| bytes).sum()
        }
    }

    impl StoredKeys for KeyVersion {
        fn pinned_bytes(&self) -> u64 {
            0
        }

        fn get(&self, key: &str) -> Option<Arc<KeyValue>> {
            self.0.get(key).cloned()
        }

        fn from(&self, key: &str) -> Box<dyn Iterator<Item = Arc<KeyValue>> + Send> {
            let rows: Vec<_> = self.0.range(key.to_owned()..).map(|(_, row)| row.clone()).collect();
            Box::new(rows.into_iter())
        }

        fn names_from(&self, key: &str) -> Box<dyn Iterator<Item = SmolStr> + Send> {
            Box::new(self.from(key).map(|row| row.key.clone()))
        }

        fn index_below(&self, prefix: &str) -> Index {
            let rows = self.from(prefix).take_while(|row| row.key.starts_with(prefix));
            rows.map(|row| row.modify_index).max().unwrap_or_default()
        }
    }

    /// A database in memory that follows a state.
    #[derive(Default)]
    pub(in crate::state) struct Database {
        followed: StateWithKeys,
        records: BTreeMap<(Table, Vec<u8>), Record>,
        locks: BTreeSet<HeldLock>,
        keys: Option<Arc<dyn StoredKeys>>,
    }

    impl Database {
        /// Writes the edits since the last call, and returns their number.
        pub fn follow(&mut self, state: &StateWithKeys) -> usize {
            let mut state = state.clone();
            if !self.store_keys(&mut state) {
                self.records.retain(|(table, _), _| *table != Table::Keys);
                self.locks.clear();
                self.followed.forget_keys();
            }
            if !state.has_stored_timeline() {
                self.records.retain(|_, record| !matches!(record, Record::Timeline(_)));
            }
            for (lock, is_held) in state.lock_edits(&self.followed) {
                assert!(if is_held { self.locks.insert(lock.clone()) } else { self.locks.remove(lock) });
            }
            for prefix in state.deleted_trees() {
                self.records.retain(|(table, key), _| *table != Table::Keys || !key.starts_with(prefix.as_bytes()));
            }
            let edits: Vec<Edit> = state.edits(&self.followed).collect();
            let count = edits.len();
            assert!(edits.is_sorted_by_key(|edit| edit.table));
            for Edit { table, key, record } in edits {
                match record {
                    Some(record) => drop(self.records.insert((table, key), record)),
                    // A key may have been created and deleted since.
                    None => assert!(self.records.remove(&(table, key)).is_some() || table == Table::Keys),
                }
            }
            let keys = self.records.values().filter_map(|record| match record {
                Record::Key(row) => Some((row.key.to_string(), row.clone())),
                _ => None,
            });
            let keys: Arc<dyn StoredKeys> = Arc::new(KeyVersion(keys.collect(), self.blocks().cloned().collect()));
            let index = state.index();
            assert!(state.store_keys(&keys, index));
            self.followed = state;
            self.keys = Some(keys);
            count
        }

        /// The blocks of the timeline.
        pub fn blocks(&self) -> impl Iterator<Item = &Block> {
            self.records
                .values()
                .filter_map(|record| if let Record::Timeline(block) = record { Some(block) } else { None })
        }

        /// Lets a state read its keys from the database, if that has those of its lineage.
        pub fn store_keys(&self, state: &mut StateWithKeys) -> bool {
            self.keys.as_ref().is_some_and(|keys| state.store_keys(keys, self.followed.index()))
        }

        /// Loads the state.
        pub fn load(&self) -> StateWithKeys {
            let mut loader = Loader::default();
            let others = self.records.iter().filter(|((table, _), _)| !table.stays_on_disk());
            others.for_each(|(_, record)| loader.push(record.clone()));
            let mut state = loader.finish(self.followed.index());
            if self.keys.is_some() {
                state.load_locks(self.locks.iter().cloned());
                assert!(self.store_keys(&mut state));
            }
            state
        }
    }

    #[test]
    fn a_large_table_costs_only_its_changes() {
        let mut state = StateWithKeys::default();
        let mut database = Database::default();
        let mut random = 1_u64;
        for round in 0..40 {
            let changes = if round == 0 { 5000 } else { 20 };
            for _ in 0..changes {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                let key: SmolStr = format!("k{}", (random >> 33) % 8000).into();
                let command = match random >> 62 {
                    0 => KeyCommand::Delete(key),
                    _ => KeyCommand::Set(KeyEntry { key, value: random.to_string().into(), flags: 0 }),
                };
                let index = Index(state.index().0 + 1);
                state.apply(index, Time(index.0 * 1000), &Command::Key(command));
            }
            let edits = database.follow(&state);
            assert!(round == 0 || edits <= 3 * changes, "{edits} edits for {changes} changes");
            assert!(database.load().records().eq(state.records()), "round {round}");
        }
    }

    #[test]
    fn pairs_of_names_have_distinct_keys_in_their_order() {
        let texts = ["", "\0", "\0\u{1}", "\u{1}", "a", "a\0", "a\0b", "ab", "b"].map(Key::new);
        let mut pairs: Vec<_> = texts.iter().flat_map(|a| texts.iter().map(|b| (a.clone(), b.clone()))).collect();
        pairs.sort();
        assert!(pairs.windows(2).all(|pair| pair[0].stored() < pair[1].stored()));
    }
}
