//! Support for the tests of all crates: tiers, skips, ports and child processes.

pub mod child;
pub mod ports;
mod reserved_port;
pub mod skips;

pub use lictor_tier::tier;
pub use reserved_port::ReservedPort;

/// A self-signed certificate of version 1 and its key, from `openssl x509 -req`. rcgen writes only version 3.
pub const VERSION_1_PEM: &str = include_str!("version-1.pem");
