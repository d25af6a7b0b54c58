//! What an authorization has assumed about the state.
//!
//! The leader authorizes a command before the log, and other commands may be applied in between. So the command carries its premises,
//! and is refused if one of them no longer holds. They are facts and not rules, so a release can change a rule without a new level.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::{CheckId, Index, Key, NodeName, ServiceId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Premise {
    /// The token exists, with this [`State::grants_version`](crate::state::State::grants_version).
    Token { accessor: Uuid, version: u64 },
    /// The node exists, and has this modify index if one is given.
    Node(NodeName, Option<Index>),
    /// The row has this owner.
    Owner(OwnedRow, Key),
    /// The row has no owner other than this one. So it holds while a caller's own row comes and goes.
    NoOtherOwner(OwnedRow, Option<Key>),
}

/// A row whose *owner* decides who may write it. A row that does not exist has no owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OwnedRow {
    /// An instance. Its owner is the service's name.
    Service(NodeName, ServiceId),
    /// An instance that is a proxy. Its owner is the destination's name.
    Proxy(NodeName, ServiceId),
    /// Its owner is the ID of its instance, which is empty for a check of the node.
    Check(NodeName, CheckId),
    /// Its owner is the name of the node with this ID.
    NodeId(Uuid),
    /// Its owner is the name of its node.
    Session(Uuid),
    /// Its owner is its name, unless only its ID refers to it.
    Query(Uuid),
}
