//! A node's view of the registry: one [`Writer`], any number of [`Reader`]s.
//!
//! A reader loads the current snapshot without locking or waiting. To wait for a change, a reader subscribes to a
//! [`Topic`] and is woken only when that topic changes. To wait for an index (read-your-writes, barriers), it is
//! woken once, when the index is reached. A reader of many topics uses a [`ChangeTracker`].
//!
//! **Two layers.** The *base* is the state received from the servers. Only the writer changes it; streams
//! resume from its index, and the agent compares its own services with it. The *visible* state is the base plus
//! those commands of this node that could not yet be sent to the servers ([`Reader::set_pending`]). Its instances
//! also carry the hints of gossip ([`Reader::set_hints`]). Usually there are neither, and both are the same state.
//!
//! **Indexes.** The index of a topic in the visible state never decreases, and it grows whenever a response about the
//! topic changes, whatever happens on the servers, this node and the network (`state::minimum_index`). So a response
//! may be cached while the indexes of its topics stay the same. [`State::index`] is the index of the base. It decreases
//! only when a state of another lineage replaces it ([`Writer::replace_lineage`], [`State::replacements`]).
//!
//! **Keys.** A state with keys refers to one version of a server's database, which can reuse no space until that state
//! is dropped. So readers get snapshots without keys, and may keep them for any time. Only [`Reader::read_keys`] and
//! [`Reader::base_with_keys`] return a [`StateWithKeys`]. A [`KeyLog`] names the keys that have changed recently.
//!
//! **Partial states.** In a large registry, the base of a sidecar has only some services and nodes. [`Reader::copy`]
//! waits until it has a topic, and the sidecar requests what readers wait for ([`Writer::demand`]).

mod age;
mod change_tracker;
mod contact;
mod demand;
mod key_log;
mod sender_clock;

use std::{
    collections::BTreeMap,
    future::Future,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use lictor_base::time::Time;
use parking_lot::Mutex;
use tokio::sync::{Notify, futures::OwnedNotified, oneshot};

pub use self::{
    age::{Age, AgeTracker, Confirmation},
    change_tracker::ChangeTracker,
    contact::Contact,
    demand::Demand,
    key_log::{ChangedKeys, KeyLog},
    sender_clock::SenderClock,
};
use self::{change_tracker::Trackers, demand::PendingDemand};
use crate::{
    command::Command,
    lineage::Position,
    model::Index,
    state::{
        ChangedTopics, HintCounts, Hints, Marks, State, StateWithKeys, Topic, UncertainNames, UseMarks, for_each_woken,
    },
};

/// Creates an empty view.
pub fn new() -> (Writer, Reader) {
    let shared = Arc::new(Shared::default());
    (Writer { shared: shared.clone() }, Reader { shared })
}

#[derive(Default)]
struct Shared {
    /// The visible state, without its keys.
    visible: ArcSwap<State>,
    /// The visible state. Stored first, so it is never older than `visible`.
    visible_with_keys: ArcSwap<StateWithKeys>,
    /// Locked while the visible state is computed.
    layers: Mutex<Layers>,
    /// Records the use of whole states, if that is needed.
    use_marks: OnceLock<Arc<UseMarks>>,
    /// Wakes the readers that wait for a topic. An entry is removed with its last [`TopicWatch`].
    subscribers: Mutex<BTreeMap<Topic, Arc<Notify>>>,
    /// The callers of [`Reader::reach`].
    index_waiters: Mutex<BTreeMap<Index, Vec<oneshot::Sender<()>>>>,
    demand: PendingDemand,
    /// The number of readers that need the whole registry.
    whole_readers: AtomicUsize,
    /// See [`Reader::is_withheld`].
    is_withheld: AtomicBool,
    /// See [`Writer::set_floor`].
    floor: ArcSwapOption<Position>,
}

/// The parts of the visible state.
#[derive(Default)]
struct Layers {
    /// The base, without its keys.
    base: Arc<State>,
    base_with_keys: Arc<StateWithKeys>,
    /// The latest changes of its keys.
    key_log: KeyLog,
    /// The readers that track changes of the base.
    trackers: Trackers,
    /// This node's commands that could not yet be sent to the servers, and when they were created.
    pending: Vec<Command>,
    pending_time: Time,
    /// The topics that these commands change in the visible state.
    pending_touched: ChangedTopics,
    marks: Marks,
    uncertain: UncertainNames,
}

impl Layers {
    /// Applies the pending commands to a copy of the base, unless that is empty. Returns the topics that they change,
    /// and those that the previous commands changed, because these may change back now.
    fn apply_pending(&mut self, state: &mut StateWithKeys) -> ChangedTopics {
        let index = state.index();
        let mut touched = std::mem::take(&mut self.pending_touched);
        if index > Index(0) {
            for command in &self.pending {
                self.pending_touched.extend(state.apply(index, self.pending_time, command).touched);
            }
        }
        touched.extend(self.pending_touched.iter().cloned());
        touched
    }
}

/// How a new state differs from the previous one.
enum Update<'a> {
    /// Changes touched these topics.
    ChangedTopics(&'a ChangedTopics),
    /// The base is the same, but other hints apply to these topics.
    Hints(&'a ChangedTopics),
    /// The whole state was replaced.
    Whole,
    /// The whole state was replaced, and may now have other rows at the same indexes.
    Reset {
        /// Whether it is known to belong to another lineage.
        has_diverged: bool,
    },
}

/// The only writer of a view's base.
pub struct Writer {
    shared: Arc<Shared>,
}

impl Writer {
    /// The base as last published, with its keys and without this node's pending commands.
    pub fn state(&self) -> Arc<StateWithKeys> {
        self.shared.layers.lock().base_with_keys.clone()
    }

    pub fn reader(&self) -> Reader {
        Reader { shared: self.shared.clone() }
    }

    /// Returns what readers wait for and a partial state does not have, as soon as there is anything. Cancel-safe, for
    /// one caller at a time.
    pub async fn demand(&self) -> Demand {
        self.shared.demand.take().await
    }

    /// Records from now on which services and nodes are used ([`State::take_used`]), also while the state is whole.
    pub fn record_uses(&mut self) {
        self.shared.use_marks.get_or_init(Arc::default);
    }

    /// Whether a reader needs the whole registry.
    pub fn is_whole_required(&self) -> bool {
        self.shared.whole_readers.load(Relaxed) > 0
    }

    /// Records whether the servers refuse to send their state to this node. A change wakes all waiting readers.
    pub fn set_withheld(&mut self, is_withheld: bool) {
        if self.shared.is_withheld.swap(is_withheld, Relaxed) != is_withheld {
            self.shared.wake(&Update::Whole);
        }
    }

    /// Records that the base, which comes from a file, has the permissions of this position and not of its own. It ends with the next
    /// state from a server.
    pub fn set_floor(&mut self, floor: Position) {
        self.shared.floor.store(Some(Arc::new(floor)));
    }

    /// Publishes the next state and wakes the readers that wait for a topic in `touched`.
    ///
    /// A state older than the current one is ignored.
    pub fn publish(&mut self, state: impl Into<StateWithKeys>, touched: &ChangedTopics) {
        self.shared.set_base(state.into(), &Update::ChangedTopics(touched));
    }

    /// Publishes a complete state (a snapshot) and wakes all waiting readers. A state
    /// older than the current one is ignored.
    pub fn replace(&mut self, state: impl Into<StateWithKeys>) {
        self.shared.set_base(state.into(), &Update::Whole);
    }

    /// Publishes the complete state of another lineage, whatever its index. Wakes all waiting readers and raises the
    /// index of every topic.
    pub fn replace_lineage(&mut self, state: impl Into<StateWithKeys>) {
        self.shared.set_base(state.into(), &Update::Reset { has_diverged: true });
    }

    /// As [`Writer::replace`], for a state that may or may not continue the current one. Raises the index of
    /// every topic, so that no cached response stays valid.
    pub fn reload(&mut self, state: impl Into<StateWithKeys>) {
        self.shared.set_base(state.into(), &Update::Reset { has_diverged: false });
    }
}

impl Shared {
    /// Replaces the base and wakes its readers. Ignores an older state, unless it belongs to another lineage.
    fn set_base(&self, mut state: StateWithKeys, update: &Update<'_>) {
        if let Some(marks) = self.use_marks.get() {
            state.record_uses(Arc::clone(marks));
        }

        let mut layers = self.layers.lock();
        let index = state.index();
        let base = layers.base.clone();
        let has_diverged = matches!(update, Update::Reset { has_diverged: true });
        if index < base.index() && !has_diverged {
            return;
        }

        let is_from_server = index > base.index() || matches!(update, Update::Reset { .. });
        let is_restored = base.index() > Index(0) && state.restored() != base.restored();
        state.replacements = base.replacements + u64::from(has_diverged || is_restored);
        let touched = if let Update::ChangedTopics(touched) = update { Some(*touched) } else { None };
        layers.uncertain.follow(&base, &state, touched);
        match update {
            // The first state may have keys that no change has named.
            Update::ChangedTopics(touched) if base.index() > Index(0) => layers.key_log.record(index, touched),
            _ => layers.key_log = KeyLog::after(index),
        }

        layers.base_with_keys = Arc::new(state);
        layers.base = Arc::new(layers.base_with_keys.without_keys());
        self.refresh_visible(&mut layers, update);
        if is_from_server && self.floor.load().is_some() {
            self.floor.store(None);
        }
        let trackers = layers.trackers.mark(update);
        drop(layers);

        trackers.iter().for_each(|tracker| tracker.notify_one());
        self.wake_index_waiters(index);
    }

    /// Wakes the readers that wait for this index or a lower one.
    fn wake_index_waiters(&self, index: Index) {
        let mut waiters = self.index_waiters.lock();
        let later = waiters.split_off(&Index(index.0 + 1));
        let reached = std::mem::replace(&mut *waiters, later);
        drop(waiters);

        for caller in reached.into_values().flatten() {
            // An error means that the caller gave up and dropped its receiver.
            let _ = caller.send(());
        }
    }

    /// Computes the visible state from the layers, and wakes the readers that wait for a topic that differs.
    fn refresh_visible(&self, layers: &mut Layers, update: &Update<'_>) {
        let previous = self.visible_with_keys.load();
        let has_pending = !layers.pending.is_empty() || !layers.pending_touched.is_empty();
        let has_other_tags = !has_pending && layers.marks.follow(&layers.base);

        let has_base_rows = !has_pending && !has_other_tags && layers.marks.is_empty() && layers.uncertain.is_empty();
        if has_base_rows && !previous.has_floors() && matches!(update, Update::ChangedTopics(_) | Update::Whole) {
            self.visible_with_keys.store(layers.base_with_keys.clone());
            self.visible.store(layers.base.clone());
            return self.wake(update);
        }

        let mut state = StateWithKeys::clone(&layers.base_with_keys);
        if has_base_rows
            && let Update::ChangedTopics(changed) = update
            && state.can_keep_floors_of(&previous, changed)
        {
            state.keep_floors_of(&previous);
            return self.show(state, update);
        }

        let mut touched = layers.apply_pending(&mut state);
        if layers.marks.follow(&state) || has_other_tags {
            touched.insert(Topic::Services);
        }
        layers.marks.show_in(&mut state);
        layers.uncertain.show_in(&mut state);
        state.remember_base(&layers.base);
        match update {
            Update::ChangedTopics(changed) | Update::Hints(changed) => {
                touched.extend(changed.iter().cloned());
                state.raise_indexes_over(&previous, &touched);
                self.show(state, &Update::ChangedTopics(&touched));
            }
            // The differences are unknown, so raise the index of every topic.
            Update::Whole | Update::Reset { .. } => {
                state.raise_all_indexes_over(&previous);
                self.show(state, update);
            }
        }
    }

    /// Stores a visible state that differs from the base, and wakes its readers.
    fn show(&self, state: StateWithKeys, update: &Update<'_>) {
        let without_keys = state.without_keys();
        self.visible_with_keys.store(Arc::new(state));
        self.visible.store(Arc::new(without_keys));
        self.wake(update);
    }

    /// Wakes the subscribers of the topics that an update may have changed.
    fn wake(&self, update: &Update<'_>) {
        let mut waiting: Vec<(Topic, Arc<Notify>)> = Vec::new();
        {
            let topics = self.subscribers.lock();
            let mut collect = |topic: &Topic, notify: &Arc<Notify>| waiting.push((topic.clone(), notify.clone()));
            match update {
                Update::ChangedTopics(touched) | Update::Hints(touched) => {
                    touched.iter().for_each(|topic| for_each_woken(&topics, topic, &mut collect))
                }
                Update::Whole | Update::Reset { .. } => {
                    topics.iter().for_each(|(topic, notify)| collect(topic, notify))
                }
            }
        }

        // Without holding the lock: there may be ten thousand waiting readers, while others subscribe and unsubscribe.
        waiting.iter().for_each(|(_, notify)| notify.notify_waiters());

        let mut topics = self.subscribers.lock();
        for (topic, notify) in waiting {
            drop(notify);
            forget_if_unused(&mut topics, &topic);
        }
    }
}

fn forget_if_unused(topics: &mut BTreeMap<Topic, Arc<Notify>>, topic: &Topic) {
    if topics.get(topic).is_some_and(|notify| Arc::strong_count(notify) == 1) {
        topics.remove(topic);
    }
}

/// Reads a view. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    shared: Arc<Shared>,
}

impl Reader {
    /// The state received from the servers, without this node's pending commands.
    pub fn base(&self) -> Arc<State> {
        self.shared.layers.lock().base.clone()
    }

    /// As [`Reader::base`], with the keys. The caller must limit how long it keeps the state.
    pub fn base_with_keys(&self) -> Arc<StateWithKeys> {
        self.shared.layers.lock().base_with_keys.clone()
    }

    /// As [`Reader::base_with_keys`], with the changes of keys that have led to that state.
    pub fn base_with_key_log(&self) -> (Arc<StateWithKeys>, KeyLog) {
        let layers = self.shared.layers.lock();
        (layers.base_with_keys.clone(), layers.key_log.clone())
    }

    /// Calls `read` with the current snapshot, including its keys. The caller must limit how long it keeps a clone.
    pub fn read_keys<T>(&self, read: impl FnOnce(&StateWithKeys) -> T) -> T {
        read(&self.shared.visible_with_keys.load())
    }

    /// Replaces this node's pending commands, which are applied on top of the base. They cannot be sent to the servers
    /// at the moment. Called only by the node's agent. An empty view applies them to its first state.
    pub fn set_pending(&self, commands: Vec<Command>, time: Time) {
        let mut layers = self.shared.layers.lock();
        if commands.is_empty() && layers.pending.is_empty() {
            return;
        }

        layers.pending = commands;
        layers.pending_time = time;
        if layers.base.index() > Index(0) {
            self.shared.refresh_visible(&mut layers, &Update::ChangedTopics(&ChangedTopics::default()));
        }
    }

    /// Replaces the hints of gossip. They also apply to later states. A change takes a pass over the keys of all instances.
    pub fn set_hints(&self, hints: Hints) {
        let mut layers = self.shared.layers.lock();
        let mut touched = layers.uncertain.set_unlisted(&hints.unlisted, &self.load());
        touched.extend(layers.marks.set_hints(hints, &self.load()));
        if !touched.is_empty() {
            self.shared.refresh_visible(&mut layers, &Update::Hints(&touched));
        }
    }

    /// Lets the view deny the names that only its former cluster had ([`State::awaits_former_names_since`]).
    pub fn forget_former_cluster(&self) {
        let mut layers = self.shared.layers.lock();
        if layers.uncertain.forget_former_cluster() {
            self.shared.refresh_visible(&mut layers, &Update::Reset { has_diverged: false });
        }
    }

    /// The present hints of gossip. Usually there are none.
    pub fn hints(&self) -> Hints {
        self.shared.layers.lock().marks.hints().clone()
    }

    pub fn hint_counts(&self) -> HintCounts {
        self.shared.layers.lock().marks.counts()
    }

    /// The current snapshot, without keys.
    pub fn load(&self) -> arc_swap::Guard<Arc<State>> {
        self.shared.visible.load()
    }

    /// The position of the latest permissions that this node has applied, also before a restart. An older server may allow too much.
    pub fn position(&self) -> Position {
        self.shared.floor.load().as_deref().copied().unwrap_or_else(|| self.load().position())
    }

    /// Whether the view still has a [floor](Writer::set_floor).
    pub fn has_floor(&self) -> bool {
        self.shared.floor.load().is_some()
    }

    /// Whether the servers answer, but refuse to send their state to this node. The view is then empty or outdated, and
    /// questions go to them.
    pub fn is_withheld(&self) -> bool {
        self.shared.is_withheld.load(Relaxed)
    }

    /// Wakes the subscribers of a topic, because something outside of the view has changed for them.
    pub fn wake(&self, topic: Topic) {
        self.shared.wake(&Update::ChangedTopics(&[topic].into_iter().collect()));
    }

    /// The current snapshot without keys, for long-term use.
    pub fn load_full(&self) -> Arc<State> {
        self.shared.visible.load_full()
    }

    /// Returns when the view has reached `index`. Cancel-safe.
    pub async fn reach(&self, index: Index) {
        let reached = {
            let mut index_waiters = self.shared.index_waiters.lock();
            // Checked under the lock: the writer stores the state first and takes the lock afterwards.
            if self.load().index() >= index {
                return;
            }
            let (sender, receiver) = oneshot::channel();
            let callers = index_waiters.entry(index).or_default();
            callers.retain(|caller| !caller.is_closed());
            callers.push(sender);
            receiver
        };

        if self.load().is_partial() {
            self.shared.demand.add_index(index);
        }
        // Cannot fail: the sender stays in the map until the index is reached.
        let _ = reached.await;
    }

    /// Returns a snapshot with everything about a service or a node. Use that snapshot, because the next may lack the
    /// topic again. A partial state without it first gets a copy, which takes a round trip to a server. Never returns
    /// if there is no server, so callers need a time limit. Cancel-safe.
    pub async fn copy(&self, topic: &Topic) -> Arc<State> {
        // An empty state may become a partial one.
        let covering = || Some(self.load_full()).filter(|state| state.index() > Index(0) && state.covers(topic));
        if let Some(state) = covering() {
            return state;
        }

        let waiting = self.wait_for(topic);
        loop {
            let next = waiting.next();
            if let Some(state) = covering() {
                return state;
            }
            self.request_copy(topic);
            next.await;
        }
    }

    /// Requests a copy of a service or a node without waiting for it.
    pub fn request_copy(&self, topic: &Topic) {
        self.shared.demand.add_topic(topic);
        self.load().further_topics(topic).for_each(|further| self.shared.demand.add_topic(&further));
    }

    /// Requests a copy of a service or a node that a server has just answered for. It is made a little later, together
    /// with others.
    pub fn request_copy_later(&self, topic: &Topic) {
        self.shared.demand.add_topic_for_later(topic);
        self.load().further_topics(topic).for_each(|further| self.shared.demand.add_topic_for_later(&further));
    }

    /// Requires the whole registry, even on a node that usually copies only a part, until the returned value is
    /// dropped.
    #[must_use]
    pub fn require_whole(&self) -> RequiresWhole {
        self.shared.whole_readers.fetch_add(1, Relaxed);
        RequiresWhole(self.shared.clone())
    }

    /// Returns when `topic` has changed after `index`, with a snapshot that includes the change. Cancel-safe.
    pub async fn changed(&self, topic: &Topic, index: Index) -> Arc<State> {
        let waiting = self.wait_for(topic);
        loop {
            let next = waiting.next();
            if let Some(state) = Some(self.load_full()).filter(|state| state.index_of(topic) > index) {
                return state;
            }
            next.await;
        }
    }

    /// Subscribes to changes of a topic until the returned handle is dropped.
    #[must_use]
    pub fn wait_for(&self, topic: &Topic) -> TopicWatch {
        let notify = self.shared.subscribers.lock().entry(topic.clone()).or_default().clone();
        TopicWatch { shared: self.shared.clone(), topic: topic.clone(), notify: Some(notify) }
    }

    /// Whether a topic has subscribers.
    pub fn is_waited_for(&self, topic: &Topic) -> bool {
        self.shared.subscribers.lock().contains_key(topic)
    }

    /// The topics with subscribers that can be copied.
    pub fn copies_waited_for(&self) -> Vec<Topic> {
        let state = self.load();
        self.shared.subscribers.lock().keys().filter(|topic| state.can_copy(topic)).cloned().collect()
    }

    /// The highest index for which a caller of [`Reader::reach`] waits, or 0.
    pub fn index_waited_for(&self) -> Index {
        let waiters = self.shared.index_waiters.lock();
        let highest = waiters.iter().rfind(|(_, callers)| callers.iter().any(|caller| !caller.is_closed()));
        highest.map_or(Index(0), |(index, _)| *index)
    }

    /// The number of topics with subscribers, for metrics and tests.
    pub fn topics_waited_for(&self) -> usize {
        self.shared.subscribers.lock().len()
    }
}

/// Requires the whole registry. See [`Reader::require_whole`].
pub struct RequiresWhole(Arc<Shared>);

impl Drop for RequiresWhole {
    fn drop(&mut self) {
        self.0.whole_readers.fetch_sub(1, Relaxed);
    }
}

/// A subscription to one topic.
pub struct TopicWatch {
    shared: Arc<Shared>,
    topic: Topic,
    /// `None` only during `drop`, which must release it under the lock.
    notify: Option<Arc<Notify>>,
}

impl TopicWatch {
    /// Resolves at the next change after this call, even if it is awaited later.
    pub fn next(&self) -> impl Future<Output = ()> + use<> {
        let next: Option<OwnedNotified> = self.notify.as_ref().map(|notify| notify.clone().notified_owned());
        async move {
            if let Some(next) = next {
                next.await;
            }
        }
    }
}

impl Drop for TopicWatch {
    fn drop(&mut self) {
        let mut topics = self.shared.subscribers.lock();
        self.notify = None;
        forget_if_unused(&mut topics, &self.topic);
    }
}

#[cfg(test)]
mod tests;
