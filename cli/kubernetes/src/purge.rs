//! `lictor kubernetes purge`: removes a cluster's node with all instances, and its lock.

use std::io;

use anyhow::ensure;
use serde_json::json;

use crate::{
    arguments::CatalogFlags,
    catalog::{Catalog, lock::is_on_other_node, node},
};

pub async fn run(flags: CatalogFlags, out: &mut dyn io::Write) -> anyhow::Result<()> {
    let catalog = Catalog::new(flags)?;
    let Catalog { cluster, node: name, lock_key, .. } = &catalog;

    let lock = catalog.read_lock().await?;
    let mut operations = Vec::new();
    match &lock.session {
        None => operations.push(json!({"KV": {"Verb": "delete-cas", "Key": lock_key, "Index": lock.modify_index}})),
        Some(session) => ensure!(
            is_on_other_node(&catalog, session).await?,
            "A sync of {cluster:?} holds its lock: stop all replicas first. The lock of a killed one ends within 20 seconds"
        ),
    }

    let found = node::read(&catalog).await?;
    if let Some(node) = &found {
        node.check_owner(&catalog).await?;
    }

    // Also sent for a missing node: it fails if the token has only hidden that node.
    let node = json!({"Node": name, "ModifyIndex": found.as_ref().map_or(0, |node| node.modify_index)});
    operations.push(json!({"Node": {"Verb": "delete-cas", "Node": node}}));
    catalog.commit(&operations, &format!("remove the node {name:?} and the key {lock_key:?}")).await?;

    match found {
        Some(_) => Ok(writeln!(out, "Removed the node {name:?} with its instances")?),
        None => Ok(writeln!(out, "Nothing to remove: there is no node {name:?}")?),
    }
}
