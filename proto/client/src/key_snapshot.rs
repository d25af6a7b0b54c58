//! The content of a key or a folder at one index, and the differences between two of them.

use std::sync::Arc;

use imbl::{OrdMap, ordmap::DiffItem};
use lictor_proto::v1::KeyValue;

use crate::assembly::Step;

/// The watched keys at one index of the registry. It has all of a transaction's changes to them, or none.
///
/// A clone takes constant time, and shares its memory with later snapshots as far as they are equal.
/// The default is empty, and precedes every snapshot of a watch.
#[derive(Clone, Debug, Default)]
pub struct KeySnapshot {
    entries: OrdMap<Arc<str>, Arc<KeyValue>>,
    pub(crate) index: u64,
    /// How often the watch has received the whole set.
    generation: u64,
}

/// A difference between two snapshots.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum KeyChange<'a> {
    /// The key is new, or has changed. This is its new entry.
    Set(&'a KeyValue),
    /// The key was deleted. This is its last entry in the earlier snapshot.
    Deleted(&'a KeyValue),
}

impl KeySnapshot {
    /// The entry of a key, by its full name.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&KeyValue> {
        self.entries.get(key).map(Arc::as_ref)
    }

    /// The entries, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &KeyValue> {
        self.entries.values().map(Arc::as_ref)
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no key exists that the token may read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The registry index at which the keys had this content. It can decrease if the watch [begins again](Self::began_again_since).
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The changes that lead from an earlier snapshot of the same watch to this one, sorted by name.
    ///
    /// The time grows with the number of changes, and only logarithmically with the number of keys. If the watch has
    /// begun again, all keys are compared.
    pub fn changes_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = KeyChange<'a>> {
        earlier.entries.diff(&self.entries).map(|difference| match difference {
            DiffItem::Add(_, entry) | DiffItem::Update { new: (_, entry), .. } => KeyChange::Set(entry),
            DiffItem::Remove(_, entry) => KeyChange::Deleted(entry),
        })
    }

    /// Whether the agent has sent the whole set since an earlier snapshot of the same watch: at the start, after missed
    /// changes, or after a restore. Keys may then have older values and indexes than before.
    #[must_use]
    pub fn began_again_since(&self, earlier: &Self) -> bool {
        self.generation != earlier.generation
    }

    pub(crate) fn apply(&mut self, step: Step<KeyValue, String>) {
        if step.is_whole {
            self.entries.clear();
            self.generation += 1;
        }
        for key in &step.removed {
            self.entries.remove(key.as_str());
        }
        for mut entry in step.upserted {
            // A decoded value refers to the stream's receive buffer, and would keep all of it in memory.
            entry.value = entry.value.to_vec().into();
            self.entries.insert(entry.key.as_str().into(), Arc::new(entry));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    type Model = BTreeMap<String, KeyValue>;

    fn entry(key: String, modify_index: u64) -> KeyValue {
        KeyValue { key, modify_index, ..KeyValue::default() }
    }

    #[test]
    fn the_changes_since_any_earlier_snapshot_lead_to_the_content() {
        let mut random = SmallRng::seed_from_u64(1);
        let mut snapshot = KeySnapshot::default();
        let mut model = Model::new();
        let mut history = vec![(snapshot.clone(), model.clone())];
        for index in 1..200 {
            let mut keys = |count| (0..count).map(|_| random.random_range(0..1000).to_string()).collect::<Vec<_>>();
            let is_whole = index % 50 == 1;
            let removed = keys(5);
            let upserted: Vec<_> =
                keys(if is_whole { 500 } else { 5 }).into_iter().map(|key| entry(key, index)).collect();

            model.retain(|key, _| !is_whole && !removed.contains(key));
            model.extend(upserted.iter().map(|entry| (entry.key.clone(), entry.clone())));
            snapshot.apply(Step { is_whole, upserted, removed });
            assert!(snapshot.iter().eq(model.values()), "at {index}");

            let (earlier, content) = &history[random.random_range(0..history.len())];
            let mut content = content.clone();
            for change in snapshot.changes_since(earlier) {
                match change {
                    KeyChange::Set(new) => assert_ne!(content.insert(new.key.clone(), new.clone()).as_ref(), Some(new)),
                    KeyChange::Deleted(old) => assert_eq!(content.remove(&old.key).as_ref(), Some(old)),
                }
            }
            assert_eq!(content, model, "at {index}");
            assert_eq!(snapshot.began_again_since(&history[history.len() - 1].0), is_whole);
            history.push((snapshot.clone(), model.clone()));
        }
    }

    #[test]
    fn a_change_copies_few_entries_of_a_large_folder() {
        let mut snapshot = KeySnapshot::default();
        let upserted = (0..10_000).map(|number| entry(number.to_string(), 1)).collect();
        snapshot.apply(Step { is_whole: true, upserted, removed: Vec::new() });

        let earlier = snapshot.clone();
        snapshot.apply(Step { is_whole: false, upserted: vec![entry("5000".into(), 2)], removed: Vec::new() });

        // An entry in a shared node of the tree has one reference, and one in a copied node has two.
        let copied = earlier.entries.values().filter(|entry| Arc::strong_count(entry) > 1).count();
        assert!(copied < 100, "{copied}");
        assert_eq!(earlier.get("5000").unwrap().modify_index, 1);
    }
}
