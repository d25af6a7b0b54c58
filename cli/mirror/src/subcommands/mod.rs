//! The commands that operators run beside the mirror.

pub mod diff;
pub mod finish;
pub mod move_locks;
pub mod status;
