//! The client side of TLS. Certificates are verified against the system's root
//! certificates, or accepted unconditionally.
//!
//! The root certificates are loaded for the first TLS connection and not reloaded.

use std::{io, net::Ipv4Addr, sync::Arc};

use rustls::{
    AlertDescription, ClientConfig, Error, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
};
use tokio::sync::OnceCell;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{
    Stream, Trust,
    dial::{bare, literal_ip},
};
use crate::{
    shortages,
    tls::{
        HTTP1, HTTP2, remedies,
        services::{Identity, Trusted, client_config},
    },
};

/// The protocol to negotiate in the handshake (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
    /// HTTP/2 or HTTP/1.1, as the server prefers.
    Http,
    /// No negotiation.
    Any,
}

impl Protocol {
    fn names(self) -> Vec<Vec<u8>> {
        match self {
            Self::Http1 => vec![HTTP1.into()],
            Self::Http2 => vec![HTTP2.into()],
            Self::Http => vec![HTTP2.into(), HTTP1.into()],
            Self::Any => Vec::new(),
        }
    }
}

/// Why a handshake failed, with a remedy if one is known.
#[derive(Debug, thiserror::Error)]
#[error("TLS with {name}: {}", remedies::for_service(.cause))]
pub struct HandshakeError {
    name: String,
    cause: io::Error,
}

impl HandshakeError {
    /// Whether the server knows none of the offered protocols.
    pub(super) fn is_protocol_refused(&self) -> bool {
        remedies::tls_error(&self.cause) == Some(&Error::AlertReceived(AlertDescription::NoApplicationProtocol))
    }
}

/// The client side of TLS.
#[derive(Default)]
pub(super) struct Tls {
    /// `None`: those of the system.
    roots: Option<Arc<RootCertStore>>,
    identity: Option<Identity>,
    verifying: OnceCell<Arc<ClientConfig>>,
    accepting_any: OnceCell<Arc<ClientConfig>>,
}

impl Tls {
    /// Creates a client that trusts only these root certificates.
    pub(super) fn trusting(roots: RootCertStore) -> Self {
        Self { roots: Some(Arc::new(roots)), ..Self::default() }
    }

    /// Presents a certificate to servers that request one.
    pub(super) fn identified_by(self, chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Self {
        Self { identity: Some((chain, key)), ..self }
    }

    /// Performs the handshake with `host`.
    pub(super) async fn handshake(
        &self,
        stream: Box<dyn Stream>,
        host: &str,
        protocol: Protocol,
        trust: Trust<'_>,
    ) -> Result<TlsStream<Box<dyn Stream>>, HandshakeError> {
        let name = if trust.name.is_empty() { bare(host) } else { trust.name };
        let failed = |cause| HandshakeError { name: name.into(), cause };
        let server = server_name(name, trust.accept_any).map_err(failed)?;

        let config = if trust.accept_any { &self.accepting_any } else { &self.verifying };
        let config = config.get_or_try_init(|| self.configure(trust.accept_any));
        let config = shortages::waiting(config).await.inspect_err(shortages::note).map_err(failed)?;
        let connector = TlsConnector::from(config.clone());
        connector.with_alpn(protocol.names()).connect(server, stream).await.map_err(failed)
    }

    async fn configure(&self, accept_any: bool) -> io::Result<Arc<ClientConfig>> {
        let trusted = match &self.roots {
            _ if accept_any => Trusted::Any,
            Some(roots) => Trusted::Roots(roots.clone()),
            None => Trusted::Roots(system_roots().await?),
        };
        client_config(trusted, self.identity.as_ref()).map(Arc::new).map_err(io::Error::other)
    }
}

fn server_name(name: &str, accept_any: bool) -> io::Result<ServerName<'static>> {
    if let Some(ip) = literal_ip(name) {
        return Ok(ip.into());
    }
    match ServerName::try_from(name.to_owned()) {
        // rustls cannot send a name such as `web.1` or `*.example.com`. For an address, it sends none.
        Err(_) if accept_any => Ok(Ipv4Addr::UNSPECIFIED.into()),
        name => name.map_err(io::Error::other),
    }
}

/// Loads the system's trusted root certificates. Fails only for a lack of descriptors or memory, so that the caller does not keep an
/// incomplete set.
pub async fn system_roots() -> io::Result<Arc<RootCertStore>> {
    let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
    let mut roots = RootCertStore::empty();
    match found {
        Ok(found) => {
            for error in found.errors {
                tracing::warn!(%error, "cannot read some of the system's certificates");
                if let rustls_native_certs::ErrorKind::Io { inner, .. } = error.kind
                    && lictor_sys::process::is_shortage(&inner)
                {
                    return Err(inner);
                }
            }
            let (_, unusable) = roots.add_parsable_certificates(found.certs);
            tracing::debug!(roots = roots.len(), unusable, "loaded the system's certificates");
            if roots.is_empty() {
                tracing::warn!("the system has no root certificates");
            }
        }
        Err(error) => tracing::warn!(%error, "cannot read the system's certificates"),
    }
    Ok(Arc::new(roots))
}
