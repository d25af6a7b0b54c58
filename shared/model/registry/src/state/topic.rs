//! The topics that a reader can wait for, with their indexes. A blocking query wakes only for changes of its topic.

use std::{collections::BTreeMap, ops::Bound};

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use crate::model::{Index, Key, SecretDigest, Status};

/// The subject of a blocking query.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    /// The rows of all nodes.
    Nodes,
    /// One node with its services and checks.
    Node(Key),
    /// The list of services and their tags.
    Services,
    /// One service with its instances, their nodes and checks.
    Service(Key),
    /// The mesh proxies of a service: their instances, nodes and checks.
    Proxies(Key),
    /// All checks.
    Checks,
    /// The checks with this status.
    Status(Status),
    /// The coordinates of all nodes.
    Coordinates,
    /// One key.
    Key(SmolStr),
    /// All keys with this prefix. A change touches the topics of its keys, or this one if it deletes the tree as a
    /// whole.
    Prefix(SmolStr),
    /// All sessions.
    Sessions,
    /// One session.
    Session(Uuid),
    /// The sessions bound to a node.
    SessionsOf(Key),
    /// All prepared queries.
    Queries,
    /// One prepared query.
    Query(Uuid),
    /// All access control data.
    Access,
    /// The permissions of the token with this secret. It only wakes readers: its index is that of [`Topic::Access`].
    Token(SecretDigest),
    /// Stands for every [`Topic::Token`] in a change that can affect any permission.
    AnyToken,
    /// The events of the timeline.
    Timeline,
    /// The config entries and the mesh's CA.
    Mesh,
    /// The entry with the intentions of one destination. It has the index of `Mesh`, because a deleted entry leaves none.
    Intentions(Key),
    /// The mesh's CA.
    Roots,
}

/// The topics that a change has touched.
pub type ChangedTopics = foldhash::HashSet<Topic>;

/// The indexes that do not belong to a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Indexes {
    /// The last change of a node's row.
    pub nodes: Index,
    /// The last removal of a node; applies to all nodes that do not exist.
    pub nodes_gone: Index,
    /// The last change of a service's row.
    pub services: Index,
    /// The last time a service lost its last instance; applies to all services that do not exist.
    pub services_gone: Index,
    /// The last change of a check.
    pub checks: Index,
    /// For each [`Status`], the last change of a check that had it before or after the change.
    pub by_status: [Index; 3],
    /// The last change of a coordinate.
    pub coordinates: Index,
    /// The last change of a prepared query.
    pub queries: Index,
    /// The last deletion of a prepared query; applies to all that do not exist.
    pub queries_gone: Index,
    /// The last change of access control data.
    pub access: Index,
    /// The last change of a config entry or of the mesh's CA.
    pub mesh: Index,
    /// The last restore; a minimum for all indexes.
    pub restored: Index,
}

/// The indexes of keys and sessions that do not belong to a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinationIndexes {
    /// The last change of a key.
    pub keys: Index,
    /// The latest deletion of a key whose folder is not remembered.
    pub keys_forgotten: Index,
    /// The last change of a session.
    pub sessions: Index,
    /// The last end of a session; applies to all sessions that do not exist.
    pub sessions_gone: Index,
    /// Difference between the registry's indexes and those of the log.
    pub ahead: u64,
}

/// Calls `wake` for all subscribers of a touched topic and, for a key, of its prefixes. A touched prefix stands for all
/// keys that begin with it, and [`Topic::AnyToken`] for all tokens. The cost depends mainly on the number of matching topics, not on that of all subscriptions.
pub fn for_each_woken<W>(waiting: &BTreeMap<Topic, W>, touched: &Topic, mut wake: impl FnMut(&Topic, &W)) {
    if let Some(waiting) = waiting.get(touched) {
        wake(touched, waiting);
    }

    let (key, mut upper) = match touched {
        Topic::Key(key) => (key, Bound::Included(Topic::Prefix(key.clone()))),
        Topic::Prefix(prefix) => {
            let is_inside = |topic: &Topic| match topic {
                Topic::Key(text) | Topic::Prefix(text) => text.starts_with(prefix.as_str()),
                _ => false,
            };
            let keys = waiting.range(Topic::Key(prefix.clone())..Topic::Prefix(SmolStr::default()));
            let prefixes = waiting.range((Bound::Excluded(touched.clone()), Bound::Unbounded));
            for inside in [keys, prefixes] {
                inside.take_while(|(topic, _)| is_inside(topic)).for_each(|(topic, waiting)| wake(topic, waiting));
            }
            (prefix, Bound::Excluded(touched.clone()))
        }
        Topic::AnyToken => {
            let tokens = waiting.range((Bound::Excluded(Topic::Access), Bound::Excluded(Topic::AnyToken)));
            return tokens.for_each(|(topic, waiting)| wake(topic, waiting));
        }
        _ => return,
    };

    // Search from the key itself downwards. In sorted order, all prefixes of a text come before it, the longer ones
    // later. An entry in between that is not a prefix limits the length of the next candidate.
    let lower = Topic::Prefix(SmolStr::default());
    while let Some((topic @ Topic::Prefix(text), waiting)) = next_below(waiting, &lower, upper) {
        if key.starts_with(text.as_str()) {
            wake(topic, waiting);
            upper = Bound::Excluded(topic.clone());
        } else {
            upper = Bound::Included(Topic::Prefix(common_prefix(key, text).into()));
        }
    }
}

fn next_below<'a, W>(
    waiting: &'a BTreeMap<Topic, W>,
    lower: &Topic,
    upper: Bound<Topic>,
) -> Option<(&'a Topic, &'a W)> {
    // `range` panics if `lower` is above `upper`. If they are equal, the range is empty.
    if matches!(&upper, Bound::Excluded(upper) if upper <= lower) {
        return None;
    }
    waiting.range((Bound::Included(lower.clone()), upper)).next_back()
}

/// The longest common prefix.
pub fn common_prefix<'a>(one: &'a str, other: &str) -> &'a str {
    let same = one.char_indices().zip(other.chars()).take_while(|((_, a), b)| a == b);
    let end = same.last().map_or(0, |((at, letter), _)| at + letter.len_utf8());
    &one[..end]
}
