//! The response cache: a response is encoded once for each query and each version of its data.
//!
//! A *question* consists of an endpoint, its parameter, the caller's sharing key, and the query parameters that affect
//! the response (all except [`NOT_IN_KEY`]). Its [`CacheSlot`] stores the last response with the index of every topic
//! that it depends on. An index grows with every change of its topic, so the response is valid while all indexes are
//! unchanged, and no invalidation is needed. A new response is encoded while the slot is locked, because concurrent
//! callers would otherwise do the same work.
//!
//! A response above [`ANSWER_BYTES`] is only shared while a client is receiving it.
//!
//! A *target* is the path and query string of a request. After a response from a slot, the cache remembers the target,
//! and later requests with the same text get the response without being parsed ([`CacheRef`]).
//!
//! The cache has limits on entries and bytes (`bounded_cache`), and unused entries are removed
//! ([`evict_unused_periodically`]). The handlers define the topics of a question: [`crate::read::Read`].

use std::{
    fmt, io,
    sync::{Arc, Weak},
    time::Duration,
};

use lictor_acl::AuthenticatedCaller;
use lictor_base::query::Query;
use lictor_net::limits::{Claimant, cache_bytes};
use lictor_reads::Mode;
use lictor_registry::{
    model::Index,
    state::{State, Topic},
    view::Reader,
};
use lictor_telemetry::metrics::CatalogResponse;
use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

use super::bounded_cache::{BoundedCache, Entry, Limits};
use crate::{
    answer::{Answer, WeakAnswer},
    counting::UsageSubject,
    route::Request,
    scans,
};

/// The parameters for authentication, consistency, waiting and counting. All others may affect the response.
const NOT_IN_KEY: [&str; 10] =
    ["uncounted", "index", "wait", "stale", "consistent", "cached", "max_stale", "token", "dc", "datacenter"];
/// Size limit of a cached response in bytes, including its compressed form. A small memory budget lowers all sizes here.
pub(crate) const ANSWER_BYTES: usize = 8 * 1024 * 1024;
/// Approximate overhead of a slot in bytes: its structure, headers and topics.
const SLOT_BYTES: usize = 1024;
/// The limits for responses.
const ANSWERS: Limits =
    Limits { entries: 8 * 1024, bytes: 32 * 1024 * 1024, key_bytes: 2 * 1024, entry_bytes: ANSWER_BYTES };
/// The limits for targets.
const TARGETS: Limits = Limits { entries: 4 * 1024, bytes: 2 * 1024 * 1024, key_bytes: 1024, entry_bytes: 2 * 1024 };

/// Unused responses are removed after two to three times this interval.
const EVICTION_INTERVAL: Duration = Duration::from_secs(20);
/// Free memory is returned to the system if one cleanup has removed at least this many bytes.
const RELEASE_THRESHOLD_BYTES: u64 = 256 * 1024;

/// The response cache of a node.
pub struct ResponseCache {
    slots: BoundedCache<Slot>,
    targets: BoundedCache<Target>,
}

impl Default for ResponseCache {
    fn default() -> Self {
        let scaled = |full: Limits| Limits {
            entries: (cache_bytes(full.bytes) / (full.bytes / full.entries)).max(1),
            bytes: cache_bytes(full.bytes),
            entry_bytes: cache_bytes(full.entry_bytes),
            ..full
        };
        Self { slots: BoundedCache::new(scaled(ANSWERS)), targets: BoundedCache::new(scaled(TARGETS)) }
    }
}

/// How a response can be repeated without parsing the request.
#[derive(Clone, Debug)]
pub(crate) struct CacheRef {
    /// The cache slot or key copy with the response, unless it has been evicted.
    pub slot: Weak<dyn CurrentAnswer>,
    /// Never `Consistent`. With `Leader`, each repetition needs a barrier first.
    pub mode: Mode,
    /// The response is valid for all callers with the same [`AuthenticatedCaller::sharing_key`].
    pub caller: Arc<AuthenticatedCaller>,
    pub usage_subject: UsageSubject,
}

/// Has a response that may become outdated.
pub(crate) trait CurrentAnswer: fmt::Debug + Send + Sync {
    /// The response, if it is current.
    fn current(&self, reader: &Reader) -> Option<Answer>;
}

/// The cached information about a target.
#[derive(Clone)]
pub(crate) struct Target {
    /// The index of its endpoint in the table.
    pub endpoint: usize,
    pub cache_ref: CacheRef,
}

impl ResponseCache {
    /// Looks up a path and query string for callers with these permissions.
    pub(crate) fn target(&self, rights: &[u8], text: &str) -> Option<Target> {
        let key = if rights.is_empty() { text.as_bytes() } else { &[rights, text.as_bytes()].concat() };
        self.targets.get(key).map(|entry| entry.value.clone())
    }

    /// Stores a path and query string.
    pub(crate) fn remember(&self, rights: &[u8], text: &str, endpoint: usize, cache_ref: &CacheRef) {
        let target = Target { endpoint, cache_ref: cache_ref.clone() };
        self.targets.insert([rights, text.as_bytes()].concat(), target, size_of::<Target>());
    }

    /// Returns the cached response to a question if it is current, or else the result of `encode`. Also returns its
    /// slot, unless the question is too long to be cached. `None` if `encode` has no response.
    pub(crate) fn answer(
        &self,
        question: &[u8],
        reader: &Reader,
        topics: impl Iterator<Item = Topic>,
        encode: impl FnOnce(&State) -> Option<Answer>,
    ) -> Option<(Answer, Option<Weak<CacheSlot>>)> {
        let Some(slot) = self.slots.get_or_default(question) else {
            CatalogResponse::Encoded.count();
            return Some((encode(&reader.load_full())?, None));
        };
        let (answer, weight_bytes) = slot.answer(reader, topics, encode)?;
        if let Some(weight_bytes) = weight_bytes {
            self.slots.update_size(question, &slot, weight_bytes);
        }
        Some((answer, Some(Arc::downgrade(&slot))))
    }

    /// As [`Self::answer`], for an `encode` that takes long ([`scans`]). The slot is not locked in the meantime. All callers
    /// that wait when a scan begins share its response, however often the data changes.
    pub(crate) async fn answer_scan(
        &self,
        question: &[u8],
        claimant: Claimant,
        reader: &Reader,
        topics: Vec<Topic>,
        encode: &(dyn Fn(&State) -> Option<Answer> + Sync),
    ) -> Option<(Answer, Option<Weak<CacheSlot>>)> {
        let slot = self.slots.get_or_default(question).unwrap_or_default();
        let at_arrival = with_indexes(topics.iter().cloned(), &reader.load());
        let reuse = |last: &Option<CachedResponse>| {
            let answer = last.as_ref()?.at_least(&at_arrival)?;
            CatalogResponse::Cached.count();
            Some((answer, Some(Arc::downgrade(&slot))))
        };
        if let Some(cached) = reuse(&slot.lock()) {
            return Some(cached);
        }

        let queue = slot.scan_queue();
        let mut last = queue.lock().await;
        if let Some(shared) = reuse(&last) {
            return Some(shared);
        }

        *last = None;
        CatalogResponse::Encoded.count();
        let scan = || {
            let state = reader.load_full();
            Some((encode(&state)?, with_indexes(topics.into_iter(), &state)))
        };
        let (answer, versions) = scans::run(claimant, scan).await?;
        *last = answer
            .try_clone()
            .map(|answer| CachedResponse { answer: Stored::Strong(answer), versions: versions.clone() });

        let weight_bytes = store(&mut slot.lock(), &answer, versions);
        self.slots.update_size(question, &slot, weight_bytes);
        Some((answer, Some(Arc::downgrade(&slot))))
    }
}

/// Removes unused entries until the node stops, so that the memory used by a flood of requests is soon
/// released. Must run as a long-lived task.
pub async fn evict_unused_periodically(answers: Arc<ResponseCache>, stopping: CancellationToken) -> io::Result<()> {
    while stopping.run_until_cancelled(tokio::time::sleep(EVICTION_INTERVAL)).await.is_some() {
        let evicted_bytes = answers.slots.evict_unused() + answers.targets.evict_unused();
        if evicted_bytes >= RELEASE_THRESHOLD_BYTES {
            // This may take a few milliseconds. A panic ends the process anyway.
            let _ = tokio::task::spawn_blocking(lictor_sys::heap::release_free_memory).await;
        }
    }
    Ok(())
}

#[cfg(test)]
impl ResponseCache {
    /// The number of entries and their size in bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        let slots = self.slots.size();
        let targets = self.targets.size();
        (slots.0 + targets.0, slots.1 + targets.1)
    }
}

/// The cache key of a question. It includes the request's origin, because `near=_agent` has another
/// meaning for callers in other datacenters.
pub(crate) fn question_key(request: &Request, caller: &AuthenticatedCaller) -> Vec<u8> {
    let mut key = Vec::with_capacity(128);
    key.extend(caller.sharing_key());
    key.push(request.origin as u8);
    key.extend(request.endpoint.to_le_bytes());
    let mut push = |text: &str| {
        key.extend(text.len().to_le_bytes());
        key.extend(text.as_bytes());
    };
    push(&request.parameter);
    for (name, value) in key_parameters(&request.query) {
        push(name);
        push(value);
    }
    key
}

/// The parameters that may affect a response.
pub(crate) fn key_parameters(query: &Query) -> impl Iterator<Item = (&str, &str)> {
    query.pairs().filter(|(name, _)| !NOT_IN_KEY.contains(name))
}

/// Stores the response to one question.
pub(crate) type CacheSlot = Entry<Slot>;

#[derive(Debug, Default)]
pub(crate) struct Slot {
    cached: Mutex<Option<CachedResponse>>,
    scan_queue: Mutex<Weak<ScanQueue>>,
}

/// The callers that need a scan take turns at this lock. It keeps the last response, whatever its size, until all have left.
type ScanQueue = tokio::sync::Mutex<Option<CachedResponse>>;

#[derive(Debug)]
struct CachedResponse {
    answer: Stored,
    /// The topics that the response depends on, each with its index at the time of encoding.
    versions: Box<[(Topic, Index)]>,
}

#[derive(Debug)]
enum Stored {
    Strong(Answer),
    Weak(WeakAnswer),
}

impl Stored {
    fn try_clone(&self) -> Option<Answer> {
        match self {
            Self::Strong(answer) => answer.try_clone(),
            Self::Weak(answer) => answer.upgrade(),
        }
    }
}

impl CachedResponse {
    /// The response, if it is valid for this state.
    fn current(&self, state: &State) -> Option<Answer> {
        if self.versions.iter().any(|(topic, index)| state.index_of(topic) != *index) {
            return None;
        }
        // Marks the topics as used, so that a partial view keeps their copies.
        self.versions.iter().for_each(|(topic, _)| _ = state.covers(topic));
        self.answer.try_clone()
    }

    /// The response, if it is not older than these indexes of its topics.
    fn at_least(&self, indexes: &[(Topic, Index)]) -> Option<Answer> {
        let is_recent = self.versions.iter().zip(indexes).all(|((_, index), (_, least))| index >= least);
        if is_recent { self.answer.try_clone() } else { None }
    }
}

fn with_indexes(topics: impl Iterator<Item = Topic>, state: &State) -> Box<[(Topic, Index)]> {
    let with_index = |topic| {
        let index = state.index_of(&topic);
        (topic, index)
    };
    topics.map(with_index).collect()
}

/// Puts a response into a slot. Returns the size of the slot in bytes.
fn store(cached: &mut Option<CachedResponse>, answer: &Answer, versions: Box<[(Topic, Index)]>) -> usize {
    let (stored, body_bytes) = match answer.large_body() {
        Some(_) => (answer.downgrade().map(Stored::Weak), 0),
        None => (answer.try_clone().map(Stored::Strong), answer.weight_bytes()),
    };
    *cached = stored.map(|answer| CachedResponse { answer, versions });
    SLOT_BYTES + body_bytes
}

impl CurrentAnswer for CacheSlot {
    fn current(&self, reader: &Reader) -> Option<Answer> {
        let answer = self.lock().as_ref()?.current(&reader.load())?;
        // Requests with a known target do not look the slot up in the cache.
        self.touch();
        CatalogResponse::Cached.count();
        Some(answer)
    }
}

impl CacheSlot {
    /// Returns the cached response or a new one, with its size in bytes if that has changed.
    fn answer(
        &self,
        reader: &Reader,
        topics: impl Iterator<Item = Topic>,
        encode: impl FnOnce(&State) -> Option<Answer>,
    ) -> Option<(Answer, Option<usize>)> {
        let mut cached = self.lock();
        // Load the state under the lock, so that a newer response is never replaced with an older one.
        let state = reader.load_full();
        if let Some(answer) = cached.as_ref().and_then(|cached| cached.current(&state)) {
            CatalogResponse::Cached.count();
            return Some((answer, None));
        }
        CatalogResponse::Encoded.count();
        let answer = encode(&state)?;
        let weight_bytes = store(&mut cached, &answer, with_indexes(topics, &state));
        Some((answer, Some(weight_bytes)))
    }

    fn scan_queue(&self) -> Arc<ScanQueue> {
        let mut current = self.value.scan_queue.lock();
        let queue = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&queue);
        queue
    }

    fn lock(&self) -> MutexGuard<'_, Option<CachedResponse>> {
        self.value.cached.lock()
    }
}
