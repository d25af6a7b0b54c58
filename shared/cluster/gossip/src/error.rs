//! The errors of a pool, worded for operators.

use std::{fmt, io, net::SocketAddr, time::Duration};

use lictor_base::cluster::OtherCluster;

use super::{admission::NotAdmitted, member::RecordError};
use crate::protocol::clusters;

/// Why a pool could not start.
#[derive(Debug, thiserror::Error)]
pub enum PoolError {
    /// Another process uses the port.
    #[error(
        "gossip cannot listen on {protocol} {address}: the port is in use; stop the process that has it or configure another port"
    )]
    AddressInUse {
        /// `udp` or `tcp`.
        protocol: &'static str,
        address: SocketAddr,
    },
    /// Binding the address failed for another reason.
    #[error("gossip cannot listen on {protocol} {address}: {reason}")]
    Listen {
        /// `udp` or `tcp`.
        protocol: &'static str,
        address: SocketAddr,
        reason: io::Error,
    },
    /// The advertised address is invalid.
    #[error("gossip cannot advertise the address {0}: configure an advertise address with an IP of this host")]
    Advertise(SocketAddr),
    /// This node's name or tags exceed the limits.
    #[error("gossip: {0}")]
    Own(#[from] RecordError),
}

/// None of the addresses could be joined. The message is Consul's response to `agent/join`.
#[derive(Debug)]
pub struct JoinError {
    /// Each address with its error, in the given order.
    pub failures: Vec<(SocketAddr, ExchangeError)>,
}

impl fmt::Display for JoinError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.failures.len();
        writeln!(formatter, "{count} error{} occurred:", if count == 1 { "" } else { "s" })?;
        for (address, cause) in &self.failures {
            writeln!(formatter, "\t* Failed to join {address}: {cause}")?;
        }
        writeln!(formatter)
    }
}

impl std::error::Error for JoinError {}

/// Why an exchange with a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The connection could not be established.
    #[error("dial tcp {address}: {}", connect_text(reason))]
    Connect { address: SocketAddr, reason: io::Error },
    /// The connection failed during the exchange.
    #[error("the exchange with {address} failed: {reason}")]
    Stream { address: SocketAddr, reason: io::Error },
    #[error("{address} did not respond within {} s", limit.as_secs())]
    TimedOut { address: SocketAddr, limit: Duration },
    /// The response is invalid.
    #[error("invalid response from {address}: {reason}")]
    Protocol {
        address: SocketAddr,
        /// The error in the response.
        reason: String,
    },
    /// The peer rejected the request.
    #[error("{address} refused: {reason}")]
    Refused { address: SocketAddr, reason: String },
    /// This node rejected the peer.
    #[error(transparent)]
    OtherCluster(#[from] OtherCluster),
    /// This node rejected the peer's address.
    #[error("this agent cannot accept that member: {0}")]
    NotAdmitted(#[from] NotAdmitted),
    /// This node has left the pool.
    #[error("this node has left the pool; restart it to join again")]
    Left,
}

impl ExchangeError {
    /// Whether one side has refused the other as a node of another cluster.
    pub(super) fn is_other_cluster(&self) -> bool {
        matches!(self, Self::OtherCluster(_))
            || matches!(self, Self::Refused { reason, .. } if clusters::is_refusal(reason))
    }
}

/// The wording that Consul's clients know for common errors.
fn connect_text(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connect: connection refused".into(),
        io::ErrorKind::HostUnreachable => "connect: no route to host".into(),
        io::ErrorKind::NetworkUnreachable => "connect: network is unreachable".into(),
        io::ErrorKind::TimedOut => "i/o timeout".into(),
        _ => format!("connect: {error}"),
    }
}

/// No member has this name. The message is Consul's response to `agent/force-leave`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("No node found with name '{0}'")]
pub struct UnknownMember(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_join_reads_as_consul_writes_it() {
        let address = "127.0.0.1:1".parse().unwrap();
        let reason = io::Error::from(io::ErrorKind::ConnectionRefused);
        let error = JoinError { failures: vec![(address, ExchangeError::Connect { address, reason })] };
        assert_eq!(
            error.to_string(),
            "1 error occurred:\n\t* Failed to join 127.0.0.1:1: dial tcp 127.0.0.1:1: connect: connection refused\n\n"
        );
    }
}
