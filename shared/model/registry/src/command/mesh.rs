//! Writes of the service mesh's tables.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::{CaKey, EntryId, Index, MeshCa};

/// `expected` is the modify index that the row must have, or 0 if it must not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MeshCommand {
    /// Writes a config entry or, without `content`, deletes it.
    SetEntry { id: EntryId, content: Option<SmolStr>, expected: Option<Index> },
    /// Replaces the CA, whose indexes are ignored. Without a `key`, the stored one stays.
    SetCa { ca: Box<MeshCa>, key: Option<Arc<CaKey>>, expected: Index },
}
