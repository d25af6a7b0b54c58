//! The HTTP interface: Consul's `/v1` API on hyper.
//!
//! - `listener` accepts connections and enforces their limits, `endpoints` has the table of all endpoints, `route` finds
//!   them, and `admission` checks the caller's permission. `memory` limits what a client's open requests hold.
//!   `blocked` refuses other routes to blocked data, and `tenants` other namespaces.
//! - `handlers` define each read. `read` answers it from the node's own view, optionally after waiting for a change,
//!   and `scans` does that for large tables. `cache` keeps encoded responses.
//! - `remote` forwards requests to a server, for data that this node does not hold, and to other datacenters.
//!   `local_calls` gives access without a connection, and `counting` counts lookups and costs.
//! - `params` parses parameters, `error` defines the statuses, `answer` creates the response, and `openapi` describes
//!   the endpoints.

mod admission;
mod answer;
pub mod audit;
mod blocked;
mod cache;
mod context;
pub mod control;
mod counting;
mod endpoints;
mod error;
pub mod fixture;
mod handlers;
mod instances;
pub mod json;
mod listener;
mod local_calls;
mod memory;
mod openapi;
pub mod params;
mod partial_view;
mod read;
mod remote;
mod route;
mod scans;
mod tenants;
#[cfg(test)]
mod tests;
mod versions;

pub use self::{
    cache::response_cache::evict_unused_periodically,
    context::{Context, Host, Identity, Settings, Versions},
    error::Failure,
    handlers::{
        agent::{consul_metrics::ConsulMetrics, diagnostics::metrics_reader, profile::TakeProfile},
        login::IntroductionVerifier,
    },
    listener::{
        serve,
        socket::{BindError, Listener, bind, bind_path},
    },
    local_calls::{HttpInterface, LocalReads},
};
