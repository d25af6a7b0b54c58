//! The address of an issuer, and the certificates that it may use.

use lictor_net::outbound::HttpUrl;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use smol_str::SmolStr;

use super::MethodError;

/// An issuer's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub url: HttpUrl,
    /// The accepted root certificates in PEM; empty: those of the system.
    authorities: SmolStr,
}

impl Endpoint {
    /// Parses a URL and the root certificates, which may be empty. `keys` are their names in the configuration.
    pub(super) fn parse(keys: [&str; 2], url: &str, authorities: SmolStr) -> Result<Self, MethodError> {
        let [url_key, authorities_key] = keys;
        let url = HttpUrl::parse(url).map_err(|problem| MethodError::Config(format!("{url_key}: {problem}")))?;
        if !authorities.is_empty() {
            roots(&authorities).map_err(|problem| MethodError::Config(format!("{authorities_key}: {problem}")))?;
        }
        Ok(Self { url, authorities })
    }

    /// The accepted root certificates; `None`: those of the system.
    pub fn roots(&self) -> Option<RootCertStore> {
        // `parse` has read the same text, so there is no error.
        (!self.authorities.is_empty()).then(|| roots(&self.authorities).unwrap_or_else(|_| RootCertStore::empty()))
    }
}

fn roots(pem: &str) -> Result<RootCertStore, &'static str> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|_| "invalid PEM")?;
        roots.add(certificate).map_err(|_| "invalid certificate")?;
    }
    if roots.is_empty() { Err("no CERTIFICATE in PEM") } else { Ok(roots) }
}
