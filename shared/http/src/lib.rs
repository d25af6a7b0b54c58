//! The HTTP interface: Consul's `/v1` API on hyper.
//!
//! - `listener` accepts connections, `path_redirect` normalizes paths, `endpoints` has the table of all endpoints, and
//!   `route` finds them. `cross_site` refuses writes of foreign web pages, and `redaction` keeps secrets out of logs.
//! - Handlers (`catalog`, `health`, `agent`, `status`) define the query, and `read` answers it from the node's own
//!   view, optionally after waiting for a change.
//! - `params` and `query` parse parameters, `json` defines Consul's JSON, `error` the HTTP
//!   statuses, `answer` creates the response, and `shared_body` compresses it.
//! - `scans` runs reads of large tables, and `large_responses` limits the memory of their results.
//! - `response_cache` caches encoded responses, with the limits of `bounded_cache`.
//! - `local_calls` gives access without a connection. `remote` forwards requests to a server, for data that this node
//!   does not hold, and to other datacenters. `failover` does that for prepared queries, `remote_copies` caches
//!   services of other datacenters, and `translate` replaces addresses in their responses.
//! - `shared_reads` merges identical forwarded reads, and `key_copies` answers stale reads of keys without a server.
//! - `page` serves the web page, `changes` notifies it, and `openapi` describes the endpoints.
//!
//! A handler never waits for a network response with catalog data. At most, it asks the servers for an index
//! ([`lictor_backend::Request::Barrier`]).

mod access;
mod acl;
mod admission;
mod agent;
mod agent_health;
mod agent_self;
mod answer;
pub mod audit;
mod bounded_cache;
mod catalog;
mod changes;
mod connection_limits;
mod consul_metrics;
mod context;
pub mod control;
mod coordinate;
mod copy_terms;
mod cross_site;
mod diagnostics;
mod endpoints;
mod error;
mod event;
mod failover;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
mod foreign_tokens;
mod health;
mod instance_filter;
mod internal;
pub mod json;
mod key_copies;
mod key_listing;
mod keyring;
mod kv;
mod large_responses;
mod listener;
mod local_calls;
mod login;
mod maintenance;
mod mesh;
mod openapi;
mod operator;
mod page;
pub mod params;
mod partial_view;
mod path_redirect;
mod prepared;
mod profile;
mod query_tokens;
mod read;
mod redaction;
mod remote;
mod remote_copies;
mod response_cache;
mod route;
mod scans;
mod session;
mod shared_body;
mod shared_reads;
mod snapshot;
mod socket;
mod spans;
mod status;
#[cfg(test)]
mod tests;
mod timeout_stream;
mod translate;
mod txn;

pub use self::{
    access::Access,
    connection_limits::ConnectionLimiter,
    consul_metrics::ConsulMetrics,
    context::{Context, Identity, Settings, Versions},
    diagnostics::metrics_reader,
    error::Failure,
    instance_filter::InstanceFilter,
    key_copies::KeyCopies,
    listener::{Limits, serve},
    local_calls::HttpInterface,
    login::{Authenticators, IntroductionVerifier},
    page::Page,
    profile::{Profiler, TakeProfile},
    remote::Interface,
    remote_copies::{CatalogCopies, MAX_COPIES, RemoteService},
    response_cache::{ResponseCache, evict_unused_periodically},
    shared_reads::SharedReads,
    socket::{BindError, Listener, Ownership, UnixSocket, bind, bind_path},
};
