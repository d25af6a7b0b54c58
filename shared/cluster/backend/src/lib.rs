//! How a node reaches the servers.
//!
//! [`Backend`] is the interface that servers and sidecars implement, and [`Request`] lists all requests. [`forward`]
//! finds the leader, retries and shares identical requests, for both. `write_batches` combines concurrent writes,
//! and [`handshake_backoff`] spares overloaded servers.
//! `copy` waits for parts of the catalog that a sidecar does not have yet, [`datacenters`] connects servers to other
//! datacenters, and [`routes`] says where each request may go. [`json_call`] has the calls to the leader that are JSON.

pub mod backups;
pub mod coalesce;
mod copy;
mod counted_backend;
pub mod datacenters;
pub mod fake;
pub mod forward;
pub mod handshake_backoff;
mod interface;
pub mod json_call;
mod local_interface;
mod measured_backend;
mod messages;
mod pool_size;
mod rate_limited_backend;
mod request;
pub mod routes;
pub mod tokens;
pub mod upgrade;
pub mod write_batches;

pub use self::{
    counted_backend::CountedBackend, interface::*, local_interface::*, measured_backend::MeasuredBackend, messages::*,
    pool_size::PoolSize, rate_limited_backend::RateLimitedBackend, request::*,
};
