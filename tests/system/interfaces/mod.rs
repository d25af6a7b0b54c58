//! The HTTP and gRPC interfaces, the commands and the web UI.

mod bodies;
mod client;
mod client_credentials;
mod client_watches;
mod commands;
mod conformance;
mod current_consul;
mod debug;
mod keys;
mod openapi;
mod page;
mod python_watch;
mod queries;
mod xds;
