//! What both registries had last, and whether that still holds.

pub mod digest;
pub mod directory;
pub mod journal;
pub mod lineage;
pub mod review;
