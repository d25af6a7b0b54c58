//! A map whose entries expire by the timestamps of commands.

use imbl::{OrdMap, OrdSet};
use lictor_base::time::Time;
use smol_str::SmolStr;

/// Entries by text, each with a value and an expiry time.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Expiring<V: Clone> {
    pub rows: OrdMap<SmolStr, (Time, V)>,
    due: OrdSet<(Time, SmolStr)>,
}

impl<V: Clone> Expiring<V> {
    /// Inserts an entry, replacing any previous one.
    pub fn insert(&mut self, text: SmolStr, due: Time, value: V) {
        self.remove(&text);
        self.due.insert((due, text.clone()));
        self.rows.insert(text, (due, value));
    }

    pub fn remove(&mut self, text: &SmolStr) {
        if let Some((due, _)) = self.rows.remove(text) {
            self.due.remove(&(due, text.clone()));
        }
    }

    /// The expiry time and the value.
    pub fn get(&self, text: &SmolStr) -> Option<&(Time, V)> {
        self.rows.get(text)
    }

    /// All entries, by text.
    pub fn iter(&self) -> impl Iterator<Item = (&SmolStr, &(Time, V))> {
        self.rows.iter()
    }

    /// The values of all texts that start with `prefix`.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a V> {
        let rows = self.rows.range(SmolStr::new(prefix)..);
        rows.take_while(move |(text, _)| text.starts_with(prefix)).map(|(_, (_, value))| value)
    }

    /// Removes at most `batch_size` expired entries, and more if otherwise more than `limit` would remain. Entries are
    /// removed in the order of their expiry. Returns the removed values.
    pub fn forget(&mut self, now: Time, batch_size: usize, limit: usize) -> Vec<V> {
        let mut forgotten = Vec::new();
        while let Some((due, text)) = self.due.get_min() {
            let over_limit = self.rows.len() > limit;
            let is_due = *due <= now && forgotten.len() < batch_size;
            if !over_limit && !is_due {
                break;
            }
            let text = text.clone();
            forgotten.extend(self.get(&text).map(|(_, value)| value.clone()));
            self.remove(&text);
        }
        forgotten
    }
}
