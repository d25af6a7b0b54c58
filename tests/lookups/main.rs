//! One question through all five interfaces: DNS, HTTP, `lictor.v1`, xDS and the service proxy.
//!
//! The interfaces and their sockets are the real ones. `world` replaces consensus and the stream to the sidecar, so that a test can
//! set any state at once. `table` has the situations of `docs/src/reference/lookups.md`, and `agreement` random ones.
//! `changes` follows the watches that need more than the view.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test, also where it is not in a test function")]

mod agreement;
mod ask;
mod changes;
mod table;
mod world;
