//! Writes of keys and sessions, and transactions over these and the catalog.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::Registration;
use crate::model::{Check, CheckId, Index, KeyValue, Node, NodeName, Service, ServiceId, Session};

/// The content to write to a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEntry {
    pub key: SmolStr,
    pub value: Bytes,
    /// Opaque flags of the client.
    pub flags: u64,
}

/// A write of one key, or the deletion of all keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyCommand {
    /// Write the key, even if another session holds its lock.
    Set(KeyEntry),
    /// Write the key if it has this modify index (0: it must not exist).
    Cas(KeyEntry, Index),
    /// Write the key and acquire its lock for a session, unless another session holds it.
    Acquire(KeyEntry, Uuid),
    /// Write the key and release the lock if this session holds it.
    Release(KeyEntry, Uuid),
    Delete(SmolStr),
    /// Delete the key if it has this modify index. If the key does not exist, this succeeds.
    DeleteCas(SmolStr, Index),
    /// Delete all keys with this prefix.
    DeleteTree(SmolStr),
}

impl KeyCommand {
    /// The key, or the prefix of a tree.
    pub fn key(&self) -> &str {
        match self {
            Self::Set(entry) | Self::Cas(entry, _) | Self::Acquire(entry, _) | Self::Release(entry, _) => &entry.key,
            Self::Delete(key) | Self::DeleteCas(key, _) | Self::DeleteTree(key) => key,
        }
    }

    /// The size of the value that it writes.
    pub fn value_bytes(&self) -> usize {
        match self {
            Self::Set(entry) | Self::Cas(entry, _) | Self::Acquire(entry, _) | Self::Release(entry, _) => {
                entry.value.len()
            }
            Self::Delete(_) | Self::DeleteCas(..) | Self::DeleteTree(_) => 0,
        }
    }
}

/// A write of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionCommand {
    /// Create a session; its indexes are ignored.
    Create(Box<Session>),
    /// Destroy a session and release or delete its keys. It need not exist.
    Destroy(Uuid),
}

/// One step of a transaction: a write, a read, or a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Write a key. If a condition of the write does not hold, the transaction fails.
    Key(KeyCommand),
    /// Read a key, which must exist.
    GetKey(SmolStr),
    /// Read a key. If it does not exist, return one without a value.
    GetKeyOrEmpty(SmolStr),
    /// Read all keys with this prefix.
    GetTree(SmolStr),
    /// Check that the key has this modify index.
    CheckIndex(SmolStr, Index),
    /// Check that this session holds the key's lock or, for the nil UUID, that no session does.
    CheckSession(SmolStr, Uuid),
    /// Check that the key does not exist.
    CheckAbsent(SmolStr),
    /// Write a node, a service or a check.
    Put(CatalogRow, Condition),
    /// Read a node, a service or a check, which must exist.
    Get(CatalogName),
    /// Remove a node, a service or a check.
    Remove(CatalogName, Condition),
    DestroySession(Uuid),
}

/// The required modify index of a catalog row (0: it must not exist); `None`: no condition.
pub type Condition = Option<Index>;

/// A catalog row to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogRow {
    Node(Box<Node>),
    /// A service on an existing node.
    Service(Box<Service>),
    /// A check on an existing node.
    Check(Box<Check>),
}

/// Identifies a catalog row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogName {
    Node(NodeName),
    /// A service of a node.
    Service(NodeName, ServiceId),
    /// A check of a node.
    Check(NodeName, CheckId),
}

impl CatalogRow {
    /// The identifier of this row.
    pub fn name(&self) -> CatalogName {
        match self {
            Self::Node(node) => CatalogName::Node(node.name.clone()),
            Self::Service(service) => CatalogName::Service(service.node.clone(), service.id.clone()),
            Self::Check(check) => CatalogName::Check(check.node.clone(), check.id.clone()),
        }
    }

    /// A registration that writes only this row.
    pub fn registration(&self) -> Registration {
        let on = |node: &NodeName| Node { name: node.clone(), ..Node::default() };
        match self {
            Self::Node(node) => Registration { node: (**node).clone(), ..Registration::default() },
            Self::Service(service) => Registration {
                node: on(&service.node),
                skip_node_update: true,
                service: Some((**service).clone()),
                checks: Vec::new(),
            },
            Self::Check(check) => Registration {
                node: on(&check.node),
                skip_node_update: true,
                service: None,
                checks: vec![(**check).clone()],
            },
        }
    }
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    /// A key. Its value is omitted after a write.
    Key(KeyValue),
    Node(Box<Node>),
    Service(Box<Service>),
    Check(Box<Check>),
}

/// Why an operation made its transaction fail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationError {
    /// Its position in the transaction, from 0.
    pub place: u32,
    /// The message that clients see.
    pub reason: String,
}
