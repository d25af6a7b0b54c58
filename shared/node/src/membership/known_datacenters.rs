//! Stores the names of the other datacenters, so that a server that starts during an outage of one does not deny its names.
//!
//! The file is optional: a damaged one is treated like a missing one.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use lictor_base::{tasks::Tasks, time::Time};
use lictor_config::Config;
use lictor_gossip::{MemberStatus, Pool, tags};
use lictor_sys::durable_files;

use super::keyring;
use crate::NoteFile;

const FILE: &str = "wan.datacenters";
/// The time until a failed write is repeated.
const INTERVAL: Duration = Duration::from_mins(1);

/// Since when each datacenter is missing; `None` if the pool has one of its servers.
type Content = BTreeMap<String, Option<Time>>;

fn directory(config: &Config) -> Option<PathBuf> {
    Some(config.data_dir.as_ref()?.join(keyring::DIRECTORY))
}

/// The datacenters of the previous run, and since when each is missing. Blocks.
pub(super) fn load(config: &Config) -> BTreeMap<String, Time> {
    let bytes = directory(config).and_then(|directory| fs::read(directory.join(FILE)).ok()).unwrap_or_default();
    let content: Content = serde_json::from_slice(&bytes).unwrap_or_default();
    content.into_iter().map(|(name, since)| (name, since.unwrap_or_else(Time::now))).collect()
}

/// Keeps the file up to date with the WAN pool. A server that has never met another datacenter has no file.
pub(super) fn start_saving(config: &Config, pool: Pool, tasks: &Tasks) {
    let Some(directory) = directory(config) else { return };
    // A write reports the failure.
    let _ = durable_files::create_directory(&directory);
    let file = NoteFile {
        path: directory.join(FILE),
        interval: INTERVAL,
        changes: Some(pool.changes()),
        warn: |error| tracing::warn!(%error, "cannot store the known datacenters"),
    };

    let own = config.datacenter.clone();
    let mut is_needed = file.path.exists();
    file.start("known datacenters", tasks, move || {
        let others = others(&pool, &own);
        is_needed |= !others.is_empty();
        is_needed.then(|| serde_json::to_string(&others).expect("all keys are text"))
    });
}

fn others(pool: &Pool, own: &str) -> Content {
    // A server that has left does not rejoin by itself.
    if pool.own().status == MemberStatus::Left {
        return Content::new();
    }

    let mut others: Content = pool.missing_datacenters().into_iter().map(|(name, since)| (name, Some(since))).collect();
    let members = pool.members();
    let present = members.iter().filter(|member| member.status != MemberStatus::Left).filter_map(tags::datacenter);
    others.extend(present.filter(|name| *name != own).map(|name| (name.to_owned(), None)));
    others
}
