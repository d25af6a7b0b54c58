//! Opens the keyrings of this node's gossip pools, from the data directory or, without one, from the configuration.

use std::path::{Path, PathBuf};

use lictor_config::Config;
use lictor_gossip::{Keyring, KeyringError};
use lictor_sys::timed_files;

/// The subdirectory of the data directory for gossip files.
pub(crate) const DIRECTORY: &str = "gossip";

/// The file with the keys of the pool `lan` or `wan`.
pub fn file(data_dir: &Path, pool: &str) -> PathBuf {
    data_dir.join(DIRECTORY).join(format!("{pool}.keyring"))
}

/// Opens the keyring of the pool `lan` or `wan`.
///
/// # Errors
/// The file is damaged, or cannot be read or written. Continuing with an older key could cut the node off later.
pub(crate) fn open(config: &Config, pool: &str) -> Result<Keyring, KeyringError> {
    let settings = &config.gossip;
    let key = settings.key.clone();
    let keyring = match kept_file(config, pool) {
        Some(file) => Keyring::open(&file, key)?,
        None => Keyring::in_memory(key.into_iter().collect()),
    };
    Ok(keyring.lenient(!settings.verify_incoming, settings.verify_outgoing))
}

/// Whether [`open`] will find a key. A file that cannot be read counts, because it stops the start with its own error.
pub(crate) fn is_configured(config: &Config, pool: &str) -> bool {
    let is_stored = |file: PathBuf| {
        let is_empty = timed_files::access(&file, |file| Ok(matches!(Keyring::stored_keys(file), Ok(None))));
        !is_empty.unwrap_or(false)
    };
    config.gossip.key.is_some() || kept_file(config, pool).is_some_and(is_stored)
}

/// Fails if [`open`] could not read the file of a pool.
pub(crate) fn check(config: &Config) -> Result<(), KeyringError> {
    for file in ["lan", "wan"].iter().filter_map(|pool| kept_file(config, pool)) {
        Keyring::stored_keys(&file)?;
    }
    Ok(())
}

/// `None` if the keys are only held in memory.
fn kept_file(config: &Config, pool: &str) -> Option<PathBuf> {
    let data_dir = config.data_dir.as_deref()?;
    config.gossip.keeps_keyring.then(|| file(data_dir, pool))
}
