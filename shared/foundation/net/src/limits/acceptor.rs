//! Accepts connections to a port that uses HTTP/2, with limits on their total number and on those of one client. Excess
//! connections are closed without a response, because the client has not sent a request yet.
//!
//! Accepting never waits for a permit, so clients learn of the rejection immediately
//! and no queue builds up in the kernel.

use std::{net::IpAddr, time::Duration};

use lictor_telemetry::metrics::ExceededLimit;
use tokio::{
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::{Capacity, Claimant, Connections, Lease, Port, share};

/// Pause after accepting a connection has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections to a port.
#[derive(Debug)]
pub struct Acceptor {
    port: Port,
    places: Capacity,
    first_words: Duration,
}

impl Acceptor {
    /// Creates an acceptor for at most `most` connections, or fewer if the process has fewer file descriptors.
    #[must_use]
    pub fn new(port: Port, most: usize, limits: Connections) -> Self {
        let Connections { per_client, first_words } = limits;
        let limit = if port == Port::Rpc { ExceededLimit::RpcConnections } else { ExceededLimit::GrpcConnections };
        Self { port, places: Capacity::new(limit, share(port, most), per_client), first_words }
    }

    /// Timeout for the first data of a peer.
    #[must_use]
    pub fn first_words(&self) -> Duration {
        self.first_words
    }

    /// Whether the peers are other nodes, and not applications.
    #[must_use]
    pub fn is_for_nodes(&self) -> bool {
        self.port == Port::Rpc
    }

    /// Returns the next connection within the limits.
    pub async fn next(&self, listener: &TcpListener) -> (TcpStream, Lease) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    if let Some(connection_permit) = self.connection_permit(peer.ip()) {
                        return (stream, connection_permit);
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, port = ?self.port, "cannot accept connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn connection_permit(&self, peer: IpAddr) -> Option<Lease> {
        self.places.take(Claimant::client(peer), 1).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_has_its_share_and_all_have_theirs() {
        let limits = Connections { per_client: 2, first_words: Duration::from_secs(1) };
        let acceptor = Acceptor::new(Port::Rpc, 4, limits);
        let client = |number: u8| IpAddr::from([10, 0, 0, number]);
        let held = [acceptor.connection_permit(client(1)).unwrap(), acceptor.connection_permit(client(1)).unwrap()];
        assert!(acceptor.connection_permit(client(1)).is_none());
        let others = [acceptor.connection_permit(client(2)).unwrap(), acceptor.connection_permit(client(3)).unwrap()];
        assert!(acceptor.connection_permit(client(4)).is_none(), "all are taken");
        drop(held);
        assert!(acceptor.connection_permit(client(1)).is_some());
        drop(others);
        let narrow = Acceptor::new(Port::Rpc, 4, Connections { per_client: 100, ..limits });
        let held: Vec<Lease> = (0..3).map(|_| narrow.connection_permit(client(1)).unwrap()).collect();
        assert!(
            narrow.connection_permit(client(1)).is_none() && narrow.connection_permit(client(2)).is_some(),
            "the last is for others"
        );
        drop(held);
    }
}
