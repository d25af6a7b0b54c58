//! The node as a member of the LAN and WAN pools: how it finds and joins them, and what it keeps for a restart.

pub mod coordinates;
mod discovery;
pub mod join;
pub mod join_targets;
pub mod keyring;
pub mod rejoin;
pub mod rejoin_addresses;
pub mod server_addresses;
pub mod unlisted_servers;
pub mod wan;
pub mod wan_flood_join;
