//! The instances of other datacenters.
//!
//! `rows` has them as their datacenter has sent them, with its `verdicts`. `copies` is the one store that keeps them: for the
//! services in `cache.remote`, and for the `subscriptions` of streams. `updater` follows each of these. `successors` keeps the
//! empty new cluster of a datacenter from emptying them.

pub(crate) mod copies;
pub(crate) mod rows;
pub(crate) mod subscriptions;
pub(crate) mod successors;
mod updater;
pub mod verdicts;
