//! What both registries had last, and whether that still holds.

pub mod digest;
pub mod directory;
pub mod history;
pub mod journal;
pub mod review;
