//! Reads at a sidecar, and what features add to their cost.

pub mod acl;
pub mod dns;
pub mod encrypted_dns;
pub mod health;
pub mod keys;
pub mod mesh;
pub mod proxy;
pub mod usage;
