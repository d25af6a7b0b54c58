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

    pub fn remove(&mut self, text: &str) -> Option<V> {
        let (text, (due, value)) = self.rows.remove_with_key(text)?;
        self.due.remove(&(due, text));
        Some(value)
    }

    /// The expiry time and the value.
    pub fn get(&self, text: &str) -> Option<&(Time, V)> {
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

    /// Removes the entry that expires next, if `expires` accepts its time.
    pub fn pop_next_if(&mut self, expires: impl FnOnce(Time) -> bool) -> Option<(SmolStr, V)> {
        let (_, text) = self.due.get_min().filter(|(due, _)| expires(*due))?.clone();
        self.remove(&text).map(|value| (text, value))
    }

    /// Removes at most `batch_size` expired entries, and more if otherwise more than `limit` would remain. Entries are
    /// removed in the order of their expiry.
    pub fn forget(&mut self, now: Time, batch_size: usize, limit: usize) {
        for count in 0.. {
            let is_full = self.rows.len() > limit;
            if self.pop_next_if(|due| is_full || (due <= now && count < batch_size)).is_none() {
                return;
            }
        }
    }
}
