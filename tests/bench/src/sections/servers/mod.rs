//! Writes: their throughput, and their pauses during failures and heavy work.

pub mod failover;
pub mod million;
pub mod stalls;
pub mod stores;
pub mod ten_million;
pub mod writes;
