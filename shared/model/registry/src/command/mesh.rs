//! Writes of the service mesh's tables.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::{
    model::{CaKey, EntryId, Index, MeshCa},
    state::MeshRow,
};

/// `expected` is the modify index that the row must have, or 0 if it must not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MeshCommand {
    /// Writes a config entry or, without `content`, deletes it.
    SetEntry { id: EntryId, content: Option<SmolStr>, expected: Option<Index> },
    /// Replaces the CA, whose indexes are ignored. Without a `key`, the stored one stays.
    SetCa { ca: Box<MeshCa>, key: Option<Arc<CaKey>>, expected: Index },
    /// Applies changes of the primary datacenter at one index, unless the last restore is another one than `restored`.
    ///
    /// Entries keep their indexes, because writes with check-and-set go to the primary. Only a leader proposes it.
    Copy { rows: Vec<MeshRow>, key: Option<Arc<CaKey>>, restored: Index },
}
