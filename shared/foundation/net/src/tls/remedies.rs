//! Adds a remedy to those errors of rustls that a peer can cause although it works with Go's TLS.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

const ALGORITHMS: &str = "check that the peer requires no client certificate, and has TLS 1.3, or TLS 1.2 with ECDHE \
                          and AES-GCM or ChaCha20";
const SIGNATURES: &str = "check that the certificates are signed with SHA-256, SHA-384 or SHA-512, and that their keys are RSA \
                          with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";
const ISSUER: &str = "add its CA to the trusted certificates";
const NAME: &str = "use a name in its subjectAltName, or issue it again with this one";
const VERSION: &str = "only certificates of version 3 are supported: issue it again with a subjectAltName";
const CA_FLAG: &str = "add this certificate itself to the trusted ones, or issue it again with CA:FALSE";

/// The error of rustls in that of a handshake.
pub(crate) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The message for a client's failed handshake with a service.
pub(crate) fn for_service(error: &io::Error) -> String {
    with_remedy(error, tls_error(error).and_then(service_remedy))
}

/// The message for a failed handshake with or between agents.
pub(super) fn for_agent(error: &io::Error) -> String {
    with_remedy(error, tls_error(error).and_then(version_remedy))
}

/// The remedy if the error is about a certificate of version 1, as `openssl x509 -req` writes it without extensions.
pub(super) fn version_remedy(error: &Error) -> Option<&'static str> {
    matches!(webpki_error(error)?, webpki::Error::UnsupportedCertVersion).then_some(VERSION)
}

fn with_remedy(error: &io::Error, remedy: Option<&str>) -> String {
    remedy.map_or_else(|| error.to_string(), |remedy| format!("{error} ({remedy})"))
}

fn service_remedy(error: &Error) -> Option<&'static str> {
    match error {
        Error::PeerIncompatible(_)
        | Error::AlertReceived(
            AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity
            | AlertDescription::ProtocolVersion,
        ) => Some(ALGORITHMS),
        Error::InvalidCertificate(
            CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => Some(SIGNATURES),
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => Some(ISSUER),
        Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => Some(NAME),
        _ if matches!(webpki_error(error), Some(webpki::Error::CaUsedAsEndEntity)) => Some(CA_FLAG),
        _ => version_remedy(error),
    }
}

fn webpki_error(error: &Error) -> Option<&webpki::Error> {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
    other.0.downcast_ref()
}
