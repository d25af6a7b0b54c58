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

use super::{ConnectionPermit, Connections, Full, PermitPool, Port, share};

/// Pause after accepting a connection has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections to a port.
#[derive(Debug)]
pub struct Acceptor {
    port: Port,
    places: PermitPool,
    first_words: Duration,
}

impl Acceptor {
    /// Creates an acceptor for at most `most` connections, or fewer if the process has fewer file descriptors.
    #[must_use]
    pub fn new(port: Port, most: usize, limits: Connections) -> Self {
        let Connections { per_client, first_words } = limits;
        Self { port, places: PermitPool::new(share(port, most), per_client), first_words }
    }

    /// Timeout for the first data of a peer.
    #[must_use]
    pub fn first_words(&self) -> Duration {
        self.first_words
    }

    /// Returns the next connection within the limits.
    pub async fn next(&self, listener: &TcpListener) -> (TcpStream, ConnectionPermit) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    if let Some(connection_permit) = self.connection_permit(peer.ip()) {
                        return (stream, connection_permit);
                    }
                    tracing::debug!(port = ?self.port, %peer, "connection limit reached");
                }
                Err(error) => {
                    tracing::warn!(%error, port = ?self.port, "cannot accept connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn connection_permit(&self, peer: IpAddr) -> Option<ConnectionPermit> {
        let (all, of_client) = match self.port {
            Port::Rpc => (ExceededLimit::RpcConnections, ExceededLimit::RpcConnectionsOfClient),
            _ => (ExceededLimit::GrpcConnections, ExceededLimit::GrpcConnectionsOfClient),
        };
        let refused = |full| match full {
            Full::All => all.count(),
            Full::OfClient => of_client.count(),
        };
        self.places.connection_permit(Some(peer)).map_err(refused).ok()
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
        let held: Vec<ConnectionPermit> = (0..3).map(|_| narrow.connection_permit(client(1)).unwrap()).collect();
        assert!(
            narrow.connection_permit(client(1)).is_none() && narrow.connection_permit(client(2)).is_some(),
            "the last is for others"
        );
        drop(held);
    }
}
