//! Caches the recursors' responses for their lifetime. Pure: the caller passes the time.
//!
//! The number of entries and their size are limited. If the cache is full, the entry that expires first is evicted.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use tokio::time::Instant;

use super::{question::Key, response::Received};

/// Limit on the number of entries.
pub(super) const ENTRIES_MAX: usize = 20_000;
/// Limit on the size of the cache, in bytes.
const BYTES_MAX: usize = 32 << 20;
/// Approximate overhead of an entry in bytes, without its response and two copies of its key.
const ENTRY_BYTES: usize = 256;

/// A response and when it was received.
#[derive(Clone, Debug)]
pub(crate) struct RecursorAnswer {
    pub(super) answer: Arc<Received>,
    pub(super) since: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: HashMap<Key, (RecursorAnswer, u64)>,
    /// Keys by expiry time. The number distinguishes entries with the same time.
    ends: BTreeMap<(Instant, u64), Key>,
    bytes: usize,
    number: u64,
}

impl Cache {
    pub(super) fn get(&self, key: &Key, now: Instant) -> Option<RecursorAnswer> {
        let (kept, _) = self.entries.get(key)?;
        (now < end(kept)).then(|| kept.clone())
    }

    /// Caches a response, if its lifetime allows that.
    pub(super) fn put(&mut self, key: Key, kept: RecursorAnswer) {
        self.remove(&key);
        let bytes = size(&key, &kept);
        if kept.answer.lifetime == 0 || bytes > BYTES_MAX {
            return;
        }
        while self.entries.len() >= ENTRIES_MAX || self.bytes + bytes > BYTES_MAX {
            let Some(first) = self.ends.values().next().cloned() else { break };
            self.remove(&first);
        }
        // Remove expired entries even if there is room.
        while let Some(((_, _), over)) = self.ends.first_key_value().filter(|((end, _), _)| *end <= kept.since) {
            let over = over.clone();
            self.remove(&over);
        }
        self.number += 1;
        self.bytes += bytes;
        self.ends.insert((end(&kept), self.number), key.clone());
        self.entries.insert(key, (kept, self.number));
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    fn remove(&mut self, key: &Key) {
        if let Some((kept, number)) = self.entries.remove(key) {
            self.ends.remove(&(end(&kept), number));
            self.bytes -= size(key, &kept);
        }
    }
}

fn end(kept: &RecursorAnswer) -> Instant {
    kept.since + Duration::from_secs(u64::from(kept.answer.lifetime))
}

fn size(key: &Key, kept: &RecursorAnswer) -> usize {
    kept.answer.bytes() + 2 * key.bytes() + ENTRY_BYTES
}
