//! Checks the claim of `-restored` that this cluster's data is from a snapshot of that Consul.
//!
//! A restore keeps the indexes of rows, and the mirror does not. So a node or key with the same `CreateIndex` on both sides proves it.

use std::collections::HashMap;

use lictor_api_client::query::Query;
use serde::Deserialize;

use super::{
    fence::{Fence, OWN_KEYS},
    registry::Registry,
    side::Pair,
};

/// A node or a key.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Row {
    #[serde(rename = "Node", alias = "Key")]
    name: String,
    /// Tells nodes apart that share a host. Empty for a key, and a snapshot may omit it.
    #[serde(rename = "ID", default)]
    id: String,
    create_index: u64,
}

/// Why the claim seems to be wrong, if it does.
pub async fn doubt(registries: &Pair<Registry>, fence: &Fence) -> anyhow::Result<Option<String>> {
    let Pair { consul, lictor } = registries;
    let Some(lineage) = lictor.lineage().await? else { return Ok(None) };
    let restored = lineage.restored.0;
    if restored == 0 {
        return Ok(Some("this cluster has restored no snapshot".into()));
    }
    // A supervisor repeats the flag at each restart, also when all restored rows are gone.
    if fence.has_written_since(lictor, restored).await? {
        return Ok(None);
    }

    for list in [Query::new("/v1/catalog/nodes"), Query::new("/v1/kv/").pair("recurse", "")] {
        let (theirs, ours) = tokio::try_join!(consul.rows::<Row>(list.clone()), lictor.rows::<Row>(list))?;
        let theirs: HashMap<&str, &Row> = theirs.iter().map(|row| (row.name.as_str(), row)).collect();
        let is_theirs = |row: &Row| {
            let Some(other) = theirs.get(row.name.as_str()) else { return false };
            row.create_index == other.create_index && (row.id.is_empty() || row.id == other.id)
        };
        if ours.iter().any(|row| row.create_index < restored && !row.name.starts_with(OWN_KEYS) && is_theirs(row)) {
            return Ok(None);
        }
    }
    Ok(Some(format!("this cluster has no node or key from a snapshot of {}", consul.url())))
}
