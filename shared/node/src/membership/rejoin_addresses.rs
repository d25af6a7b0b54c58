//! Stores the addresses of the pools' members in the data directory, so that a restarted node finds its pool even if
//! the configured join addresses are gone.
//!
//! The file is a JSON list that is always replaced as a whole. It is optional: a damaged file is treated like a missing
//! one. A node that leaves deliberately renames its file, so that it does not rejoin without join targets, but can still tell
//! whether its cluster exists.

use std::{
    collections::BTreeSet,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_base::tasks::Tasks;
use lictor_config::Config;
use lictor_gossip::{MemberStatus, Pool};
use lictor_sys::durable_files;

use super::keyring;

/// Limit on the stored addresses, which is enough to reach a member of any pool.
const MAX_ADDRESSES: usize = 64;
/// The pause after a write, for each stored address. So the first members of a pool are stored without delay.
const PAUSE_PER_ADDRESS: Duration = Duration::from_millis(150);
/// The extension of the file after the node has left.
const FORMER_EXTENSION: &str = "former-members";

/// The file for the pool `lan` or `wan`; `None` without a data directory.
pub(crate) fn file(config: &Config, pool: &str) -> Option<PathBuf> {
    Some(config.data_dir.as_ref()?.join(keyring::DIRECTORY).join(format!("{pool}.members")))
}

/// Reads the addresses in the file. Blocks.
pub(crate) fn load(file: Option<&Path>) -> Vec<SocketAddr> {
    let Some(bytes) = file.and_then(|file| fs::read(file).ok()) else { return Vec::new() };
    let mut addresses: Vec<SocketAddr> = serde_json::from_slice(&bytes).unwrap_or_default();
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

fn save(file: &Path, addresses: &BTreeSet<SocketAddr>) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        durable_files::create_directory(directory)?;
    }
    durable_files::replace(file, serde_json::to_vec(addresses)?)
}

/// The addresses of the LAN pool's members when this node last left it. Blocks.
pub(crate) fn load_former(config: &Config) -> Vec<SocketAddr> {
    load(file(config, "lan").map(|file| file.with_extension(FORMER_EXTENSION)).as_deref())
}

/// Renames the files when the node leaves. Blocks.
pub(crate) fn set_aside(config: &Config) {
    ["lan", "wan"].iter().filter_map(|pool| file(config, pool)).for_each(|file| rename(&file));
}

fn rename(file: &Path) {
    if file.exists()
        && let Err(error) = durable_files::rename(file, &file.with_extension(FORMER_EXTENSION))
    {
        tracing::warn!(%error, "cannot remove stored member addresses: this node may rejoin the pool");
    }
}

/// Keeps the files up to date with the node's pools.
pub(crate) fn start_saving(config: &Config, lan: &Pool, wan: Option<&Pool>, tasks: &Tasks) {
    for (name, pool) in [("lan", Some(lan)), ("wan", wan)] {
        if let (Some(file), Some(pool)) = (file(config, name), pool) {
            save_on_change(file, pool.clone(), tasks);
        }
    }
}

fn save_on_change(file: PathBuf, pool: Pool, tasks: &Tasks) {
    let stopping = tasks.stopping();
    tasks.spawn("gossip members' file", async move {
        let mut stored = BTreeSet::new();
        let mut changes = pool.changes();
        loop {
            let addresses = others(&pool);
            // A node that sees no other members has lost them, and needs the old addresses to find them again.
            if !addresses.is_empty() && addresses != stored {
                let path = file.clone();
                let written = addresses.clone();
                let saved = tokio::task::spawn_blocking(move || save(&path, &written)).await;
                if let Ok(Err(error)) = saved {
                    tracing::warn!(file = %file.display(), %error, "cannot store member addresses");
                }
                stored = addresses;
            }

            tokio::select! {
                () = stopping.cancelled() => return Ok::<(), !>(()),
                () = tokio::time::sleep(PAUSE_PER_ADDRESS * u32::try_from(stored.len()).unwrap_or(u32::MAX)) => {}
            }
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                changed = changes.changed() => if changed.is_err() { return Ok(()) },
            }
        }
    });
}

fn others(pool: &Pool) -> BTreeSet<SocketAddr> {
    let own = pool.own().name;
    let alive = pool.members().into_iter().filter(|member| member.status == MemberStatus::Alive && member.name != own);
    alive.map(|member| member.address).take(MAX_ADDRESSES).collect()
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder;

    use super::*;

    #[test]
    fn addresses_outlive_a_restart_and_not_a_leave() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("gossip/lan.members");
        assert_eq!(load(Some(&file)), []);
        let addresses = ["10.0.0.1:8301", "[fd00::1]:8301"].map(|text| text.parse().unwrap());
        assert!(recorder::is_durable(|| save(&file, &addresses.into()).unwrap()));
        assert_eq!(load(Some(&file)), addresses);
        fs::write(&file, "[\"10.0.0.1\"").unwrap();
        assert_eq!(load(Some(&file)), [], "a damaged one is as good as none");
        assert!(recorder::is_durable(|| rename(&file)));
        rename(&file);
        assert!(!file.exists() && file.with_extension(FORMER_EXTENSION).exists() && load(None).is_empty());
    }
}
