//! Floors: minimum indexes for topics whose rows alone would make the index decrease or stay the same.
//!
//! The indexes in the tables are those of the servers' log. Two kinds of changes have no log index: results of this
//! node that it shows while the servers accept no writes, and the switch to a newly formed cluster. For these,
//! [`State::raise_indexes_over`] keeps the guarantee for readers: **an index never decreases, and grows with every
//! change of its topic**. It sets the index to one more than the previously shown index. Once the servers' index of a
//! topic exceeds its floor, the floor is dropped. Servers never have floors, other nodes only in these cases.
//!
//! Floors are not part of the registry: [`StateWithKeys::records`] and `apply` ignore them. Their number is limited by that of
//! the rows, because all missing rows share one floor.

use std::{collections::HashMap, sync::Arc};

use super::{ChangedTopics, State, Topic};
use crate::model::Index;

/// The minimum indexes of a state.
#[derive(Clone, Debug, Default)]
pub(super) struct Floors {
    /// Floors of topics that changed without a log index, until their own index exceeds the floor.
    topics: HashMap<Topic, Index>,
    /// The floor of all services that do not exist.
    services_gone: Index,
    /// The floor of all nodes that do not exist.
    nodes_gone: Index,
    /// The floor of all prepared queries that do not exist.
    queries_gone: Index,
    /// The highest floor that an evicted copy has shown. A new copy may be of the same topic, so it starts above this.
    /// It is never dropped, because the servers' index of that topic may never reach it.
    evicted: Index,
    /// The floor of all topics, set when another registry has replaced the previous one.
    all: Index,
    /// The highest index ever shown.
    highest: Index,
}

impl Floors {
    fn of(&self, state: &State, topic: &Topic) -> Index {
        let gone = match topic {
            Topic::Service(key) if !state.names.contains_key(key) => self.services_gone,
            Topic::Proxies(_) => self.services_gone,
            Topic::Node(key) if !state.nodes.contains_key(key) => self.nodes_gone,
            Topic::Query(id) if state.query(*id).is_none() => self.queries_gone,
            _ => Index(0),
        };
        self.topics.get(topic).copied().unwrap_or_default().max(gone).max(self.all)
    }
}

impl State {
    /// The highest index that this state or a previously shown one has returned. A client that waits for a higher one
    /// must have got it from another node.
    pub fn highest_index(&self) -> Index {
        self.floors.as_ref().map_or(self.index, |floors| self.index.max(floors.highest))
    }

    /// Whether any index may be higher than that of its rows.
    pub fn has_floors(&self) -> bool {
        self.floors.is_some()
    }

    pub(super) fn floor_of(&self, topic: &Topic) -> Index {
        self.floors.as_ref().map_or(Index(0), |floors| floors.of(self, topic))
    }

    /// Whether a topic's index is higher than that of its rows.
    fn is_raised(&self, topic: &Topic) -> bool {
        self.index_of(topic) > self.index_of_rows(topic)
    }

    /// Prepares this state to be shown after `previous`, from which it differs only in the `touched` topics.
    pub fn raise_indexes_over(&mut self, previous: &Self, touched: &ChangedTopics) {
        let mut floors = previous.floors.as_deref().cloned().unwrap_or_default();
        floors.services_gone = floors.services_gone.max(previous.indexes.services_gone);
        floors.nodes_gone = floors.nodes_gone.max(previous.indexes.nodes_gone);
        floors.queries_gone = floors.queries_gone.max(previous.indexes.queries_gone);
        floors.topics.retain(|topic, _| !touched.contains(topic));
        self.floors = None;
        for topic in touched {
            let shown = if previous.lacks(topic) { floors.evicted } else { previous.index_of(topic) };
            if self.lacks(topic) {
                if previous.is_raised(topic) {
                    floors.evicted = floors.evicted.max(shown);
                }
                continue;
            }
            if self.index_of(topic).max(floors.of(self, topic)) > shown {
                continue;
            }
            let floor = Index(shown.0 + 1);
            floors.highest = floors.highest.max(floor);
            match topic {
                Topic::Service(key) if !self.names.contains_key(key) => floors.services_gone = floor,
                Topic::Proxies(key) if !self.has_proxies(key) => floors.services_gone = floor,
                Topic::Node(key) if !self.nodes.contains_key(key) => floors.nodes_gone = floor,
                Topic::Query(id) if self.query(*id).is_none() => floors.queries_gone = floor,
                _ => _ = floors.topics.insert(topic.clone(), floor),
            }
        }
        floors.highest = floors.highest.max(previous.index);
        let passed = floors.topics.is_empty()
            && floors.evicted == Index(0)
            && floors.all == Index(0)
            && floors.services_gone <= self.indexes.services_gone
            && floors.nodes_gone <= self.indexes.nodes_gone
            && floors.queries_gone <= self.indexes.queries_gone
            && floors.highest <= self.index;
        self.floors = (!passed).then(|| Arc::new(floors));
    }

    /// Prepares this state of another registry to be shown after `previous`. All indexes grow.
    pub fn raise_all_indexes_over(&mut self, previous: &Self) {
        let floor = Index(previous.highest_index().0 + 1);
        self.floors = Some(Arc::new(Floors { all: floor, highest: floor, ..Floors::default() }));
    }
}
