//! Serves Raft's direct connections on the RPC port, and passes all others on to gRPC.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::{Stream, StreamExt, pin_mut};
use lictor_net::{
    limits::{Acceptor, Claimant},
    tls::Tls,
};
use lictor_proto::connection::Connection;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

use super::{pacer::Pacer, peer_authorization::PeerPolicy};
use crate::raft::{DirectService, RaftNode, is_direct};

/// Connections that wait until gRPC accepts them.
const WAITING: usize = 64;
/// The method whose permission a direct connection requires.
const METHOD: &str = "/lictor.raft.v1.Raft/Append";

/// Raft's service for direct connections, for peers with the certificate of a server.
#[derive(Clone)]
pub struct DirectRaft {
    node: RaftNode,
    service: DirectService,
    policy: Option<Arc<PeerPolicy>>,
}

impl DirectRaft {
    /// Creates the service of a server in this datacenter.
    #[must_use]
    pub fn new(node: RaftNode, service: DirectService, tls: &Arc<Tls>, datacenter: &str) -> Self {
        Self { node, service, policy: PeerPolicy::new(tls, datacenter) }
    }

    /// Whether another member of Raft has this address.
    pub(super) fn has_peer_at(&self, address: IpAddr) -> bool {
        let mut others = self.node.servers().into_iter().filter(|server| server.raft_id != self.node.id());
        others.any(|server| server.address.rpc.parse().is_ok_and(|rpc: SocketAddr| rpc.ip() == address))
    }

    async fn serve(&self, connection: Connection) {
        let peer = connection.connect_info().seen.peer();
        if self.policy.as_ref().is_some_and(|policy| policy.check(METHOD, &peer).is_err()) {
            return;
        }
        if let Err(error) = self.service.serve(connection).await {
            tracing::debug!(%error, "a direct connection of Raft has ended");
        }
    }
}

/// Serves the direct connections of `incoming` until `stopping`, and returns the others.
pub(super) fn separate(
    incoming: impl Stream<Item = io::Result<Connection>> + Send + 'static,
    raft: DirectRaft,
    acceptor: Arc<Acceptor>,
    stopping: CancellationToken,
) -> impl Stream<Item = io::Result<Connection>> {
    let (sender, others) = mpsc::channel(WAITING);
    let ended = stopping.clone();
    let handshakes = Arc::new(Pacer::new());
    let receiving = async move {
        pin_mut!(incoming);
        while let Some(Ok(mut connection)) = incoming.next().await {
            let raft = raft.clone();
            let sender = sender.clone();
            let acceptor = acceptor.clone();
            let handshakes = handshakes.clone();
            let serving = async move {
                let peer = connection.connect_info().remote.map(|peer| peer.ip().to_canonical());
                if !peer.is_some_and(|peer| raft.has_peer_at(peer)) {
                    // After this time, the connection's own limit applies.
                    let _ = timeout(acceptor.first_words(), handshakes.wait(Claimant::client(peer))).await;
                }

                // The connection and the acceptor count and log the reasons for which it may end here.
                let Ok(speaks_raft) = connection.first_byte().await.map(is_direct) else { return };
                match connection.identified(&acceptor, speaks_raft) {
                    Some(connection) if speaks_raft => raft.serve(connection).await,
                    // Fails only if the port has been closed.
                    Some(connection) => drop(sender.send(Ok(connection)).await),
                    None => {}
                }
            };
            let stopping = stopping.clone();
            tokio::spawn(async move { stopping.run_until_cancelled(serving).await });
        }
    };
    tokio::spawn(async move { ended.run_until_cancelled(receiving).await });
    ReceiverStream::new(others)
}
