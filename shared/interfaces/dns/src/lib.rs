//! The DNS interface: services, nodes and addresses of this datacenter, under our domain.
//!
//! A question is answered from the snapshot of a [`Reader`](lictor_registry::view::Reader),
//! without network access, locks or awaiting.
//!
//! - `question` parses the name and `answer` finds the records; both are pure.
//! - `address` selects an address of a host, and `records` builds the record data.
//! - `truncate` fits the response into the client's buffer, `message` encodes it, and `handler` converts packet to
//!   packet.
//! - `response_cache` caches UDP responses.
//! - `server` binds and serves the sockets, `responder` answers the packets from all of them, and `follow` resolves the targets of aliases.
//! - `interface` holds the current `setup`, which follows from the settings and their `files`.
//! - `explain` finds out why a name has an answer or not, for `lictor why`.
//! - `destinations` resolves names for the service proxy.
//!
//! `hickory-proto` parses messages; the socket loops are our own. The listener of `hickory-server` spawns a task per packet, accepts
//! any number of TCP connections, spins when file descriptors run out, allocates by a packet's question count before
//! reading the questions, and logs two lines at info level per query. That library only holds the local zones.
//!
//! A prepared query with `_ip` measures distances from the client address that a resolver sends (RFC 7871). The source
//! address of the packet is not used, since queries usually come from this host.
//!
//! Names outside our domain are `local` names, or go to a `recursor`. Without either, or for clients outside
//! `recursion_networks`, they are refused (`access_limits`, which also implements response rate limiting). If the view
//! is too old (`freshness`), queries for our names get SERVFAIL.
//!
//! [`lictor_reads`] selects the instances. `pending` waits for what the snapshot lacks: the data of other datacenters, and that of this one if
//! this node copies only a part of the catalog.

mod access_limits;
mod address;
mod answer;
mod client;
mod destinations;
mod explain;
mod files;
mod follow;
mod freshness;
mod handler;
mod interface;
mod local;
mod message;
mod options;
mod pending;
mod question;
mod records;
mod recursor;
mod responder;
mod response_cache;
mod server;
mod setup;
#[cfg(test)]
mod tests;
mod truncate;
mod wire;

use std::net::SocketAddr;

pub use self::{
    explain::explainer,
    files::{FileEffect, FileKind, FileProblem, LoadedSettings},
    handler::{Transport, answer_packet},
    interface::DnsInterface,
    recursor::RecursorFault,
    responder::Responder,
    response_cache::DnsResponseCache,
    server::{Bound, DnsServer, bind, bind_https, bind_quic, bind_tls, check_quic},
};

/// Why the DNS interface cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An address could not be bound.
    #[error(
        "DNS: cannot listen on {address} ({protocol}): {reason}; make it available, or choose another with {setting}"
    )]
    Bind {
        address: SocketAddr,
        /// `UDP` or `TCP`.
        protocol: &'static str,
        reason: std::io::Error,
        /// The settings for another address.
        setting: &'static str,
    },
    /// A port for DNS over QUIC is configured.
    #[error("ports.dns_quic: this program was built without the feature `quic` (remove the setting)")]
    WithoutQuic,
    /// QUIC needs its certificate from the start.
    #[error("DNS: {0} stays closed until its certificate can be used")]
    WithoutCertificate(SocketAddr),
    /// A listening socket stopped working.
    #[error("DNS: the {protocol} socket {address} failed: {reason}")]
    Socket {
        address: SocketAddr,
        /// `UDP` or `TCP`.
        protocol: &'static str,
        reason: std::io::Error,
    },
}
