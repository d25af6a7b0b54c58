//! Caches responses, and shares them between callers.

pub mod bounded_cache;
pub mod key_copies;
pub mod remote_copies;
pub mod response_cache;
pub mod shared_body;
pub mod shared_reads;
pub mod written_keys;
