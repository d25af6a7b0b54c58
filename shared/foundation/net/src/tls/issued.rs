//! Certificates that the servers issue to sidecars (`auto_encrypt` and `auto_config` in Consul). A node uses them in
//! addition to those of its files.

use std::fmt;

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer},
};

use super::settings::Source;

/// The issued certificates that a node uses.
#[derive(Clone, Debug, Default)]
pub struct Issued {
    /// A sidecar's own certificate, for interfaces without one in the settings.
    pub own: Option<OwnCertificate>,
    /// The CAs of the servers' certificates, for a sidecar that connects to servers.
    pub server_authorities: Vec<CertificateDer<'static>>,
    /// The CAs of issued certificates, for a server that sidecars connect to. Their certificates are always those of
    /// clients. If there is one, the servers' port also accepts handshakes without a certificate, so that sidecars can
    /// request theirs.
    pub client_authorities: Vec<CertificateDer<'static>>,
}

/// A certificate with its private key.
#[derive(Clone)]
pub struct OwnCertificate {
    /// The certificate, followed by that of the CA.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key (PKCS #8).
    pub key: Vec<u8>,
}

impl fmt::Debug for OwnCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnCertificate").field("chain", &self.chain.len()).finish_non_exhaustive()
    }
}

impl OwnCertificate {
    /// The private key for a handshake.
    pub(super) fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.key.clone()).into()
    }

    /// The origin of the certificate, in messages and metrics.
    pub(super) fn source() -> Source {
        Source::new("auto_encrypt", "issued by the servers")
    }
}

/// Tells the CAs of sidecars apart. It is a hint, not a proof.
pub fn fingerprint(authority: &[u8]) -> [u8; 8] {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, authority);
    std::array::from_fn(|index| digest.as_ref()[index])
}

/// The combined [`fingerprint`] of a set of CAs, in any order. 0 for the empty set.
pub fn set_fingerprint(authorities: &[impl AsRef<[u8]>]) -> u64 {
    authorities.iter().map(|authority| u64::from_be_bytes(fingerprint(authority.as_ref()))).fold(0, u64::wrapping_add)
}

/// Adds issued CAs to those of the files. A CA that this version cannot read is omitted.
pub(super) fn with_authorities(
    files: Option<RootCertStore>,
    issued: &[CertificateDer<'static>],
) -> Option<RootCertStore> {
    if issued.is_empty() {
        return files;
    }
    let mut roots = files.unwrap_or_else(RootCertStore::empty);
    roots.add_parsable_certificates(issued.iter().cloned());
    Some(roots)
}
