//! Which services and nodes of a whole state were used. A sidecar needs to know when the registry has become so large
//! that it copies only these.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use super::{State, Topic};

/// 65,536 marks in 8 KiB.
const WORDS: usize = 1024;

/// Marks of used topics, chosen by hash. Topics that share a mark count as used together, so that a few copies more
/// than needed are kept.
#[derive(Debug)]
pub struct UseMarks([AtomicU64; WORDS]);

impl Default for UseMarks {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; WORDS])
    }
}

impl UseMarks {
    pub(super) fn set(&self, topic: &Topic) {
        let (word, bit) = mark_position(topic);
        // Most uses find the mark. They leave its cache line shared between the processors.
        if self.0[word].load(Relaxed) & bit == 0 {
            self.0[word].fetch_or(bit, Relaxed);
        }
    }

    /// The state's services and nodes used since the last call.
    pub(super) fn take(&self, state: &State) -> Vec<Topic> {
        let marks: Vec<u64> = self.0.iter().map(|word| word.swap(0, Relaxed)).collect();
        if marks.iter().all(|word| *word == 0) {
            return Vec::new();
        }
        let services = state.names.keys().cloned().map(Topic::Service);
        let proxies = state.proxies.keys().map(|(service, _)| Topic::Proxies(service.clone()));
        let nodes = state.nodes.keys().cloned().map(Topic::Node);
        let topics = services.chain(nodes).chain(proxies.filter(|topic| state.can_copy(topic)));
        let is_used = |topic: &Topic| {
            let (word, bit) = mark_position(topic);
            marks[word] & bit != 0
        };
        topics.filter(is_used).collect()
    }
}

/// The word and the bit of a topic's mark.
fn mark_position(topic: &Topic) -> (usize, u64) {
    let mut hasher = DefaultHasher::new();
    topic.hash(&mut hasher);
    let hash = hasher.finish();
    (hash as usize / 64 % WORDS, 1 << (hash % 64))
}
