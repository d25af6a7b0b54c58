//! The HTTP client that the commands, the mirror and the demo use to reach an agent of Lictor or Consul.
//!
//! [`target`] selects the agent from flags and variables, [`query`] builds paths, and [`client`] sends requests.
//! [`keys`], [`transaction`], [`history`] and [`members`] have the responses that several commands read.

pub mod client;
mod endpoint;
pub mod history;
pub mod json;
pub mod keys;
mod local_agent;
pub mod members;
pub mod own_endpoints;
pub mod permission_advice;
pub mod query;
pub mod target;
pub mod transaction;
mod transport_error;
