//! The servers: consensus, their data, operations on them, and other datacenters.

mod backups;
mod cloud_discovery;
mod cluster;
mod datacenters;
mod fleet;
mod full_disk;
mod growth;
mod interrupted_restore;
mod joining;
mod kept_revocations;
mod key_watches;
mod large;
mod leader_changes;
mod lineages;
mod operator;
mod readiness;
mod rebuilds;
mod released;
mod slow_parts;
mod snapshot;
mod snapshot_safeguards;
pub mod upgrade;
mod wan;
