//! Encoded parts, shared by all subscription streams. The first stream that sends a change of a service or a node compares
//! the two states and encodes the difference. The other subscribers of that topic send the same bytes.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use lictor_catalog::{
    model::Index,
    state::{State, Topic},
};
use lictor_proto::encode_part;

/// The most parts in the cache. Subscribers send a change at about the same time, so only recent ones are needed.
const MAX_PARTS: usize = 1024;
/// The most bytes in the cache. The newest part is kept whatever its size.
const MAX_BYTES: usize = 16 << 20;

/// The messages of one part. None if nothing has changed.
pub(super) type EncodedPart = Arc<[Bytes]>;

/// Identifies a part. On one server, the index of a topic determines its content.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PartKey {
    topic: Topic,
    /// The index of the subscriber's copy; `None` for the whole content.
    from: Option<Index>,
    to: Index,
}

/// The most recently encoded parts.
#[derive(Default)]
pub(super) struct EncodedPartCache(Mutex<RecentParts>);

#[derive(Default)]
struct RecentParts {
    parts: HashMap<PartKey, EncodedPart>,
    /// The oldest first.
    order: VecDeque<PartKey>,
    bytes: usize,
}

impl EncodedPartCache {
    /// [`State::part`] in encoded form.
    pub fn get(&self, state: &State, topic: Topic, since: Option<&State>) -> EncodedPart {
        let key = PartKey { from: since.map(|since| since.index_of(&topic)), to: state.index_of(&topic), topic };
        if let Some(part) = self.recent().parts.get(&key) {
            return part.clone();
        }
        // Not under the lock, because a large service would delay all streams.
        let part: EncodedPart = state.part(&key.topic, since).map(|part| encode_part(&part)).unwrap_or_default().into();
        self.recent().insert(key, &part);
        part
    }

    fn recent(&self) -> MutexGuard<'_, RecentParts> {
        // No code panics between two related changes, so a poisoned lock still protects consistent data.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
    use lictor_base::time::Time;
    use lictor_catalog::{
        command::{Command, Registration},
        model::{Key, Node, Service},
    };

    use super::*;

    fn web() -> Topic {
        Topic::Service(Key::new("web"))
    }

    /// The state after one more instance of a service was registered.
    fn with_instance(state: &State, name: &str) -> State {
        let (mut state, index) = (state.clone(), Index(state.index().0 + 10));
        let node = Node { name: format!("n{index}").into(), ..Node::default() };
        let service = Some(Service { id: name.into(), name: name.into(), ..Service::default() });
        let registration = Registration { node, service, ..Registration::default() };
        state.apply(index, Time(0), &Command::Register(Box::new(registration)));
        state
    }

    #[test]
    fn subscribers_with_the_same_copy_share_a_part() {
        let cache = EncodedPartCache::default();
        let first = with_instance(&State::default(), "web");
        let unrelated = with_instance(&first, "db");
        let second = with_instance(&unrelated, "web");
        let third = with_instance(&second, "web");
        let shared = cache.get(&second, web(), Some(&first));
        assert!(Arc::ptr_eq(&shared, &cache.get(&second, web(), Some(&unrelated))));
        for (state, since) in [(&second, Some(&first)), (&third, Some(&first)), (&third, Some(&second)), (&third, None)]
        {
            assert_eq!(*cache.get(state, web(), since), *encode_part(&state.part(&web(), since).unwrap()));
        }
        assert!(cache.get(&unrelated, web(), Some(&first)).is_empty());
    }

    #[test]
    fn oldest_parts_are_evicted_at_the_limits() {
        let key = |index: usize| PartKey { topic: web(), from: None, to: Index(index as u64) };
        for (bytes, kept) in [(1, MAX_PARTS), (MAX_BYTES / 4, 4), (MAX_BYTES + 1, 1)] {
            let (mut recent, part) = (RecentParts::default(), EncodedPart::from([Bytes::from(vec![0; bytes])]));
            (0..=2 * MAX_PARTS).for_each(|index| recent.insert(key(index), &part));
            assert_eq!((recent.parts.len(), recent.order.len(), recent.bytes), (kept, kept, kept * bytes));
            assert!(recent.parts.contains_key(&key(2 * MAX_PARTS)));
        }
    }
}
