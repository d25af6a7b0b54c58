//! A cache with limits on entries and bytes, for keys that come from clients.
//!
//! If the cache is full, the oldest entries are evicted first, but an entry used since its last turn is skipped once
//! (second chance). So a flood of keys that are requested once evicts only its own entries, not frequently used ones.
//! [`BoundedCache::evict_unused`] removes entries without recent use. Each shard has a lock that is held for one lookup
//! or for the eviction of a few entries.

use std::{
    collections::{HashMap, VecDeque, hash_map::RandomState},
    hash::BuildHasher,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::{Mutex, MutexGuard};

const SHARDS: usize = 16;

/// The limits of a cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Number of entries; each shard has its part of them.
    pub entries: usize,
    /// Total size in bytes, of keys and values.
    pub bytes: usize,
    /// Length of a key in bytes. Entries with longer keys are not cached.
    pub key_bytes: usize,
}

/// A cache with limits. See the module documentation.
pub(crate) struct BoundedCache<V> {
    shards: [Mutex<Shard<V>>; SHARDS],
    hashing: RandomState,
    limits: Limits,
    bytes: AtomicUsize,
    /// Whether a value was used outside the cache since the last call.
    was_used: fn(&V) -> bool,
}

struct Shard<V> {
    entries: HashMap<Arc<[u8]>, Entry<V>>,
    /// All keys, in the order in which they are considered for eviction.
    order: VecDeque<Arc<[u8]>>,
}

struct Entry<V> {
    value: V,
    weight_bytes: usize,
    /// Whether the entry was used since it was last considered for eviction.
    used: bool,
    /// The number of [`BoundedCache::evict_unused`] calls since the entry was last used.
    idle_sweeps: u8,
}

impl<V> Entry<V> {
    fn touch(&mut self) {
        self.used = true;
        self.idle_sweeps = 0;
    }
}

impl<V: Clone> BoundedCache<V> {
    /// Creates an empty cache for values that are only used through it.
    pub fn new(limits: Limits) -> Self {
        Self::with_external_use(limits, |_| false)
    }

    /// Creates an empty cache for values that may also be used elsewhere. `was_used` returns
    /// whether that happened since its last call.
    pub fn with_external_use(limits: Limits, was_used: fn(&V) -> bool) -> Self {
        let shard = || Mutex::new(Shard { entries: HashMap::new(), order: VecDeque::new() });
        let shards = std::array::from_fn(|_| shard());
        Self { shards, hashing: RandomState::new(), limits, bytes: AtomicUsize::new(0), was_used }
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> Option<V> {
        let mut shard = self.lock(self.shard_index(key));
        let entry = shard.entries.get_mut(key)?;
        entry.touch();
        Some(entry.value.clone())
    }

    /// Returns the value of a key, and creates it if it is missing. Returns `None` if the key is too long.
    pub fn get_or_insert(&self, key: &[u8], make: impl FnOnce() -> V) -> Option<V> {
        if key.len() > self.limits.key_bytes {
            return None;
        }
        let shard_index = self.shard_index(key);
        let mut shard = self.lock(shard_index);
        if let Some(entry) = shard.entries.get_mut(key) {
            entry.touch();
            return Some(entry.value.clone());
        }
        let value = make();
        self.add(&mut shard, key, value.clone(), 0);
        drop(shard);
        self.shrink(shard_index);
        Some(value)
    }

    /// Inserts or replaces a value with a size of `value_bytes`. Does nothing if the key is too long.
    pub fn insert(&self, key: &[u8], value: V, value_bytes: usize) {
        if key.len() > self.limits.key_bytes {
            return;
        }
        let shard_index = self.shard_index(key);
        let mut shard = self.lock(shard_index);
        match shard.entries.get_mut(key) {
            Some(entry) => {
                entry.value = value;
                self.set_weight(entry, key.len() + value_bytes);
            }
            None => self.add(&mut shard, key, value, value_bytes),
        }
        drop(shard);
        self.shrink(shard_index);
    }

    /// Updates the size of a value, which may evict this or other entries.
    pub fn update_size(&self, key: &[u8], value_bytes: usize) {
        let shard_index = self.shard_index(key);
        if let Some(entry) = self.lock(shard_index).entries.get_mut(key) {
            self.set_weight(entry, key.len() + value_bytes);
        }
        self.shrink(shard_index);
    }

    /// Removes entries that nothing has used since the call before the last one. Returns their size in bytes.
    pub fn evict_unused(&self) -> usize {
        let mut evicted_bytes = 0;
        for shard_index in 0..SHARDS {
            let mut shard = self.lock(shard_index);
            let Shard { entries, order } = &mut *shard;
            entries.retain(|_, entry| {
                if (self.was_used)(&entry.value) {
                    entry.touch();
                }
                entry.idle_sweeps += 1;
                let stays = entry.idle_sweeps <= 2;
                if !stays {
                    evicted_bytes += entry.weight_bytes;
                    self.bytes.fetch_sub(entry.weight_bytes, Relaxed);
                }
                stays
            });
            order.retain(|key| entries.contains_key(key));
            entries.shrink_to(2 * entries.len());
            order.shrink_to(2 * order.len());
        }
        evicted_bytes
    }

    fn add(&self, shard: &mut Shard<V>, key: &[u8], value: V, value_bytes: usize) {
        while shard.entries.len() >= self.limits.entries / SHARDS && self.evict_one(shard) {}
        let key = Arc::<[u8]>::from(key);
        let mut entry = Entry { value, weight_bytes: 0, used: false, idle_sweeps: 0 };
        self.set_weight(&mut entry, key.len() + value_bytes);
        shard.entries.insert(key.clone(), entry);
        shard.order.push_back(key);
    }

    fn set_weight(&self, entry: &mut Entry<V>, weight_bytes: usize) {
        self.bytes.fetch_add(weight_bytes, Relaxed);
        self.bytes.fetch_sub(entry.weight_bytes, Relaxed);
        entry.weight_bytes = weight_bytes;
    }

    /// Evicts entries, starting with this shard, until the size is within its limit.
    fn shrink(&self, first: usize) {
        for step in 0..SHARDS {
            if self.bytes.load(Relaxed) <= self.limits.bytes {
                return;
            }
            let mut shard = self.lock((first + step) % SHARDS);
            while self.bytes.load(Relaxed) > self.limits.bytes {
                if !self.evict_one(&mut shard) {
                    break;
                }
            }
        }
    }

    /// Evicts the first entry without use since its last turn. Returns false if the shard is empty.
    fn evict_one(&self, shard: &mut Shard<V>) -> bool {
        while let Some(key) = shard.order.pop_front() {
            match shard.entries.get_mut(&key) {
                Some(entry) if (self.was_used)(&entry.value) || entry.used => {
                    entry.used = false;
                    shard.order.push_back(key);
                }
                _ => {
                    let dropped = shard.entries.remove(&key);
                    self.bytes.fetch_sub(dropped.map_or(0, |entry| entry.weight_bytes), Relaxed);
                    return true;
                }
            }
        }
        false
    }

    fn shard_index(&self, key: &[u8]) -> usize {
        usize::try_from(self.hashing.hash_one(key) % SHARDS as u64).unwrap_or(0)
    }

    fn lock(&self, shard_index: usize) -> MutexGuard<'_, Shard<V>> {
        self.shards[shard_index].lock()
    }
}

#[cfg(test)]
impl<V> BoundedCache<V> {
    /// The number of entries and their size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let entries = self.shards.iter().map(|shard| shard.lock().entries.len()).sum();
        (entries, self.bytes.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { entries: 160, bytes: 10_000, key_bytes: 100 };

    fn key(number: usize) -> Vec<u8> {
        number.to_string().into_bytes()
    }

    #[test]
    fn used_entries_survive_a_flood() {
        let map = BoundedCache::new(LIMITS);
        map.get_or_insert(b"used", || 7);
        for number in 0..10_000 {
            map.get_or_insert(&key(number), || 0);
            assert_eq!(map.get(b"used"), Some(7));
        }
        assert!(map.size().0 <= LIMITS.entries);
        assert_eq!(map.get(b"0"), None);
    }

    #[test]
    fn cache_size_is_bounded_and_returns_to_zero() {
        let map = BoundedCache::new(LIMITS);
        for number in 0..1000 {
            map.get_or_insert(&key(number), || ());
            map.update_size(&key(number), 100 * (number % 30));
            assert!(map.size().1 <= LIMITS.bytes, "{number}: {:?}", map.size());
        }
        map.get_or_insert(b"heavy", || ());
        map.update_size(b"heavy", LIMITS.bytes + 1);
        assert_eq!(map.get(b"heavy"), None);
        assert!(map.size().1 <= LIMITS.bytes);
        for number in 0..1000 {
            map.update_size(&key(number), 0);
        }
        let (entries, bytes) = map.size();
        assert!(bytes <= 3 * entries, "{entries} entries, {bytes} bytes");
    }

    #[test]
    fn unused_entries_are_evicted() {
        let map = BoundedCache::new(LIMITS);
        for number in 0..10 {
            map.get_or_insert(&key(number), || ());
            map.update_size(&key(number), 10);
        }
        assert_eq!((map.evict_unused(), map.get(b"7")), (0, Some(())));
        assert_eq!(map.evict_unused(), 0);
        assert_eq!(map.evict_unused(), (0..10).filter(|n| *n != 7).map(|n| key(n).len() + 10).sum::<usize>());
        assert_eq!(map.size(), (1, 11));
        map.evict_unused();
        assert_eq!(map.size(), (0, 0));
    }

    #[test]
    fn externally_used_entries_are_kept() {
        let map = BoundedCache::with_external_use(LIMITS, |value: &Arc<AtomicUsize>| value.swap(0, Relaxed) > 0);
        let used = map.get_or_insert(b"used", Arc::default).unwrap();
        for _ in 0..5 {
            used.store(1, Relaxed);
            map.evict_unused();
        }
        for number in 0..10_000 {
            used.store(1, Relaxed);
            map.get_or_insert(&key(number), Arc::default);
        }
        assert!(map.get(b"used").is_some());
    }

    #[test]
    fn a_long_key_is_not_kept() {
        let map = BoundedCache::new(LIMITS);
        assert_eq!(map.get_or_insert(&[0; 101], || ()), None);
        assert_eq!(map.size(), (0, 0));
    }
}
