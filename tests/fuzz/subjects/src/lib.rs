//! The fuzz targets: each module has a function `run` that
//! accepts any bytes and panics if Lictor violates an invariant.
//!
//! The fuzzer's binaries (`tests/fuzz/fuzz_targets`, which `tests/fuzz/run` runs) only
//! call these functions. `tests/corpus.rs` calls them with the saved
//! corpus (`tests/fuzz/corpus`) in every test run, so add every finding to the corpus.

#![forbid(unsafe_code)]
// Findings are reported as panics.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "a fuzzer's subjects report by panicking")]

pub mod bodies;
pub mod dns;
pub mod filter;
pub mod gossip;
pub mod hcl;
pub mod http;
pub mod messages;
pub mod policies;

/// A function that accepts any bytes.
pub type Subject = fn(&[u8]);

/// All fuzz targets, by their name, which is also the name of their corpus directory.
pub const ALL: [(&str, Subject); 8] = [
    ("bodies", bodies::run),
    ("dns", dns::run),
    ("filter", filter::run),
    ("gossip", gossip::run),
    ("hcl", hcl::run),
    ("http", http::run),
    ("messages", messages::run),
    ("policies", policies::run),
];
