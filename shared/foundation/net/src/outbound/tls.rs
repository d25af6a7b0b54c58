//! The client side of TLS. Certificates are verified against the system's root
//! certificates, or accepted unconditionally.
//!
//! The root certificates are loaded for the first TLS connection and not reloaded. Only ring is used: with a second
//! crypto provider in the process, handshakes would panic.

use std::sync::{Arc, OnceLock};

use rustls::{
    ClientConfig, Error, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
};
use tokio::{net::TcpStream, sync::OnceCell};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::tls::verify::{Accepted, ServerVerifier};

/// The protocol to negotiate in the handshake (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2.
    Http2,
    /// No negotiation.
    Any,
}

/// The client side of TLS.
#[derive(Default)]
pub(super) struct Tls {
    roots: OnceCell<Arc<RootCertStore>>,
    /// One configuration per protocol, with and without certificate verification.
    configs: [OnceLock<Arc<ClientConfig>>; 6],
    /// The certificate chain and the key that identify this client.
    identity: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
}

impl Tls {
    /// Creates a client that trusts only these root certificates.
    pub(super) fn trusting(roots: RootCertStore) -> Self {
        Self { roots: OnceCell::new_with(Some(Arc::new(roots))), ..Self::default() }
    }

    /// Presents a certificate to servers that request one.
    pub(super) fn identified_by(self, chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Self {
        Self { identity: Some((chain, key)), ..self }
    }

    /// Performs the handshake. The server's certificate must be valid for `name`, unless `accept_any` is set.
    ///
    /// # Errors
    /// A message that describes the problem with the certificate or the peer.
    pub(super) async fn handshake(
        &self,
        stream: TcpStream,
        name: &str,
        protocol: Protocol,
        accept_any: bool,
    ) -> Result<TlsStream<TcpStream>, String> {
        let failed = |error: &dyn std::fmt::Display| format!("TLS with {name}: {error}");
        let server = ServerName::try_from(name.to_string()).map_err(|error| failed(&error))?;
        let config = &self.configs[protocol as usize * 2 + usize::from(accept_any)];
        let config = match config.get() {
            Some(ready) => ready.clone(),
            None => {
                let made = self.configure(protocol, accept_any).await.map_err(|error| failed(&error))?;
                config.get_or_init(|| Arc::new(made)).clone()
            }
        };
        TlsConnector::from(config).connect(server, stream).await.map_err(|error| failed(&error))
    }

    async fn configure(&self, protocol: Protocol, accept_any: bool) -> Result<ClientConfig, Error> {
        let provider = Arc::new(ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
        let builder = if accept_any {
            let algorithms = provider.signature_verification_algorithms;
            let verifier = ServerVerifier { accepted: Accepted::Any, algorithms };
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        } else {
            let roots = self.roots.get_or_init(system_roots).await;
            builder.with_root_certificates(roots.clone())
        };
        let mut config = match &self.identity {
            Some((chain, key)) => builder.with_client_auth_cert(chain.clone(), key.clone_key())?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = match protocol {
            Protocol::Http1 => vec![b"http/1.1".to_vec()],
            Protocol::Http2 => vec![b"h2".to_vec()],
            Protocol::Any => Vec::new(),
        };
        Ok(config)
    }
}

/// Loads the system's trusted root certificates.
pub async fn system_roots() -> Arc<RootCertStore> {
    let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
    let mut roots = RootCertStore::empty();
    match found {
        Ok(found) => {
            for error in &found.errors {
                tracing::warn!(%error, "cannot read some of the system's certificates");
            }
            let (_, unusable) = roots.add_parsable_certificates(found.certs);
            tracing::debug!(roots = roots.len(), unusable, "loaded the system's certificates");
        }
        Err(error) => tracing::warn!(%error, "cannot read the system's certificates"),
    }
    Arc::new(roots)
}
