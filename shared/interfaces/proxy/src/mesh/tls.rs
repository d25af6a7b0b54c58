//! Mutual TLS with one leaf and one set of roots.
//!
//! Sessions are resumed, which halves the cost of a connection. They end with each change of the leaf or the roots, and the peer's
//! certificate is verified again after every handshake. So a session admits nobody whom a full handshake would refuse.

use std::{
    hash::{BuildHasher, Hash, RandomState},
    io,
    sync::Arc,
};

use arc_swap::ArcSwap;
use lictor_base::time::{Time, parse_moment};
use lictor_mesh::ServiceUri;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
    client::Resumption,
    crypto::aws_lc_rs::Ticketer,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::io::BufReader;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;
use webpki::KeyUsage;

use super::{
    documents::{Leaf, Roots},
    verifier::{Identity, Rejection, ServiceVerifier, Verifier},
};
use crate::{BoxError, Socket, relay::Side};

/// rustls reads 4 KiB at a time, which would take five system calls for one record.
const READ_BUFFER_BYTES: usize = 32 << 10;
/// The sessions that a connector keeps: eight for each instance.
const SESSIONS: usize = 8 * 128;

/// Why a [revocation](Tls::revocation) closes a connection, for the log.
pub(super) const REVOKED: &str = "its roots are no longer trusted, or the token may no longer get a certificate";

/// Why a handshake has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error("{0}")]
    Certificate(String),
    #[error("TLS: {0}")]
    Other(io::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) => {
                Self::Certificate(reason.to_string())
            }
            Some(rustls::Error::NoCertificatesPresented) => Rejection::Missing.into(),
            _ => Self::Other(error),
        }
    }
}

impl From<Rejection> for HandshakeError {
    fn from(rejection: Rejection) -> Self {
        Self::Certificate(rejection.to_string())
    }
}

pub(super) struct Tls {
    pub datacenter: String,
    /// The end of the leaf.
    pub valid_before: Time,
    /// Cancelled when the connections that were made with these credentials must end.
    pub revocation: CancellationToken,
    own: Arc<SingleCertAndKey>,
    clients: Arc<Verifier>,
    servers: Arc<Verifier>,
    server_config: ArcSwap<ServerConfig>,
    client_builder: ConfigBuilder<ClientConfig, WantsVerifier>,
}

impl Tls {
    pub fn new(leaf: &Leaf, roots: &Roots, revocation: CancellationToken) -> Result<Self, BoxError> {
        let provider = lictor_net::tls::provider();
        let mut store = RootCertStore::empty();
        for root in &roots.roots {
            store.add(CertificateDer::from_pem_slice(root.root_cert.as_bytes())?)?;
        }
        let algorithms = provider.signature_verification_algorithms;
        let verifier = |usage| Arc::new(Verifier::new(store.clone(), &roots.trust_domain, usage, algorithms));
        let clients = verifier(KeyUsage::client_auth());

        let chain = CertificateDer::pem_slice_iter(leaf.chain.as_bytes()).collect::<Result<_, _>>()?;
        let key = PrivateKeyDer::from_pem_slice(leaf.key.as_bytes())?;
        let own = Arc::new(SingleCertAndKey::from(CertifiedKey::from_der(chain, key, &provider)?));

        let mut server_config = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(clients.clone())
            .with_cert_resolver(own.clone());
        server_config.session_storage = Arc::new(NoServerSessionStorage {});
        server_config.ticketer = Ticketer::new()?;

        let uri: ServiceUri = leaf.uri.parse().map_err(|_| format!("{} is not the URI of a service", leaf.uri))?;
        Ok(Self {
            datacenter: uri.datacenter,
            valid_before: parse_moment(&leaf.valid_before).ok_or("ValidBefore is not a time")?,
            revocation,
            own,
            clients,
            servers: verifier(KeyUsage::server_auth()),
            server_config: ArcSwap::from_pointee(server_config),
            client_builder: ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?,
        })
    }

    pub fn has_expired(&self) -> bool {
        Time::now() >= self.valid_before
    }

    /// Makes the handshake with a client.
    pub async fn accept(&self, socket: Socket) -> Result<(Side, Arc<Identity>), HandshakeError> {
        let stream = Box::new(TlsAcceptor::from(self.server_config.load_full()).accept(transport(socket)).await?);
        let client = self.clients.identify(stream.get_ref().1.peer_certificates());
        // The client has just got new tickets for its expired certificate, and would use them although it has a new one.
        let client = client.inspect_err(|_| self.end_sessions())?;
        Ok((stream, client))
    }

    fn end_sessions(&self) {
        let Ok(ticketer) = Ticketer::new() else { return };
        let mut config = ServerConfig::clone(&self.server_config.load());
        config.ticketer = ticketer;
        self.server_config.store(Arc::new(config));
    }

    pub fn connector(&self, service: &str, datacenter: &str) -> Connector {
        let verifier = Arc::new(ServiceVerifier {
            servers: self.servers.clone(),
            service: service.into(),
            datacenter: datacenter.into(),
        });
        let builder = self.client_builder.clone().dangerous().with_custom_certificate_verifier(verifier.clone());
        let mut config = builder.with_client_cert_resolver(self.own.clone());
        config.enable_sni = false;
        config.resumption = Resumption::in_memory_sessions(SESSIONS);
        Connector {
            config: Arc::new(config),
            verifier,
            hasher: RandomState::new(),
            revocation: self.revocation.clone(),
        }
    }
}

/// Makes the handshakes with the instances of one service.
pub(super) struct Connector {
    config: Arc<ClientConfig>,
    verifier: Arc<ServiceVerifier>,
    hasher: RandomState,
    /// That of its [`Tls`].
    pub revocation: CancellationToken,
}

impl Connector {
    pub async fn connect(&self, socket: Socket, instance: impl Hash) -> Result<Side, HandshakeError> {
        // The name is not sent. It keeps the sessions of the instances apart.
        let name = format!("instance-{:x}", self.hasher.hash_one(instance));
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let stream = Box::new(TlsConnector::from(self.config.clone()).connect(name, transport(socket)).await?);

        let server = self.verifier.servers.identify(stream.get_ref().1.peer_certificates())?;
        self.verifier.check(&server)?;
        Ok(stream)
    }
}

/// Only `close_notify` ends the connection in order.
fn transport(socket: Socket) -> BufReader<Socket> {
    socket.reset_unless_shut_down();
    BufReader::with_capacity(READ_BUFFER_BYTES, socket)
}
