//! Encoded parts, shared by all subscription streams. The first stream that sends a change of a service or a node compares
//! the two states and encodes the difference. The other subscribers of that topic send the same bytes.
//!
//! The whole content of a topic takes much longer to encode, and a thousand sidecars may each need fifty of them. These
//! parts are encoded in turn on half of the processors, so that Raft, gossip and requests keep running.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use lictor_base::tasks::background_threads;
use lictor_proto::encode_part;
use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::Semaphore, task::yield_now};

/// The most parts in the cache. Subscribers send a change at about the same time, so only recent ones are needed.
const MAX_PARTS: usize = 1024;
/// The most bytes in the cache. The newest part is kept whatever its size.
const MAX_BYTES: usize = 16 << 20;

/// The messages of one part. Empty if nothing has changed.
pub(super) type EncodedPart = Arc<[Bytes]>;

/// Identifies a part. On one server, the index of a topic determines its content.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PartKey {
    topic: Topic,
    /// Whether the topic is the subscriber's own node, whose checks have their definitions.
    is_own: bool,
    /// The index of the subscriber's copy; `None` for the whole content.
    from: Option<Index>,
    to: Index,
}

/// The most recently encoded parts.
pub(super) struct EncodedPartCache {
    recent: Mutex<RecentParts>,
    /// Permits to encode the whole content of a topic.
    whole_parts: Semaphore,
    /// Permits for new streams to wait for those, so that running streams never wait behind many of them.
    first_parts: Semaphore,
}

impl Default for EncodedPartCache {
    fn default() -> Self {
        let permits = background_threads();
        Self { recent: Mutex::default(), whole_parts: Semaphore::new(permits), first_parts: Semaphore::new(permits) }
    }
}

#[derive(Default)]
struct RecentParts {
    parts: HashMap<PartKey, EncodedPart>,
    /// The oldest first.
    order: VecDeque<PartKey>,
    bytes: usize,
}

impl EncodedPartCache {
    /// [`State::part`] in encoded form, for the host of `node`. A whole part waits for those of other streams.
    pub async fn get(&self, state: &State, topic: Topic, node: &Key, since: Option<&State>) -> EncodedPart {
        // After a restore, every part is whole.
        if since.is_some_and(|since| state.continues(since)) {
            return self.get_or_encode(state, topic, node, since);
        }
        let _permit = self.whole_parts.acquire().await;
        // Other tasks get this thread between two parts.
        yield_now().await;
        self.get_or_encode(state, topic, node, None)
    }

    /// The whole content of a topic for a stream that has just started.
    pub async fn get_first(&self, state: &State, topic: Topic, node: &Key) -> EncodedPart {
        let _permit = self.first_parts.acquire().await;
        self.get(state, topic, node, None).await
    }

    fn get_or_encode(&self, state: &State, topic: Topic, node: &Key, since: Option<&State>) -> EncodedPart {
        let is_own = matches!(&topic, Topic::Node(key) if key == node);
        let key =
            PartKey { from: since.map(|since| since.index_of(&topic)), to: state.index_of(&topic), topic, is_own };
        if let Some(part) = self.recent().parts.get(&key) {
            return part.clone();
        }
        // Not under the lock, because a large service would delay all streams.
        let part: EncodedPart =
            state.part(&key.topic, since).map_or_default(|part| encode_part(&part.for_host(node))).into();
        self.recent().insert(key, &part);
        part
    }

    fn recent(&self) -> MutexGuard<'_, RecentParts> {
        self.recent.lock()
    }
}

impl RecentParts {
    fn insert(&mut self, key: PartKey, part: &EncodedPart) {
        // Another thread may have encoded it at the same time.
        if self.parts.contains_key(&key) {
            return;
        }
        self.bytes += size(part);
        while (self.parts.len() >= MAX_PARTS || self.bytes > MAX_BYTES)
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.parts.remove(&oldest).map_or(0, |part| size(&part));
        }
        self.order.push_back(key.clone());
        self.parts.insert(key, part.clone());
    }
}

fn size(part: &[Bytes]) -> usize {
    part.iter().map(Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use std::time::Duration;

    use futures_util::{FutureExt, future::join_all};
    use lictor_base::time::Time;
    use lictor_registry::{
        command::{Command, Registration},
        model::{Key, Node, Service},
    };
    use tokio::time::timeout;

    use super::*;

    static NO_NODE: std::sync::LazyLock<Key> = std::sync::LazyLock::new(Key::default);

    fn web() -> Topic {
        Topic::Service(Key::new("web"))
    }

    /// The state after one more instance of a service was registered.
    fn with_instance(state: &StateWithKeys, name: &str) -> StateWithKeys {
        let index = Index(state.index().0 + 10);
        let mut state = state.clone();
        let node = Node { name: format!("n{index}").into(), ..Node::default() };
        let service = Some(Service { id: name.into(), name: name.into(), ..Service::default() });
        let registration = Registration { node, service, ..Registration::default() };
        state.apply(index, Time(0), &Command::Register(Box::new(registration)));
        state
    }

    #[test]
    fn subscribers_with_the_same_copy_share_a_part() {
        let cache = EncodedPartCache::default();
        let first = with_instance(&StateWithKeys::default(), "web");
        let unrelated = with_instance(&first, "db");
        let second = with_instance(&unrelated, "web");
        let third = with_instance(&second, "web");
        let shared = cache.get_or_encode(&second, web(), &NO_NODE, Some(&first));
        assert!(Arc::ptr_eq(&shared, &cache.get_or_encode(&second, web(), &NO_NODE, Some(&unrelated))));
        for (state, since) in [(&second, Some(&first)), (&third, Some(&first)), (&third, Some(&second)), (&third, None)]
        {
            let since = since.map(|state| &**state);
            assert_eq!(
                *cache.get_or_encode(state, web(), &NO_NODE, since),
                *encode_part(&state.part(&web(), since).unwrap())
            );
        }
        assert!(cache.get_or_encode(&unrelated, web(), &NO_NODE, Some(&first)).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn only_whole_parts_wait_for_their_turn() {
        let cache = EncodedPartCache { whole_parts: Semaphore::new(0), ..EncodedPartCache::default() };
        let first = with_instance(&StateWithKeys::default(), "web");
        let second = with_instance(&first, "web");
        let get = |since| timeout(Duration::from_secs(1), cache.get(&second, web(), &NO_NODE, since));
        assert!(get(Some(&first)).await.is_ok() && get(None).await.is_err());
        cache.whole_parts.add_permits(1);
        assert!(get(None).await.is_ok() && get(None).await.is_ok());
    }

    #[tokio::test]
    async fn running_stream_overtakes_new_streams() {
        let cache = EncodedPartCache::default();
        let state = with_instance(&StateWithKeys::default(), "web");
        let new_streams =
            (0..100 * cache.first_parts.available_permits()).map(|_| cache.get_first(&state, web(), &NO_NODE));
        let mut new_streams: Vec<_> = new_streams.map(Box::pin).collect();
        // All enter the queue, and only the first few proceed.
        new_streams.iter_mut().for_each(|part| assert!(tokio::task::unconstrained(part).now_or_never().is_none()));
        let first = new_streams.len() / 100;
        let both =
            async { tokio::join!(cache.get(&state, web(), &NO_NODE, None), join_all(&mut new_streams[..first])) };
        assert!(timeout(Duration::from_secs(20), both).await.is_ok());
    }

    #[test]
    fn oldest_parts_are_evicted_at_the_limits() {
        let key = |index: usize| PartKey { topic: web(), is_own: false, from: None, to: Index(index as u64) };
        for (bytes, kept) in [(1, MAX_PARTS), (MAX_BYTES / 4, 4), (MAX_BYTES + 1, 1)] {
            let mut recent = RecentParts::default();
            let part = EncodedPart::from([Bytes::from(vec![0; bytes])]);
            (0..=2 * MAX_PARTS).for_each(|index| recent.insert(key(index), &part));
            assert_eq!((recent.parts.len(), recent.order.len(), recent.bytes), (kept, kept, kept * bytes));
            assert!(recent.parts.contains_key(&key(2 * MAX_PARTS)));
        }
    }
}
