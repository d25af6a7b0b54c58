//! Verifies the certificates of Lictor's servers, which have a role in place of a host name.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::names::Names;

/// The certificate verifier. Whatever it accepts, the server must have the certificate's private key.
#[derive(Debug)]
pub struct ServerVerifier {
    pub accepted: Accepted,
    /// The supported signature algorithms.
    pub algorithms: WebPkiSupportedAlgorithms,
}

/// Which certificates are accepted.
#[derive(Debug)]
pub enum Accepted {
    Any,
    /// Those of Lictor's servers: a trusted CA must have issued it, and its name must be that of a server, not of a
    /// client. The host's address is not checked, because servers are reached by address.
    Servers {
        /// The trusted CAs.
        roots: Arc<RootCertStore>,
        /// The rules for server names.
        names: Names,
        /// Whether the certificate must have the requested name.
        requires_name: bool,
    },
}

/// The certificate does not belong to a server.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotServer(String);

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Accepted::Servers { roots, names, requires_name } = &self.accepted else {
            return Ok(ServerCertVerified::assertion());
        };

        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)?;
        let named = names.check_server(end_entity, &server_name.to_str(), *requires_name);
        named.map_err(|problem| CertificateError::Other(OtherError(Arc::new(NotServer(problem)))))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
