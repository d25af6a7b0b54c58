//! A cache with limits on entries and bytes, for keys that come from clients.
//!
//! `quick_cache` evicts first the entries that were requested only once, so a flood of keys does not displace those in
//! frequent use. [`BoundedCache::evict_unused`] removes entries without recent use.

use std::sync::{
    Arc,
    atomic::{AtomicU8, Ordering::Relaxed},
};

use quick_cache::{Weighter, sync::Cache};

/// The limits of a cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub entries: usize,
    /// Total size in bytes, of keys and values.
    pub bytes: usize,
    /// Length of a key in bytes. Entries with longer keys are not cached.
    pub key_bytes: usize,
    /// The size in bytes of the largest entry that must find room.
    pub entry_bytes: usize,
}

/// A cache with limits. See the module documentation.
pub(crate) struct BoundedCache<V> {
    /// Each entry with the size of its value in bytes.
    entries: Cache<Vec<u8>, (Arc<Entry<V>>, usize), Limits>,
    key_bytes: usize,
}

/// A value with the time since its last use.
#[derive(Debug, Default)]
pub(crate) struct Entry<V> {
    pub value: V,
    /// The number of [`BoundedCache::evict_unused`] calls since the last use.
    idle_sweeps: AtomicU8,
}

impl<V> Entry<V> {
    /// Records a use. Only a use without a lookup needs to call this.
    pub fn touch(&self) {
        self.idle_sweeps.store(0, Relaxed);
    }
}

impl<V> Weighter<Vec<u8>, (V, usize)> for Limits {
    /// The minimum weight limits the number of entries.
    fn weight(&self, key: &Vec<u8>, (_, value_bytes): &(V, usize)) -> u64 {
        (key.len() + value_bytes).max(self.bytes.div_ceil(self.entries)) as u64
    }
}

impl<V> BoundedCache<V> {
    pub fn new(limits: Limits) -> Self {
        // Each shard gets a part of the bytes. With this estimate, there are so few shards that large entries fit.
        let large_entries = limits.bytes / limits.entry_bytes;
        Self { entries: Cache::with_weighter(large_entries, limits.bytes as u64, limits), key_bytes: limits.key_bytes }
    }

    pub fn get(&self, key: &[u8]) -> Option<Arc<Entry<V>>> {
        let (entry, _) = self.entries.get(key)?;
        entry.touch();
        Some(entry)
    }

    /// Returns the entry of a key, and creates it if it is missing. Returns `None` if the key is too long.
    pub fn get_or_default(&self, key: &[u8]) -> Option<Arc<Entry<V>>>
    where
        V: Default,
    {
        if key.len() > self.key_bytes {
            return None;
        }
        let Ok((entry, _)) = self.entries.get_or_insert_with(key, || Ok::<_, !>(Default::default()));
        entry.touch();
        Some(entry)
    }

    /// Inserts or replaces a value with a size of `value_bytes`. Does nothing if the key is too long.
    pub fn insert(&self, key: Vec<u8>, value: V, value_bytes: usize) {
        if key.len() <= self.key_bytes {
            self.entries.insert(key, (Arc::new(Entry { value, idle_sweeps: AtomicU8::new(0) }), value_bytes));
        }
    }

    /// Updates the size of a value, which may evict this or other entries. An evicted entry does not return.
    pub fn update_size(&self, key: &[u8], entry: &Arc<Entry<V>>, value_bytes: usize) {
        // A soft replacement does not count as a use.
        let _ = self.entries.replace(key.into(), (entry.clone(), value_bytes), true);
    }

    /// Removes entries that nothing has used since the call before the last one. Returns about their size in bytes.
    pub fn evict_unused(&self) -> u64 {
        let before = self.entries.weight();
        self.entries.retain(|_, (entry, _)| entry.idle_sweeps.fetch_add(1, Relaxed) < 2);
        before.saturating_sub(self.entries.weight())
    }
}

#[cfg(test)]
impl<V> BoundedCache<V> {
    /// The number of entries and their size in bytes.
    pub fn size(&self) -> (usize, usize) {
        (self.entries.len(), self.entries.iter().map(|(key, (_, value_bytes))| key.len() + value_bytes).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { entries: 160, bytes: 16_000, key_bytes: 100, entry_bytes: 4000 };

    fn key(number: usize) -> Vec<u8> {
        number.to_string().into_bytes()
    }

    /// Does what a request does that finds no current response.
    fn fill(cache: &BoundedCache<()>, key: &[u8], bytes: usize) -> Arc<Entry<()>> {
        let entry = cache.get_or_default(key).unwrap();
        cache.update_size(key, &entry, bytes);
        entry
    }

    #[test]
    fn used_entries_survive_a_flood() {
        for bytes in [0, 300, LIMITS.entry_bytes] {
            let cache = BoundedCache::new(LIMITS);
            for number in 0..10_000 {
                fill(&cache, &key(number), bytes);
                match number {
                    ..1000 => {}
                    // The cache is full, so the entry has to prove its use.
                    1000..1003 => drop(fill(&cache, b"used", 10)),
                    _ => assert!(cache.get(b"used").is_some(), "{bytes} bytes, {number}"),
                }
            }
            assert!(cache.size().0 <= LIMITS.entries);
        }
    }

    #[test]
    fn cache_size_is_bounded() {
        let cache = BoundedCache::new(LIMITS);
        for number in 0..1000 {
            fill(&cache, &key(number), 100 * (number % 30));
            assert!(cache.size().1 <= LIMITS.bytes, "{number}: {:?}", cache.size());
        }
        fill(&cache, b"heavy", LIMITS.bytes + 1);
        assert!(cache.get(b"heavy").is_none());
        assert!(cache.size().1 <= LIMITS.bytes);
    }

    #[test]
    fn the_largest_entries_find_room() {
        let cache = BoundedCache::new(Limits { entries: 8192, ..LIMITS });
        for number in 0..3 {
            fill(&cache, &key(number), LIMITS.entry_bytes);
        }
        assert_eq!(cache.size().0, 3);
    }

    #[test]
    fn unused_entries_are_evicted() {
        let cache = BoundedCache::new(LIMITS);
        for number in 0..10 {
            fill(&cache, &key(number), 199);
        }
        assert_eq!(cache.evict_unused(), 0);
        assert!(cache.get(b"7").is_some());
        assert_eq!(cache.evict_unused(), 0);
        assert_eq!(cache.evict_unused(), 9 * 200);
        assert_eq!(cache.size(), (1, 200));
        cache.evict_unused();
        assert_eq!(cache.size(), (0, 0));
    }

    #[test]
    fn entries_that_are_used_without_a_lookup_are_kept() {
        let cache = BoundedCache::new(LIMITS);
        let used = fill(&cache, b"used", 10);
        for _ in 0..5 {
            used.touch();
            cache.evict_unused();
        }
        for number in 0..10_000 {
            fill(&cache, &key(number), 300);
        }
        assert!(cache.get(b"used").is_some());
    }

    #[test]
    fn a_long_key_is_not_kept() {
        let cache = BoundedCache::<()>::new(LIMITS);
        assert!(cache.get_or_default(&[0; 101]).is_none());
        cache.insert(vec![0; 101], (), 0);
        assert_eq!(cache.size(), (0, 0));
    }
}
