//! Support for the tests of all crates: tiers, skips, ports and child processes.

pub mod child;
pub mod ports;
mod reserved_port;
pub mod skips;

pub use lictor_tier::tier;
pub use reserved_port::ReservedPort;
