//! `lictor mirror finish`: removes what the mirror keeps in this cluster, after Consul was stopped.
//!
//! This also releases the locks that the mirror still holds here, so it is refused while anything depends on Consul.

use std::{io, process::ExitCode};

use anyhow::{Context, bail};
use lictor_api_client::{keys::path, query::Query};
use serde_json::{Value, json};

use super::status;
use crate::{
    arguments::{self, FinishFlags},
    fence::OWN_KEYS,
    node::NODE,
    side::Side,
};

/// Removes the node with its sessions, and the mirror's keys.
///
/// # Errors
/// Something still depends on Consul, or a request fails.
pub async fn run(flags: FinishFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let registry = arguments::registry(Side::Lictor, &flags.http)?;
    let remaining = status::remaining(&registry).await?;
    if !flags.force && !remaining.is_empty() {
        bail!("still in Consul: {}; -force removes the mirror anyway", remaining.join(", "));
    }
    let node = json!({"Node": NODE});
    registry.put(Query::new("/v1/catalog/deregister"), &node).await.context("cannot remove the mirror's node")?;
    let keys = path(OWN_KEYS).pair("recurse", "");
    registry.send(hyper::Method::DELETE, keys, &Value::Null).await.context("cannot remove the mirror's keys")?;
    writeln!(out, "The mirror is removed")?;
    Ok(ExitCode::SUCCESS)
}
