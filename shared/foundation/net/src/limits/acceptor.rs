//! Accepts connections to a port that may not speak HTTP/1, with limits on their total number and on those of one client. Excess
//! connections are closed without a response, because the client has not sent a request yet.
//!
//! Accepting never waits for a permit, so clients learn of the rejection immediately
//! and no queue builds up in the kernel.
//!
//! On the servers' port, a connection counts for its address only until the peer has given a [`Proof`]. So any number of hosts can
//! share an address. Other servers also have a reserve, which they use when the port or their share is full.

use std::{net::IpAddr, time::Duration};

use lictor_telemetry::metrics::ExceededLimit;
use tokio::{
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::{Capacity, Claimant, Connections, Lease, Port, share};

/// Pause after accepting a connection has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The servers' reserve is an eighth of the port's connections, and at most this many.
const MAX_RESERVE: usize = 256;
/// The buffers of a connection, without those that its requests count.
const CONNECTION_BYTES: usize = 64 << 10;

/// Accepts connections to a port.
pub struct Acceptor {
    port: Port,
    places: Capacity,
    reserve: Capacity,
    is_server_address: Box<dyn Fn(IpAddr) -> bool + Send + Sync>,
    first_data_timeout: Duration,
}

/// A connection's part of the limits.
#[derive(Debug)]
pub struct ConnectionPermit {
    peer: IpAddr,
    is_reserved: bool,
    lease: Lease,
}

/// What the beginning of a connection says about its peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Proof {
    /// See [`PeerCell::identity`](crate::tls::PeerCell::identity).
    pub identity: Option<u64>,
    /// Whether it has a server's certificate or, without any, speaks Raft.
    pub is_server: bool,
}

impl Acceptor {
    /// Creates an acceptor for at most `max` connections, or fewer if the process has fewer file descriptors.
    pub fn new(port: Port, max: usize, limits: Connections) -> Self {
        let Connections { per_client, first_data_timeout } = limits;
        let limit = match port {
            Port::Rpc => ExceededLimit::RpcConnections,
            Port::Proxy => ExceededLimit::ProxyConnections,
            _ => ExceededLimit::GrpcConnections,
        };
        let total = share(port, max);
        let reserved = if port == Port::Rpc { MAX_RESERVE.min(total / 8) } else { 0 };
        let places = Capacity::new(limit, total - reserved, per_client);
        Self {
            port,
            // The connections of the cluster belong to a server's own memory.
            places: if port == Port::Rpc { places } else { places.weighing(CONNECTION_BYTES) },
            reserve: Capacity::new(limit, reserved, per_client),
            is_server_address: Box::new(|_| false),
            first_data_timeout,
        }
    }

    /// Opens the reserve to the addresses of the other servers.
    #[must_use]
    pub fn with_servers(self, is_server_address: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Self { is_server_address: Box::new(is_server_address), ..self }
    }

    /// Timeout for the first data of a peer.
    pub fn first_data_timeout(&self) -> Duration {
        self.first_data_timeout
    }

    /// Whether the peers are other nodes, and not applications.
    pub fn is_for_nodes(&self) -> bool {
        self.port == Port::Rpc
    }

    /// Returns the next connection within the limits.
    pub async fn next(&self, listener: &TcpListener) -> (TcpStream, ConnectionPermit) {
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

    /// Counts a connection for the peer that it has proven to be. Returns `None` if that peer's share is full.
    pub fn identify(&self, place: ConnectionPermit, proof: Proof) -> Option<ConnectionPermit> {
        let is_proven = proof.identity.is_some() || (proof.is_server && (self.is_server_address)(place.peer));
        if !is_proven && !place.is_reserved {
            return Some(place);
        }

        drop(place.lease);
        let may_be_server = proof.is_server || proof.identity.is_none();
        self.take(place.peer, Claimant::client(place.peer).part(proof), may_be_server)
    }

    fn connection_permit(&self, peer: IpAddr) -> Option<ConnectionPermit> {
        self.take(peer.to_canonical(), Claimant::client(peer), true)
    }

    fn take(&self, peer: IpAddr, claimant: Claimant, may_be_server: bool) -> Option<ConnectionPermit> {
        if let Some(lease) = self.places.take_if_free(claimant, 1) {
            return Some(ConnectionPermit { peer, is_reserved: false, lease });
        }

        let is_reserved = may_be_server && (self.is_server_address)(peer);
        let pool = if is_reserved { &self.reserve } else { &self.places };
        Some(ConnectionPermit { peer, is_reserved, lease: pool.take(claimant, 1).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The proof of the connection with this number.
    type ProofOf = fn(u64) -> Proof;

    const SERVER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const RAFT: Proof = Proof { identity: None, is_server: true };

    fn acceptor_of_server() -> Acceptor {
        Acceptor::new(Port::Rpc, 64, Connections { per_client: 2, ..Connections::default() })
            .with_servers(|peer| peer == SERVER)
    }

    fn open(acceptor: &Acceptor, peer: IpAddr, proof: Proof) -> Option<ConnectionPermit> {
        acceptor.identify(acceptor.connection_permit(peer)?, proof)
    }

    fn host(identity: u64) -> Proof {
        Proof { identity: Some(identity), is_server: false }
    }

    #[test]
    fn hosts_at_one_address_are_counted_by_their_certificates() {
        let cases: [(ProofOf, usize); 4] = [(host, 20), (|_| host(1), 2), (|_| Proof::default(), 2), (|_| RAFT, 2)];
        for (proof, expected) in cases {
            let acceptor = acceptor_of_server();
            let held: Vec<_> =
                (0..20).filter_map(|number| open(&acceptor, [10, 0, 0, 2].into(), proof(number))).collect();
            assert_eq!(held.len(), expected, "{:?}", proof(0));
        }
    }

    #[test]
    fn sidecars_at_its_address_leave_room_for_a_server() {
        let cases: [(ProofOf, Proof); 2] =
            [(host, Proof { is_server: true, ..host(1000) }), (|_| Proof::default(), RAFT)];
        for (sidecar, server) in cases {
            let acceptor = acceptor_of_server();
            let held: Vec<_> = (0..100).filter_map(|number| open(&acceptor, SERVER, sidecar(number))).collect();
            assert!(held.len() <= 64);
            assert!(open(&acceptor, SERVER, server).is_some(), "{server:?}");
        }
    }

    #[test]
    fn one_client_has_its_share_and_all_have_theirs() {
        let limits = Connections { per_client: 2, first_data_timeout: Duration::from_secs(1) };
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
