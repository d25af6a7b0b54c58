//! Floors: minimum indexes for topics whose rows alone would make the index decrease or stay the same.
//!
//! The indexes in the tables are those of the servers' log. Two kinds of changes have no log index: hints and results of this
//! node that it serves while the servers accept no writes, and the switch to a newly formed cluster. For these,
//! [`State::raise_indexes_over`] keeps the guarantee for readers: **an index never decreases, and grows with every
//! change of its topic**. It sets the index to one more than the index that readers saw before. Once the servers' index
//! of a topic exceeds its floor, the floor is dropped.
//!
//! Floors are not part of the registry: snapshots and commands ignore them. Their number is limited by that of
//! the rows, because all missing rows share one floor.

use std::sync::Arc;

use imbl::OrdMap;

use super::{ChangedTopics, State, Topic};
use crate::model::Index;

/// The minimum indexes of a state.
#[derive(Clone, Debug, Default)]
pub(super) struct Floors {
    /// Floors of topics that changed without a log index, until their own index exceeds the floor.
    topics: OrdMap<Topic, Index>,
    /// The floor of all services that do not exist.
    services_gone: Index,
    /// The floor of all nodes that do not exist.
    nodes_gone: Index,
    /// The floor of all prepared queries that do not exist.
    queries_gone: Index,
    /// The highest floor that an evicted copy had. A new copy may be of the same topic, so it starts above this.
    /// It is never dropped, because the servers' index of that topic may never reach it.
    evicted: Index,
    /// The floor of all topics, set when another registry has replaced the previous one.
    all: Index,
    /// The highest index that readers ever saw.
    highest: Index,
}

impl Floors {
    fn of(&self, state: &State, topic: &Topic) -> Index {
        let own = self.topics.get(topic).copied().unwrap_or_default();
        let gone = match topic {
            // Clients take it for the key's `ModifyIndex`. Only servers have keys, and their views stay in one lineage.
            Topic::Key(_) => return own,
            Topic::Service(key) if !state.names.contains_key(key) => self.services_gone,
            Topic::Proxies(_) => self.services_gone,
            Topic::Node(key) if !state.nodes.contains_key(key) => self.nodes_gone,
            Topic::Query(id) if state.query(*id).is_none() => self.queries_gone,
            _ => Index(0),
        };
        own.max(gone).max(self.all)
    }

    /// Sets the floor of a topic or, if its row does not exist, of all missing rows of that table.
    fn raise(&mut self, state: &State, topic: &Topic, floor: Index) {
        self.highest = self.highest.max(floor);
        match topic {
            Topic::Service(key) if !state.names.contains_key(key) => self.services_gone = floor,
            Topic::Proxies(key) if !state.has_proxies(key) => self.services_gone = floor,
            Topic::Node(key) if !state.nodes.contains_key(key) => self.nodes_gone = floor,
            Topic::Query(id) if state.query(*id).is_none() => self.queries_gone = floor,
            // Nobody reads their indexes.
            Topic::Token(_) | Topic::AnyToken => {}
            _ => _ = self.topics.insert(topic.clone(), floor),
        }
    }

    /// Whether the state's own indexes have reached all floors.
    fn are_obsolete(&self, state: &State) -> bool {
        self.topics.is_empty()
            && self.evicted == Index(0)
            && self.all == Index(0)
            && self.services_gone <= state.indexes.services_gone
            && self.nodes_gone <= state.indexes.nodes_gone
            && self.queries_gone <= state.indexes.queries_gone
            && self.highest <= state.index
    }
}

impl State {
    /// The highest index that this state or an earlier state of its view has returned. A client that waits for a higher
    /// one must have got it from another node.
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
        // The index of a list of proxies includes the floors of their services.
        self.index_of(topic) > self.index_of_rows(topic) || self.further_topics(topic).any(|own| self.is_raised(&own))
    }

    /// Whether the log's changes of the `touched` topics leave the floors of `previous` as they are. The floor of a quiet
    /// service lasts for any time, so this is the usual case long after an outage.
    pub(crate) fn can_keep_floors_of(&self, previous: &Self, touched: &ChangedTopics) -> bool {
        let Some(floors) = &previous.floors else { return false };
        // A new copy in a partial state has older rows.
        let has_only_new_rows = self.index > previous.index && !self.is_partial() && !previous.is_partial();
        has_only_new_rows
            && floors.highest <= previous.index
            && !touched.iter().any(|topic| floors.topics.contains_key(topic))
    }

    /// Replaces [`State::raise_indexes_over`] where [`State::can_keep_floors_of`] holds. Reads no index of a topic, which for a
    /// key may need the database.
    pub(crate) fn keep_floors_of(&mut self, previous: &Self) {
        self.floors = previous.floors.clone().filter(|floors| !floors.are_obsolete(self));
    }

    /// Prepares this state to follow `previous` in a view. They differ only in the `touched` topics.
    pub fn raise_indexes_over(&mut self, previous: &Self, touched: &ChangedTopics) {
        let mut floors = previous.floors.as_deref().cloned().unwrap_or_default();
        floors.services_gone = floors.services_gone.max(previous.indexes.services_gone);
        floors.nodes_gone = floors.nodes_gone.max(previous.indexes.nodes_gone);
        floors.queries_gone = floors.queries_gone.max(previous.indexes.queries_gone);
        touched.iter().for_each(|topic| _ = floors.topics.remove(topic));

        // Without floors, `index_of` returns the index of the rows.
        self.floors = None;
        for topic in touched {
            let previous_index = if previous.lacks(topic) { floors.evicted } else { previous.index_of(topic) };
            if self.lacks(topic) {
                if previous.is_raised(topic) {
                    floors.evicted = floors.evicted.max(previous_index);
                }
                continue;
            }
            if self.index_of(topic).max(floors.of(self, topic)) > previous_index {
                continue;
            }
            floors.raise(self, topic, Index(previous_index.0 + 1));
        }

        floors.highest = floors.highest.max(previous.index);
        self.floors = (!floors.are_obsolete(self)).then(|| Arc::new(floors));
    }

    /// Prepares this state of another registry to follow `previous` in a view. All indexes grow.
    pub fn raise_all_indexes_over(&mut self, previous: &Self) {
        let floor = Index(previous.highest_index().0 + 1);
        self.floors = Some(Arc::new(Floors { all: floor, highest: floor, ..Floors::default() }));
    }
}
