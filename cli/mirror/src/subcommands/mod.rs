//! The subcommands with which operators inspect and complete a migration.

pub mod diff;
pub mod finish;
pub mod move_locks;
pub mod status;
