//! The one call by which a further datacenter copies the mesh of the primary one, and gets its intermediate signed.
//!
//! Lists that are filtered by permissions could silently lack a denial. This call returns everything, or fails.

use std::{sync::Arc, time::Duration};

use lictor_registry::model::{ConfigEntry, Index, Intermediate, MeshCa};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// How long the primary datacenter waits for a change.
pub const WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyRequest {
    pub datacenter: SmolStr,
    /// The index of the caller's copy, or 0. The response waits for another one.
    pub index: Index,
    /// The root of the caller's intermediate; empty if it needs a new one in any case.
    pub root_id: SmolStr,
    /// For a new intermediate: an uncompressed point on P-256.
    pub public_key: Vec<u8>,
}

/// The whole mesh at one index of the primary datacenter.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MeshCopy {
    pub index: Index,
    pub ca: MeshCa,
    pub entries: Vec<Arc<ConfigEntry>>,
    /// `None` if that of the caller has the active root, or the primary cannot sign at the moment.
    pub intermediate: Option<Intermediate>,
}
