//! A node's connections: TLS, name resolution, requests to other hosts, and limits for clients.

pub mod limits;
pub mod outbound;
pub mod resolve;
pub mod tls;
