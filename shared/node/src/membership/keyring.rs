//! Opens the keyrings of this node's gossip pools, from the data directory or, without one, from the configuration.

use lictor_config::Config;
use lictor_gossip::{Keyring, KeyringError};

/// The subdirectory of the data directory for gossip files.
pub(crate) const DIRECTORY: &str = "gossip";

/// Opens the keyring of the pool `lan` or `wan`.
///
/// # Errors
/// The file is damaged, or cannot be read or written. Continuing with an older key could cut the node off later.
pub(crate) fn open(config: &Config, pool: &str) -> Result<Keyring, KeyringError> {
    let (settings, key) = (&config.gossip, config.gossip.key.clone());
    let keyring = match config.data_dir.as_deref().filter(|_| settings.keeps_keyring) {
        Some(data_dir) => Keyring::open(&data_dir.join(DIRECTORY).join(format!("{pool}.keyring")), key)?,
        None => Keyring::in_memory(key.into_iter().collect()),
    };
    Ok(keyring.lenient(!settings.verify_incoming, settings.verify_outgoing))
}
