//! Caches the recursors' responses for their lifetime, and beyond it for outages (RFC 8767). Pure: the caller passes the time.
//!
//! The number of entries and their size are limited. If the cache is full, the entry that expires first is evicted.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use tokio::time::Instant;

use super::{question::Key, response::RawResponse};

/// Limit on the number of entries.
pub(super) const ENTRIES_MAX: usize = 20_000;
/// Limit on the size of the cache, in bytes.
const BYTES_MAX: usize = 32 << 20;
/// Approximate overhead of an entry in bytes, without its response and two copies of its key.
const ENTRY_BYTES: usize = 256;
/// How long an expired response is served without asking, after the recursors have failed to renew it.
const RECHECK_AFTER: Duration = Duration::from_secs(10);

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
}

#[derive(Debug)]
struct Entry {
    cached: RecursorAnswer,
    /// Until then, the recursors are not asked.
    refresh_at: Instant,
    number: u64,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    max_stale: Duration,
    entries: HashMap<Key, Entry>,
    /// Keys by expiry time. The number distinguishes entries with the same time.
    by_expiry: BTreeMap<(Instant, u64), Key>,
    bytes: usize,
    number: u64,
}

impl Cache {
    pub(super) fn new(max_stale: Duration) -> Self {
        Self { max_stale, ..Self::default() }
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
        (cached.answer.is_conclusive() && !self.is_useless(expiry(cached), now)).then(|| cached.clone())
    }

    fn is_useless(&self, expiry: Instant, now: Instant) -> bool {
        now.checked_duration_since(expiry).is_some_and(|expired| expired >= self.max_stale)
    }

    /// Records the result of a query. A failure does not replace an expired answer.
    pub(super) fn record(&mut self, key: Key, result: Option<RecursorAnswer>, now: Instant) {
        let has_failed = result.as_ref().is_none_or(|cached| !cached.answer.is_conclusive());
        if has_failed && let Some(stale) = self.fallback(&key, now) {
            let remaining = self.max_stale - now.saturating_duration_since(expiry(&stale));
            self.entries
                .entry(key)
                .and_modify(|entry| entry.refresh_at = entry.refresh_at.max(now + RECHECK_AFTER.min(remaining)));
        } else if let Some(cached) = result {
            self.put(key, cached);
        }
    }

    /// Caches a response, if its lifetime allows that. A denial without one is kept for outages, because musl uses the addresses of
    /// one family only if the query for the other has an answer, too.
    pub(super) fn put(&mut self, key: Key, cached: RecursorAnswer) {
        self.remove(&key);
        let bytes = size(&key, &cached);
        if (cached.answer.lifetime == 0 && !cached.answer.is_bare_denial()) || bytes > BYTES_MAX {
            return;
        }

        while self.entries.len() >= ENTRIES_MAX || self.bytes + bytes > BYTES_MAX {
            let Some(first) = self.by_expiry.values().next().cloned() else { break };
            self.remove(&first);
        }
        // Remove useless entries even if there is room.
        while let Some((_, expired_key)) =
            self.by_expiry.first_key_value().filter(|((expiry, _), _)| self.is_useless(*expiry, cached.since))
        {
            let expired_key = expired_key.clone();
            self.remove(&expired_key);
        }

        self.number += 1;
        self.bytes += bytes;
        self.by_expiry.insert((expiry(&cached), self.number), key.clone());
        self.entries.insert(key, Entry { refresh_at: expiry(&cached), cached, number: self.number });
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    fn remove(&mut self, key: &Key) {
        if let Some(Entry { cached, number, .. }) = self.entries.remove(key) {
            self.by_expiry.remove(&(expiry(&cached), number));
            self.bytes -= size(key, &cached);
        }
    }
}

fn expiry(cached: &RecursorAnswer) -> Instant {
    cached.since + Duration::from_secs(u64::from(cached.answer.lifetime))
}

fn size(key: &Key, cached: &RecursorAnswer) -> usize {
    cached.answer.bytes() + 2 * key.bytes() + ENTRY_BYTES
}
