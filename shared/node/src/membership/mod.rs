//! The node as a member of the LAN and WAN pools: discovery, joining, and the state stored for a restart.

pub mod coordinates;
mod discovery;
pub mod duplicates;
pub mod join;
pub mod join_targets;
pub mod keyring;
mod known_datacenters;
pub mod pools;
pub mod rejoin;
pub mod rejoin_addresses;
pub mod server_addresses;
pub mod unlisted_servers;
pub mod wan;
pub mod wan_flood_join;
