//! The peer of a connection to the servers' port, as identified by its certificate.
//!
//! A gRPC handler finds it in the request: `request.extensions().get::<Peer>()`. If it is missing or [`Peer::Plain`],
//! the caller is not authenticated. `names` derives it from a certificate, and `grpc/peer_authorization.rs` in the server
//! crate defines what each peer may call.

use std::sync::{Arc, OnceLock};

use smol_str::SmolStr;

/// The peer. "Verified" means that its certificate was issued by a trusted CA and was valid at the handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Peer {
    /// A connection without TLS; not authenticated.
    #[default]
    Plain,
    /// TLS without a client certificate; not authenticated.
    Anonymous,
    /// Verified, but the certificate has neither a server's nor a client's name.
    Unnamed,
    /// Verified as a sidecar or another client of this datacenter.
    Client {
        /// The datacenter's name in lower case.
        datacenter: SmolStr,
    },
    /// Verified as a server of this datacenter.
    Server {
        /// The datacenter's name in lower case.
        datacenter: SmolStr,
    },
}

impl Peer {
    /// Whether the peer is verified as a server or client of any datacenter.
    pub fn is_node(&self) -> bool {
        matches!(self, Self::Server { .. } | Self::Client { .. })
    }

    /// Whether the peer is verified as a server of this datacenter.
    pub fn is_server_of(&self, datacenter: &str) -> bool {
        matches!(self, Self::Server { datacenter: own } if own.eq_ignore_ascii_case(datacenter))
    }

    /// Whether the peer is verified as a client of this datacenter.
    pub fn is_client_of(&self, datacenter: &str) -> bool {
        matches!(self, Self::Client { datacenter: own } if own.eq_ignore_ascii_case(datacenter))
    }
}

/// What the certificate at the servers' port tells about a single node.
#[derive(Debug)]
pub(super) struct KnownNode {
    pub identity: Option<u64>,
    pub name: Option<SmolStr>,
}

/// Provides the peer of a connection after the handshake.
#[derive(Clone, Debug, Default)]
pub struct PeerCell(Arc<OnceLock<(Peer, Option<KnownNode>)>>);

impl PeerCell {
    /// The peer; [`Peer::Plain`] before the handshake.
    pub fn peer(&self) -> Peer {
        self.0.get().map_or_default(|(peer, _)| peer.clone())
    }

    /// Tells verified nodes with their own certificates apart, within this process.
    pub fn identity(&self) -> Option<u64> {
        self.0.get()?.1.as_ref()?.identity
    }

    /// The node that the certificate names; `NODE.DATACENTER` if it is in another datacenter.
    pub fn node_name(&self) -> Option<&str> {
        self.0.get()?.1.as_ref()?.name.as_deref()
    }

    pub(super) fn set(&self, peer: Peer, node: Option<KnownNode>) {
        let node = node.filter(|_| peer.is_node());
        // Cannot fail: a connection has one handshake.
        let _ = self.0.set((peer, node));
    }
}
