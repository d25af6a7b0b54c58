//! A node's connections: listening sockets, TLS, HTTP/2, name resolution, other nodes, requests to other hosts, servers for metrics, and who may connect, and how often.

pub mod cross_site;
pub mod http2;
pub mod limits;
pub mod listeners;
pub mod metric_sinks;
pub mod outbound;
pub mod peers;
pub mod resolve;
pub mod shortages;
pub mod sources;
mod staggered;
pub mod tls;
