//! Decides what a sidecar copies of the catalog: everything, or the services and nodes that its host uses.
//!
//! A service or a node is copied when a client asks for it. The copy is dropped after 72 hours without use. If the
//! copies become too large, the least recently used are dropped first. Nothing is dropped without a
//! server, because the copy could not be replaced. A copy that a client watches is never dropped.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use lictor_base::time::Time;
use lictor_config::{CatalogCopy, CopyMode};
use lictor_registry::{
    model::{Key, SERVER_SERVICE},
    state::{State, Topic},
};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// In `auto` mode, a sidecar copies everything up to this number of instances.
pub const EVERYTHING_INSTANCES: u64 = 20_000;
/// It returns to that only when there are fewer than this, so that it does not switch often.
const EVERYTHING_AGAIN_INSTANCES: u64 = 16_000;
/// An unused copy is dropped after this time.
const UNUSED_LIMIT: Duration = Duration::from_hours(72);
/// An unused copy of a service or node that does not exist is dropped after this time.
const MISSING_LIMIT: Duration = Duration::from_hours(1);

/// Limits on the copies of a partial view.
#[derive(Clone, Copy, Debug)]
pub struct CopyLimits {
    /// The number of services and nodes. When it is reached, a quarter of them is dropped.
    pub topics: usize,
    /// The instances of all services that are neither watched nor prefetched.
    pub instances: usize,
}

impl Default for CopyLimits {
    fn default() -> Self {
        Self { topics: 16_384, instances: 200_000 }
    }
}

/// When each copied service or node was last used. Stored with the copies.
#[derive(Clone, Debug, Default)]
pub struct LastUses(Arc<Mutex<BTreeMap<Topic, Time>>>);

/// A topic with the time of its last use, as stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastUse {
    Service(Key, Time),
    Node(Key, Time),
    Proxies(Key, Time),
}

impl LastUses {
    /// The uses in stored form.
    pub fn to_stored(&self) -> Vec<LastUse> {
        let stored = |(topic, time): (&Topic, &Time)| match topic {
            Topic::Service(key) => Some(LastUse::Service(key.clone(), *time)),
            Topic::Node(key) => Some(LastUse::Node(key.clone(), *time)),
            Topic::Proxies(key) => Some(LastUse::Proxies(key.clone(), *time)),
            _ => None,
        };
        self.lock().iter().filter_map(stored).collect()
    }

    /// Adds stored uses.
    pub fn load(&self, stored: Vec<LastUse>) {
        let use_of = |stored| match stored {
            LastUse::Service(key, time) => (Topic::Service(key), time),
            LastUse::Node(key, time) => (Topic::Node(key), time),
            LastUse::Proxies(key, time) => (Topic::Proxies(key), time),
        };
        self.lock().extend(stored.into_iter().map(use_of));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Topic, Time>> {
        self.0.lock()
    }
}

/// The rules for what a sidecar copies.
#[derive(Debug)]
pub struct CopyPolicy {
    mode: CopyMode,
    /// Whether the sidecar copies everything at the moment.
    pub copies_everything: bool,
    /// Whether the registry is large, for `auto` mode.
    is_large: bool,
    /// Copied whether used or not: this node, the servers, and the services in `prefetch`.
    always: Vec<Topic>,
    /// The prefixes in `prefetch`, in lower case.
    prefixes: Vec<SmolStr>,
    limits: CopyLimits,
    last_uses: LastUses,
}

impl CopyPolicy {
    pub fn new(node: &str, copy: &CatalogCopy, limits: CopyLimits, last_uses: LastUses) -> Self {
        let (prefixes, names): (Vec<&SmolStr>, _) = copy.prefetch.iter().partition(|name| name.ends_with('*'));
        let services = names.into_iter().map(SmolStr::as_str).chain([SERVER_SERVICE]);
        Self {
            mode: copy.mode,
            copies_everything: copy.mode == CopyMode::All,
            is_large: false,
            always: services.map(|name| Topic::Service(Key::new(name))).chain([Topic::Node(Key::new(node))]).collect(),
            prefixes: prefixes.into_iter().map(|name| name.trim_end_matches('*').to_lowercase().into()).collect(),
            limits,
            last_uses,
        }
    }

    /// Whether to copy everything of a registry with this many instances.
    pub fn wants_everything(&mut self, instances: u64) -> bool {
        self.is_large = instances > if self.is_large { EVERYTHING_AGAIN_INSTANCES } else { EVERYTHING_INSTANCES };
        match self.mode {
            CopyMode::All => true,
            CopyMode::Used => false,
            CopyMode::Auto => !self.is_large,
        }
    }

    /// Whether uses must be recorded, because the view is partial or may become so.
    pub fn needs_uses(&self) -> bool {
        self.mode != CopyMode::All
    }

    /// The prefixes of services to copy.
    pub fn prefixes(&self) -> impl Iterator<Item = &SmolStr> {
        self.prefixes.iter()
    }

    /// All services and nodes to copy, without those that match a prefix.
    pub fn topics(&self) -> Vec<Topic> {
        let mut topics = self.always.clone();
        topics.extend(self.last_uses.lock().keys().filter(|topic| !self.always.contains(topic)).cloned());
        topics
    }

    /// Records that a client has asked for a topic. Returns false if there are too many copies for another one.
    pub fn add(&self, topic: &Topic, now: Time) -> bool {
        let mut last_uses = self.last_uses.lock();
        let has_room = last_uses.len() < self.limits.topics || last_uses.contains_key(topic);
        if has_room && !self.always.contains(topic) {
            last_uses.insert(topic.clone(), now);
        }
        has_room
    }

    /// Records the uses since the last call, then forgets the topics that are too old or exceed the limits. Returns the
    /// forgotten topics. `is_watched` tells whether a client waits for changes of a topic.
    pub fn forget_unused(&self, state: &State, now: Time, is_watched: impl Fn(&Topic) -> bool) -> Vec<Topic> {
        self.record_uses(state, now, &is_watched);
        let mut last_uses = self.last_uses.lock();
        let candidates = last_uses.iter().map(|(topic, last_use)| Candidate {
            is_pinned: is_watched(topic) || self.is_prefetched(state, topic),
            exists: exists(state, topic),
            last_use: *last_use,
            topic: topic.clone(),
            instances: instance_count(state, topic),
        });
        let evicted = select_evictions(candidates.collect(), self.limits, now);
        evicted.iter().for_each(|topic| _ = last_uses.remove(topic));
        evicted
    }

    fn record_uses(&self, state: &State, now: Time, is_watched: impl Fn(&Topic) -> bool) {
        let mut last_uses = self.last_uses.lock();
        for topic in state.take_used().into_iter().filter(|topic| !self.always.contains(topic)) {
            last_uses.insert(topic, now);
        }
        // A prefetched copy has no recorded use. It starts to age when its service or its prefix is removed.
        let can_age = |topic: &&Topic| !self.always.contains(topic) && !self.is_prefetched(state, topic);
        for topic in state.copied_topics().filter(can_age) {
            last_uses.entry(topic.clone()).or_insert(now);
        }
        last_uses.iter_mut().filter(|(topic, _)| is_watched(topic)).for_each(|(_, last_use)| *last_use = now);
    }

    fn is_prefetched(&self, state: &State, topic: &Topic) -> bool {
        self.has_prefix(topic) && exists(state, topic)
    }

    /// Whether a service is copied because of a prefix.
    pub fn has_prefix(&self, topic: &Topic) -> bool {
        let Topic::Service(key) = topic else { return false };
        self.prefixes.iter().any(|prefix| key.as_str().starts_with(prefix.as_str()))
    }
}

/// A copy that may be evicted. The fields are in the order of their priority, and the smallest candidate is evicted first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// Watched or prefetched.
    is_pinned: bool,
    /// A client may ask for any number of missing names. They must not displace existing services.
    exists: bool,
    last_use: Time,
    topic: Topic,
    instances: usize,
}

/// The topics that are too old or do not fit within the limits.
fn select_evictions(mut candidates: Vec<Candidate>, limits: CopyLimits, now: Time) -> Vec<Topic> {
    candidates.sort_unstable_by(|a, b| b.cmp(a));
    let max_topics = if candidates.len() < limits.topics { limits.topics } else { limits.topics * 3 / 4 };

    let mut topics = 0;
    let mut instances = 0;
    let mut evicted = Vec::new();
    for candidate in candidates {
        let age = Duration::from_millis(now.0.saturating_sub(candidate.last_use.0));
        let is_recent = age <= if candidate.exists { UNUSED_LIMIT } else { MISSING_LIMIT };
        if candidate.is_pinned {
            topics += 1;
        } else if is_recent && topics < max_topics && instances + candidate.instances <= limits.instances {
            topics += 1;
            instances += candidate.instances;
        } else {
            evicted.push(candidate.topic);
        }
    }
    evicted
}

fn instance_count(state: &State, topic: &Topic) -> usize {
    match topic {
        Topic::Service(key) => state.service(key.as_str()).map_or(0, |service| service.instances),
        _ => 0,
    }
}

fn exists(state: &State, topic: &Topic) -> bool {
    match topic {
        Topic::Node(key) => state.node(key.as_str()).is_some(),
        Topic::Proxies(_) => state.further_topics(topic).next().is_some(),
        topic => instance_count(state, topic) > 0,
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        command::{Command, Registration},
        model::{Index, Node, Service},
    };

    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const LIMITS: CopyLimits = CopyLimits { topics: 100, instances: 3 };

    fn service(name: &str) -> Topic {
        Topic::Service(Key::new(name))
    }

    /// A registry with one instance of each service.
    fn registry(services: &[&str]) -> StateWithKeys {
        let mut state = StateWithKeys::default();
        for (index, name) in (1..).zip(services) {
            let node = Node { name: "n".into(), ..Node::default() };
            let service = Some(Service { id: (*name).into(), name: (*name).into(), ..Service::default() });
            let registration = Registration { node, service, ..Registration::default() };
            state.apply(Index(index), Time(0), &Command::Register(Box::new(registration)));
        }
        state
    }

    fn policy(mode: CopyMode, prefetch: &[&str]) -> CopyPolicy {
        let prefetch = prefetch.iter().map(|name| (*name).into()).collect();
        CopyPolicy::new("n", &CatalogCopy { mode, prefetch }, LIMITS, LastUses::default())
    }

    #[test]
    fn auto_mode_follows_the_size_of_the_registry() {
        let mut auto = policy(CopyMode::Auto, &[]);
        for (instances, everything) in
            [(20_000, true), (20_001, false), (18_000, false), (16_000, true), (18_000, true)]
        {
            assert_eq!(auto.wants_everything(instances), everything, "{instances}");
        }
        assert!(policy(CopyMode::All, &[]).wants_everything(1_000_000));
        assert!(!policy(CopyMode::Used, &[]).wants_everything(0));
    }

    #[test]
    fn unused_copies_are_forgotten_and_prefetched_ones_stay() {
        let policy = policy(CopyMode::Used, &["Payments", "db-*"]);
        let whole = registry(&["payments", "db-1", "web", "api"]);
        for name in ["web", "api", "absent", "payments", "db-1"] {
            assert!(policy.add(&service(name), Time(0)), "{name}");
        }
        let topics = policy.topics();
        assert_eq!(topics.len(), 7, "with the node and the servers: {topics:?}");
        let mut copy = whole.restricted_to(topics);
        assert!(policy.forget_unused(&copy, Time(HOUR_MS), |_| false).is_empty());
        assert!(copy.covers(&service("web")));
        let waited_for = |topic: &Topic| *topic == service("api");
        assert_eq!(policy.forget_unused(&copy, Time(2 * HOUR_MS), waited_for), [service("absent")]);
        copy.forget_copy(&service("absent"));
        assert!(copy.covers(&service("web")));
        assert!(policy.forget_unused(&copy, Time(70 * HOUR_MS), |_| false).is_empty());
        assert_eq!(policy.forget_unused(&copy, Time(75 * HOUR_MS), |_| false), [service("api")]);
        let stored = policy.last_uses.to_stored();
        let last_uses = [("db-1", 0), ("web", 70)];
        assert_eq!(stored, last_uses.map(|(name, hour)| LastUse::Service(Key::new(name), Time(hour * HOUR_MS))));
        let loaded = LastUses::default();
        loaded.load(stored.clone());
        assert_eq!(loaded.to_stored(), stored);
    }

    #[test]
    fn watched_and_prefetched_copies_do_not_count_for_the_limit() {
        let names = ["watched", "db-1", "oldest", "a", "b", "c"];
        let policy = policy(CopyMode::Used, &["db-*"]);
        assert!((0..).zip(names).all(|(time, name)| policy.add(&service(name), Time(time))));
        let copy = registry(&names).restricted_to(names.map(service));
        assert_eq!(policy.forget_unused(&copy, Time(9), |topic| *topic == service("watched")), [service("oldest")]);
    }

    #[test]
    fn copies_that_are_no_longer_prefetched_are_forgotten() {
        let policy = policy(CopyMode::Used, &["job-*"]);
        let mut copy = registry(&["job-2", "db-1"]).restricted_to(["job-1", "job-2", "db-1"].map(service));
        for (hour, forgotten) in [(0, None), (2, Some(service("job-1"))), (73, Some(service("db-1")))] {
            assert_eq!(policy.forget_unused(&copy, Time(hour * HOUR_MS), |_| false), forgotten.as_slice());
            forgotten.iter().for_each(|topic| copy.forget_copy(topic));
        }
    }

    #[test]
    fn names_that_do_not_exist_do_not_displace_services() {
        let policy = policy(CopyMode::Used, &[]);
        assert!(policy.add(&service("web"), Time(0)));
        let added = (0..LIMITS.topics).filter(|number| policy.add(&service(&format!("s{number}")), Time(1))).count();
        assert_eq!(added, LIMITS.topics - 1);
        assert!(policy.add(&service("web"), Time(0)), "it is there already");
        let copy = registry(&["web"]).restricted_to([service("web")]);
        let forgotten = policy.forget_unused(&copy, Time(2), |_| false);
        assert_eq!(forgotten.len(), LIMITS.topics / 4);
        assert!(!forgotten.contains(&service("web")) && policy.add(&service("other"), Time(2)));
    }
}
