//! Caches the recursors' responses for their lifetime, and beyond it for outages (RFC 8767). Pure: the caller passes the time.
//!
//! The number of entries and their size are limited. If the cache is full, names that were asked only once are evicted first.

use std::{sync::Arc, time::Duration};

use lictor_net::limits::cache_bytes;
use quick_cache::{OptionsBuilder, Weighter, unsync};
use tokio::time::Instant;

use super::{question::Key, response::RawResponse};

/// Limit on the number of entries.
pub(super) const ENTRIES_MAX: usize = 20_000;
/// Limit on the size of the cache, in bytes. A small memory budget lowers it.
const BYTES_MAX: usize = 32 << 20;
/// The share of the cache that a flood cannot take. Expired names stay there for outages, so new ones need room beside it.
const PROTECTED_SHARE: f64 = 0.5;
/// Approximate overhead of an entry in bytes, without its response and its key.
const ENTRY_BYTES: usize = 256;
/// How long an expired response is served without asking, after the recursors have failed to renew it.
const RECHECK_AFTER: Duration = Duration::from_secs(10);
/// How often useless entries are removed even if there is room.
const SWEEP_INTERVAL: Duration = Duration::from_mins(1);

/// A response and when it was received.
#[derive(Clone, Debug)]
pub(crate) struct RecursorAnswer {
    pub(super) answer: Arc<RawResponse>,
    pub(super) since: Instant,
}

impl RecursorAnswer {
    pub(super) fn is_expired(&self, now: Instant) -> bool {
        now >= expiry(self)
    }

    fn is_useless(&self, max_stale: Duration, now: Instant) -> bool {
        now.checked_duration_since(expiry(self)).is_some_and(|expired| expired >= max_stale)
    }
}

#[derive(Debug)]
struct Entry {
    cached: RecursorAnswer,
    /// Until then, the recursors are not asked.
    refresh_at: Instant,
}

#[derive(Debug)]
pub(super) struct Cache {
    max_stale: Duration,
    entries: unsync::Cache<Key, Entry, Size>,
    swept_at: Option<Instant>,
}

/// Weighs entries in bytes. The minimum limits their number.
struct Size;

impl Weighter<Key, Entry> for Size {
    fn weight(&self, key: &Key, entry: &Entry) -> u64 {
        (entry.cached.answer.bytes() + key.bytes() + ENTRY_BYTES).max(BYTES_MAX.div_ceil(ENTRIES_MAX)) as u64
    }
}

impl Cache {
    pub(super) fn new(max_stale: Duration) -> Self {
        let bytes = cache_bytes(BYTES_MAX);
        let options = OptionsBuilder::new().weight_capacity(bytes as u64).hot_allocation(PROTECTED_SHARE).build();
        let options = options.expect("the capacity is set");
        let entries = unsync::Cache::with_options(options, Size, Default::default(), Default::default());
        Self { max_stale, entries, swept_at: None }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max_stale);
    }

    /// The response that is served without asking the recursors.
    pub(super) fn get(&self, key: &Key, now: Instant) -> Option<RecursorAnswer> {
        self.entries.get(key).filter(|entry| now < entry.refresh_at).map(|entry| entry.cached.clone())
    }

    /// The response that is served if the recursors fail.
    pub(super) fn fallback(&self, key: &Key, now: Instant) -> Option<RecursorAnswer> {
        let cached = &self.entries.get(key)?.cached;
        (cached.answer.is_conclusive() && !cached.is_useless(self.max_stale, now)).then(|| cached.clone())
    }

    /// Records the result of a query. A failure does not replace an expired answer.
    pub(super) fn record(&mut self, key: Key, result: Option<RecursorAnswer>, now: Instant) {
        let has_failed = result.as_ref().is_none_or(|cached| !cached.answer.is_conclusive());
        if has_failed && let Some(stale) = self.fallback(&key, now) {
            let remaining = self.max_stale - now.saturating_duration_since(expiry(&stale));
            if let Some(mut entry) = self.entries.peek_mut(&key) {
                entry.refresh_at = entry.refresh_at.max(now + RECHECK_AFTER.min(remaining));
            }
        } else if let Some(cached) = result {
            self.put(key, cached);
        }
    }

    /// Caches a response, if its lifetime allows that. A denial without one is kept for outages, because musl uses the addresses of
    /// one family only if the query for the other has an answer, too.
    pub(super) fn put(&mut self, key: Key, cached: RecursorAnswer) {
        let now = cached.since;
        if self.swept_at.is_none_or(|swept_at| now >= swept_at + SWEEP_INTERVAL) {
            self.entries.retain(|_, entry| !entry.cached.is_useless(self.max_stale, now));
            self.swept_at = Some(now);
        }

        if cached.answer.lifetime == 0 && !cached.answer.is_bare_denial() {
            self.entries.remove(&key);
        } else {
            self.entries.insert(key, Entry { refresh_at: expiry(&cached), cached });
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

fn expiry(cached: &RecursorAnswer) -> Instant {
    cached.since + Duration::from_secs(u64::from(cached.answer.lifetime))
}
