//! Serves Raft's direct connections on the RPC port, after the handshake of `trust`, and passes all others on to gRPC.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::{FutureExt, Stream};
use lictor_net::{
    limits::{Acceptor, Claimant, ConnectionPermit},
    sources::Gate,
    tls::{Port, Tls},
};
use lictor_proto::connection::Connection;
use tokio::{
    io::Interest,
    net::{TcpListener, TcpStream},
    sync::mpsc,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

use super::{pacer::Pacer, peer_authorization::PeerPolicy};
use crate::{
    raft::{DirectService, RaftNode, is_direct},
    trust::{Trust, begins_handshake},
};

/// Connections that wait until gRPC accepts them.
const WAITING: usize = 64;
/// The method whose permission a direct connection requires.
const METHOD: &str = "/lictor.raft.v1.Raft/Append";

/// Raft's service for direct connections, for peers that have proven to be servers.
#[derive(Clone)]
pub struct DirectRaft {
    node: RaftNode,
    service: DirectService,
    policy: Option<Arc<PeerPolicy>>,
    trust: Arc<Trust>,
}

impl DirectRaft {
    /// Creates the service of a server in this datacenter.
    pub(crate) fn new(
        node: RaftNode,
        service: DirectService,
        trust: Arc<Trust>,
        tls: &Arc<Tls>,
        datacenter: &str,
    ) -> Self {
        Self { node, service, policy: PeerPolicy::new(tls, datacenter), trust }
    }

    /// Whether another member of Raft has this address.
    pub(super) fn has_peer_at(&self, address: IpAddr) -> bool {
        let mut others = self.node.servers().into_iter().filter(|server| server.raft_id != self.node.id());
        others.any(|server| server.address.rpc.parse().is_ok_and(|rpc: SocketAddr| rpc.ip() == address))
    }

    /// Whether the certificate of a connection, or the lack of one, allows it to be a server's.
    fn allows_certificate(&self, connection: &Connection) -> bool {
        let peer = connection.connect_info().seen.peer();
        self.policy.as_ref().is_none_or(|policy| policy.check(METHOD, &peer).is_ok())
    }

    async fn serve(self, mut connection: Connection) {
        if !self.allows_certificate(&connection) {
            return;
        }
        let Ok(permit) = self.trust.admit(&connection.connect_info()) else { return };
        if let Err(error) = connection.move_to_current_runtime() {
            tracing::debug!(%error, "a connection of Raft stays among those of clients");
        }
        if let Some(Err(error)) = permit.run_until_cancelled(self.service.serve(connection)).await {
            tracing::debug!(%error, "a direct connection of Raft has ended");
        }
    }
}

/// Accepts the connections of the RPC port until `stopping`.
pub(super) struct Dispatcher {
    pub raft: DirectRaft,
    pub acceptor: Arc<Acceptor>,
    pub gate: Gate,
    pub tls: Option<(Arc<Tls>, Port)>,
    pub handshakes: Pacer,
    pub stopping: CancellationToken,
}

type GrpcConnections = mpsc::Sender<io::Result<Connection>>;

impl Dispatcher {
    /// Serves the direct connections, and returns the others.
    pub fn start(self, listener: TcpListener) -> impl Stream<Item = io::Result<Connection>> {
        let (grpc, others) = mpsc::channel(WAITING);
        let stopping = self.stopping.clone();
        tokio::spawn(stopping.run_until_cancelled_owned(Arc::new(self).accept_all(listener, grpc)));
        ReceiverStream::new(others)
    }

    async fn accept_all(self: Arc<Self>, listener: TcpListener, grpc: GrpcConnections) {
        loop {
            let (stream, place) = self.acceptor.next(&listener).await;
            let Ok(peer) = stream.peer_addr() else { continue };
            if let Err(stranger) = self.gate.check(peer.ip()) {
                self.gate.explain_by_grpc(Connection::new(stream, place, self.tls.as_ref(), &self.acceptor), stranger);
                continue;
            }

            let dispatch = self.clone().dispatch(stream, place, grpc.clone());
            tokio::spawn(self.stopping.clone().run_until_cancelled_owned(dispatch));
        }
    }

    async fn dispatch(self: Arc<Self>, stream: TcpStream, place: ConnectionPermit, grpc: GrpcConnections) {
        let peer = stream.peer_addr().ok().map(|peer| peer.ip().to_canonical());
        let is_server = peer.is_some_and(|peer| self.raft.has_peer_at(peer));
        if !is_server && !self.handshakes.wait_unless(Claimant::client(peer), || is_abandoned(&stream)).await {
            return;
        }

        // The connection and the acceptor count and log the reasons for which it may end here.
        let mut connection = Connection::new(stream, place, self.tls.as_ref(), &self.acceptor);
        let Ok(speaks_raft) = self.first_byte_of_requests(&mut connection).await.map(is_direct) else { return };
        let Some(connection) = connection.identified(&self.acceptor, speaks_raft) else { return };

        if speaks_raft {
            let serve = self.raft.clone().serve(connection);
            self.raft.node.runtime().spawn(self.stopping.clone().run_until_cancelled_owned(serve));
        } else {
            // Fails only if the port has been closed.
            let _ = grpc.send(Ok(connection)).await;
        }
    }

    /// Answers the handshake of a server, if the connection begins with one, and waits for the byte after it.
    async fn first_byte_of_requests(&self, connection: &mut Connection) -> io::Result<u8> {
        let first = connection.first_byte().await?;
        if !begins_handshake(first) {
            return Ok(first);
        }
        if !self.raft.allows_certificate(connection) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let permit = self.raft.trust.answer(connection).await?;
        connection.end_preamble(permit, &self.acceptor);
        connection.first_byte().await
    }
}

/// Whether the peer has closed the connection, so that a handshake would be wasted. The caller must poll this,
/// because a socket with unread bytes is always ready.
fn is_abandoned(stream: &TcpStream) -> bool {
    matches!(stream.ready(Interest::READABLE).now_or_never(), Some(Ok(ready)) if ready.is_read_closed())
}
