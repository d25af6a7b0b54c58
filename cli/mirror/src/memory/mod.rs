//! Stores the last common content of both registries, and checks whether it is still valid.

pub mod digest;
pub mod directory;
pub mod journal;
pub mod lineage;
pub mod review;
pub mod upgrade;
