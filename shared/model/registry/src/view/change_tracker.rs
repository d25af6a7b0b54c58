//! Tells a reader of many topics which of them have changed in the base, so that it does not have to compare them all.
//!
//! The writer marks changed topics under the lock with which it publishes the base, and a reader takes the marks and
//! the base under the same lock. So the marks are always those of the changes up to that state.

use std::{
    collections::{BTreeSet, HashMap},
    mem,
    sync::Arc,
};

use tokio::sync::Notify;

use super::{Reader, Shared, Update};
use crate::state::{State, Topic};

type TrackerId = u64;

/// All trackers of a view.
#[derive(Default)]
pub(super) struct Trackers {
    by_topic: HashMap<Topic, BTreeSet<TrackerId>>,
    marks: HashMap<TrackerId, Marks>,
    last_id: TrackerId,
}

/// The changes that a tracker has not taken yet.
struct Marks {
    topics: BTreeSet<Topic>,
    changed: Arc<Notify>,
}

impl Trackers {
    /// Marks the topics of an update. Returns the trackers to notify once the lock is released.
    pub fn mark(&mut self, update: &Update<'_>) -> Vec<Arc<Notify>> {
        let mut woken = Vec::new();
        let mark = |(topic, trackers): (&Topic, &BTreeSet<TrackerId>)| {
            for id in trackers {
                let Some(marks) = self.marks.get_mut(id) else { continue };
                if marks.topics.is_empty() {
                    woken.push(marks.changed.clone());
                }
                marks.topics.insert(topic.clone());
            }
        };
        match update {
            Update::ChangedTopics(touched) => {
                touched.iter().filter_map(|topic| self.by_topic.get_key_value(topic)).for_each(mark);
            }
            Update::Hints(_) => {}
            Update::Whole | Update::Reset { .. } => self.by_topic.iter().for_each(mark),
        }
        woken
    }

    fn remove_topic(&mut self, id: TrackerId, topic: &Topic) {
        if let Some(marks) = self.marks.get_mut(&id) {
            marks.topics.remove(topic);
        }
        if self.by_topic.get_mut(topic).is_some_and(|trackers| trackers.remove(&id) && trackers.is_empty()) {
            self.by_topic.remove(topic);
        }
    }
}

/// Collects the changes of a set of topics in the base of a view. It stores at most one mark for each topic, however
/// rarely the reader takes them. [`Topic::Prefix`] cannot be tracked.
pub struct ChangeTracker {
    shared: Arc<Shared>,
    id: TrackerId,
    topics: BTreeSet<Topic>,
    changed: Arc<Notify>,
}

impl ChangeTracker {
    /// Creates a tracker without topics.
    pub fn new(reader: &Reader) -> Self {
        let changed = Arc::new(Notify::new());
        let trackers = &mut reader.shared.layers.lock().trackers;
        trackers.last_id += 1;
        trackers.marks.insert(trackers.last_id, Marks { topics: BTreeSet::new(), changed: changed.clone() });
        Self { shared: reader.shared.clone(), id: trackers.last_id, topics: BTreeSet::new(), changed }
    }

    /// The tracked topics.
    pub fn topics(&self) -> &BTreeSet<Topic> {
        &self.topics
    }

    /// Tracks the changes of a topic from now on.
    pub fn add(&mut self, topic: Topic) {
        self.shared.layers.lock().trackers.by_topic.entry(topic.clone()).or_default().insert(self.id);
        self.topics.insert(topic);
    }

    /// Stops tracking a topic, and discards its mark.
    pub fn remove(&mut self, topic: &Topic) {
        self.shared.layers.lock().trackers.remove_topic(self.id, topic);
        self.topics.remove(topic);
    }

    /// Returns when there are changes to take, and sometimes without any. Cancel-safe.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The current base, and the tracked topics in which it may differ from the base of the previous call.
    pub fn take(&mut self) -> (Arc<State>, BTreeSet<Topic>) {
        let mut layers = self.shared.layers.lock();
        let topics = layers.trackers.marks.get_mut(&self.id).map(|marks| mem::take(&mut marks.topics));
        (layers.base.clone(), topics.unwrap_or_default())
    }
}

impl Drop for ChangeTracker {
    fn drop(&mut self) {
        // One at a time, so that the writer does not wait for thousands of topics.
        mem::take(&mut self.topics).iter().for_each(|topic| self.remove(topic));
        self.shared.layers.lock().trackers.marks.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::{
        model::{Index, Key},
        view::{self, tests::write},
    };

    fn service(name: &str) -> Topic {
        Topic::Service(Key::new(name))
    }

    fn tracker(reader: &Reader, services: &[&str]) -> ChangeTracker {
        let mut tracker = ChangeTracker::new(reader);
        services.iter().for_each(|name| tracker.add(service(name)));
        tracker
    }

    async fn is_woken(tracker: &ChangeTracker) -> bool {
        timeout(Duration::from_secs(1), tracker.changed()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn each_tracker_gets_the_changes_of_its_topics_once() {
        let (mut writer, reader) = view::new();
        let mut first = tracker(&reader, &["a", "b"]);
        let mut second = tracker(&reader, &["b", "c"]);
        write(&mut writer, 1, "a");
        assert_eq!((is_woken(&first).await, is_woken(&second).await), (true, false));
        write(&mut writer, 2, "b");
        write(&mut writer, 3, "other");
        let (state, changed) = first.take();
        assert_eq!((state.index(), changed), (Index(3), [service("a"), service("b")].into()));
        assert_eq!(second.take().1, [service("b")].into());
        assert!(first.take().1.is_empty() && !is_woken(&first).await);
        writer.replace(State::clone(&state));
        assert!(is_woken(&first).await);
        assert_eq!(first.take().1, *first.topics(), "anything may differ in a snapshot");
    }

    #[test]
    fn removed_topics_and_trackers_leave_nothing() {
        let (mut writer, reader) = view::new();
        let mut first = tracker(&reader, &["a", "b"]);
        let mut second = tracker(&reader, &["a"]);
        write(&mut writer, 1, "a");
        first.remove(&service("a"));
        second.take();
        write(&mut writer, 2, "a");
        assert_eq!((first.take().1.len(), second.take().1.len()), (0, 1));
        drop((first, second));
        let trackers = &reader.shared.layers.lock().trackers;
        assert!(trackers.by_topic.is_empty() && trackers.marks.is_empty());
    }
}
