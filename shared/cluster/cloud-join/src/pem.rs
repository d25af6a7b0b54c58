//! Reads files with certificates and keys.

use std::path::Path;

use lictor_base::text_file::to_utf8;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use crate::DiscoveryError;

pub async fn read(path: &Path) -> Result<Vec<u8>, DiscoveryError> {
    let text = tokio::fs::read(path).await.and_then(to_utf8);
    text.map_err(|error| format!("cannot read {}: {error}", path.display()).into())
}

/// Parses the certificates of trusted CAs.
pub fn roots(pem: &[u8]) -> Result<RootCertStore, DiscoveryError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(pem)?);
    if roots.is_empty() { Err("no usable CA certificate".to_owned().into()) } else { Ok(roots) }
}

pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, DiscoveryError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.map_err(|error| format!("invalid certificate: {error}").into())
}

pub fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, DiscoveryError> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| format!("invalid private key: {error}").into())
}
