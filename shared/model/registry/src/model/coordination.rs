//! Key-value pairs, and the sessions that lock keys. Plain data: `state` has the operations.
//!
//! Unlike names in the catalog, keys are case-sensitive, and any text is a valid key.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{CheckId, Index, NodeName, SentEmpty};

/// A key and its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key as written.
    pub key: SmolStr,
    /// Any bytes.
    pub value: Bytes,
    /// An opaque number that clients may set.
    pub flags: u64,
    /// The session that holds the lock, if any.
    pub session: Option<Uuid>,
    /// How often the lock was acquired.
    pub lock_index: u64,
    /// The index of the first write.
    pub create_index: Index,
    /// The index of the last change.
    pub modify_index: Index,
}

/// What happens to the keys that a session has locked when it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Behavior {
    /// Their locks are released.
    #[default]
    Release,
    /// They are deleted.
    Delete,
}

impl Behavior {
    /// Consul's name of the behavior.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Release => "release",
            Self::Delete => "delete",
        }
    }
}

/// A session, which can hold locks. It never changes. It ends when it is destroyed, when any of its checks turns
/// critical or is removed, when its node is removed, or some time after its TTL has expired without a renewal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The unique ID. It is never reused.
    pub id: Uuid,
    /// A display name.
    pub name: SmolStr,
    pub node: NodeName,
    /// Checks of that node. The session ends if one fails.
    pub node_checks: Vec<CheckId>,
    /// Checks of services on that node. The session ends if one fails.
    pub service_checks: Vec<CheckId>,
    /// Checks that the client sent in the field that `node_checks` replaced. Responses show them in the same field.
    #[serde(default)]
    pub older_checks: Vec<CheckId>,
    /// Whether the client sent `ServiceChecks` empty.
    #[serde(default)]
    pub sent_empty: SentEmpty,
    /// How long a lock cannot be acquired after this session has lost it.
    pub lock_delay: Duration,
    /// What happens to its locked keys.
    pub behavior: Behavior,
    /// The session ends if it is not renewed for longer than this; zero: no limit.
    pub ttl: Duration,
    /// The TTL as the client wrote it, for responses.
    pub ttl_text: SmolStr,
    /// The index of the creation.
    pub create_index: Index,
    /// Equal to `create_index`.
    pub modify_index: Index,
}

impl Session {
    /// All checks of the session.
    pub fn checks(&self) -> impl Iterator<Item = &CheckId> {
        self.node_checks.iter().chain(&self.service_checks).chain(&self.older_checks)
    }
}
