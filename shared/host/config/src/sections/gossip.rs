//! Settings of the gossip pools: the encryption key, and how long failed and departed members are kept.

use std::time::Duration;

use lictor_gossip::GossipKey;

use crate::{error::ConfigError, layer::Partial};

/// Consul's defaults.
const RECONNECT_TIMEOUT: Duration = Duration::from_hours(72);
const LEFT_TIMEOUT: Duration = Duration::from_hours(24);
/// If a larger share of the nodes fails within 10 seconds, the cause is probably not the nodes themselves.
const FAILING_NODES_SHARE: f64 = 0.2;
/// With a shorter timeout, a member disconnected while another one left could reintroduce that one.
const LEFT_TIMEOUT_MIN: Duration = Duration::from_hours(1);

/// The settings of the gossip pools.
#[derive(Clone, Debug, PartialEq)]
pub struct Gossip {
    /// The initial encryption key, which a keyring file overrides; `None`: no encryption.
    pub key: Option<GossipKey>,
    /// Whether unencrypted messages are rejected if there is a key.
    pub verify_incoming: bool,
    /// Whether messages are sent encrypted if there is a key.
    pub verify_outgoing: bool,
    /// Whether the keyrings are stored in the data directory.
    pub keeps_keyring: bool,
    /// How long a failed member of the LAN pool is kept.
    pub reconnect_timeout: Duration,
    /// How long a failed member of the WAN pool is kept.
    pub reconnect_timeout_wan: Duration,
    /// How long a member that has left is kept.
    pub left_timeout: Duration,
    /// The share of all nodes that may turn critical within 10 seconds because gossip reports them as failed; 1: all.
    pub failing_nodes_share: f64,
}

/// Resolves the settings.
pub(crate) fn gossip(given: &Partial) -> Result<Gossip, ConfigError> {
    let key = given.encrypt.as_deref().filter(|text| !text.is_empty()).map(GossipKey::parse).transpose();
    let left_timeout = given.left_timeout.unwrap_or(LEFT_TIMEOUT);
    if left_timeout < LEFT_TIMEOUT_MIN {
        let hours = LEFT_TIMEOUT_MIN.as_secs() / 3600;
        return Err(ConfigError::setting("left_timeout", format!("too short (give {hours}h or more)")));
    }
    // Zero selects the default, as in Consul.
    let reconnect = |given: Option<Duration>| given.filter(|time| !time.is_zero()).unwrap_or(RECONNECT_TIMEOUT);
    let share = given.failing_nodes_share.unwrap_or(FAILING_NODES_SHARE);
    if !(0.0..=1.0).contains(&share) {
        let problem = format!("{share} is out of range (give 0 to 1; 1: no limit)");
        return Err(ConfigError::setting("failing_nodes_share", problem));
    }

    Ok(Gossip {
        failing_nodes_share: share,
        key: key.map_err(|error| ConfigError::setting("encrypt", error.to_string()))?,
        verify_incoming: given.encrypt_verify_incoming.unwrap_or(true),
        verify_outgoing: given.encrypt_verify_outgoing.unwrap_or(true),
        keeps_keyring: !given.disable_keyring_file.unwrap_or(false),
        reconnect_timeout: reconnect(given.reconnect_timeout),
        reconnect_timeout_wan: reconnect(given.reconnect_timeout_wan),
        left_timeout,
    })
}

/// Warns if other members will reject this node's messages.
pub(crate) fn warnings(given: &Partial) -> Option<String> {
    let is_open = given.encrypt_verify_outgoing == Some(false) && given.encrypt_verify_incoming.unwrap_or(true);
    (given.encrypt.is_some() && is_open).then(|| {
        "encrypt_verify_outgoing: this node's messages are not encrypted, and members with encrypt_verify_incoming \
         reject them (set it to true, or both to false)"
            .into()
    })
}
