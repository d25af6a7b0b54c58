//! The names that a view must not deny, although it lacks them. A lookup that finds nothing for such a name fails.
//!
//! They have two sources. Without a leader, running hosts report services that the view may lack. And a new cluster is empty
//! until an operator restores a backup, while the services of the former cluster keep running.

use std::{collections::BTreeSet, sync::Arc};

use imbl::OrdSet;
use tokio::time::Instant;

use super::NameDigest;
use crate::{
    model::{Index, Key},
    state::{ChangedTopics, State, Topic},
};

/// The services and nodes that run according to gossip, and that the view may lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnlistedNames {
    pub digests: BTreeSet<NameDigest>,
    /// Whether there may be others.
    pub is_incomplete: bool,
}

/// Part of the visible state of a view.
#[derive(Clone, Debug, Default)]
pub(crate) struct UncertainNames {
    unlisted: Arc<UnlistedNames>,
    former: Option<FormerCluster>,
}

/// The names of the cluster that the view had before.
#[derive(Clone, Debug)]
struct FormerCluster {
    /// The services and nodes that the new cluster has not had so far.
    topics: OrdSet<Topic>,
    /// Has only the prepared queries.
    queries: Arc<State>,
    replaced_at: Instant,
}

impl UncertainNames {
    pub fn is_empty(&self) -> bool {
        self.former.is_none() && *self.unlisted == UnlistedNames::default()
    }

    /// Returns the topics whose answers may change. `visible` is the view's current state.
    pub fn set_unlisted(&mut self, unlisted: &UnlistedNames, visible: &State) -> ChangedTopics {
        if *self.unlisted == *unlisted {
            return ChangedTopics::default();
        }
        let former = std::mem::replace(&mut self.unlisted, Arc::new(unlisted.clone()));
        let changed: BTreeSet<&NameDigest> = former.digests.symmetric_difference(&unlisted.digests).collect();
        let is_changed = |topic: &Topic| NameDigest::of(topic).is_some_and(|digest| changed.contains(&digest));

        let services = visible.names.keys().cloned().map(Topic::Service);
        let copies = visible.copied.iter().flat_map(|copied| copied.keys().cloned());
        // All missing services share one index, and so do all missing nodes.
        let missing = [Topic::Service(Key::default()), Topic::Node(Key::default())];
        services.chain(copies).filter(is_changed).chain(missing).collect()
    }

    /// Takes note of the next base. `touched` is `None` if anything may have changed.
    pub fn follow(&mut self, last: &State, next: &State, touched: Option<&ChangedTopics>) {
        if touched.is_none() && last.cluster().zip(next.cluster()).is_some_and(|(last, next)| last != next) {
            self.former = Some(FormerCluster::new(last, self.former.as_ref()));
        }
        self.former.take_if(|_| next.restored() > Index(0));

        // Once the new cluster has had a name, its absence is a deregistration.
        let Some(former) = &mut self.former else { return };
        let candidates: Vec<Topic> = match touched {
            Some(touched) => touched.iter().cloned().collect(),
            None => former.topics.iter().cloned().collect(),
        };
        for topic in candidates.iter().filter(|topic| next.has_name(topic)) {
            former.topics.remove(topic);
        }
    }

    /// Returns whether there were names of a former cluster.
    pub fn forget_former_cluster(&mut self) -> bool {
        self.former.take().is_some()
    }

    pub fn show_in(&self, state: &mut State) {
        state.uncertain = (!self.is_empty()).then(|| Arc::new(self.clone()));
    }
}

impl FormerCluster {
    /// `earlier` has the names that `state` was still waiting for.
    fn new(state: &State, earlier: Option<&Self>) -> Self {
        let services = state.names.keys().cloned().map(Topic::Service);
        let nodes = state.nodes.keys().cloned().map(Topic::Node);
        let awaited = earlier.into_iter().flat_map(|earlier| earlier.topics.iter().cloned());
        let queries = match earlier {
            Some(earlier) if state.queries().next().is_none() => earlier.queries.clone(),
            _ => Arc::new(State { queries: state.queries.clone(), ..State::default() }),
        };
        Self { topics: services.chain(nodes).chain(awaited).collect(), queries, replaced_at: Instant::now() }
    }
}

impl State {
    /// Whether this service may have further instances, or this node may exist.
    pub fn is_uncertain(&self, topic: &Topic) -> bool {
        let Some(UncertainNames { unlisted, former }) = self.uncertain.as_deref() else { return false };
        former.as_ref().is_some_and(|former| former.topics.contains(topic))
            || NameDigest::of(topic).is_some_and(|digest| unlisted.digests.contains(&digest))
    }

    /// Whether the former cluster had a prepared query with this name.
    pub fn had_query(&self, name: &str) -> bool {
        self.former_cluster().is_some_and(|former| matches!(former.queries.find_query(name), Ok(Some(_))))
    }

    /// Whether any name may be uncertain. That can end without a change of its topic.
    pub fn has_uncertain_names(&self) -> bool {
        self.uncertain.is_some()
    }

    /// Whether running hosts may have services that this state cannot name.
    pub fn may_lack_any_name(&self) -> bool {
        self.uncertain.as_ref().is_some_and(|uncertain| uncertain.unlisted.is_incomplete)
    }

    /// When the view has changed to this cluster, while it waits for the names of the former one.
    pub fn awaits_former_names_since(&self) -> Option<Instant> {
        self.former_cluster().map(|former| former.replaced_at)
    }

    fn former_cluster(&self) -> Option<&FormerCluster> {
        self.uncertain.as_ref()?.former.as_ref()
    }

    fn has_name(&self, topic: &Topic) -> bool {
        match topic {
            Topic::Service(name) => self.names.contains_key(name),
            Topic::Node(name) => self.nodes.contains_key(name),
            _ => false,
        }
    }
}
