//! Identifies the peer of a connection by its certificate, which has one URI and no host name.

use std::{collections::HashMap, sync::Arc};

use lictor_mesh::ServiceUri;
use lictor_registry::model::Key;
use parking_lot::Mutex;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use webpki::{EndEntityCert, KeyUsage};

/// The most certificates that a verifier remembers.
const MAX_REMEMBERED: usize = 1024;

/// A verified peer.
#[derive(Debug)]
pub(super) struct Identity {
    /// As in its certificate.
    pub uri: String,
    pub parts: ServiceUri,
}

/// Why a certificate is not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("the peer has no certificate")]
    Missing,
    #[error("the peer's certificate is not valid under the roots of the mesh: {0}")]
    Chain(#[from] webpki::Error),
    #[error("the peer's certificate does not name exactly one service")]
    NoService,
    #[error("the peer is {0}, which is in another trust domain")]
    OtherDomain(String),
    #[error("the peer is {found}, and not {service} in {datacenter}")]
    OtherService { found: String, service: String, datacenter: String },
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        CertificateError::Other(OtherError(Arc::new(rejection))).into()
    }
}

/// Verifies either clients or servers against one set of roots.
#[derive(Debug)]
pub(super) struct Verifier {
    roots: RootCertStore,
    trust_domain: String,
    usage: KeyUsage,
    algorithms: WebPkiSupportedAlgorithms,
    verified: Mutex<Verified>,
}

/// The leaves that are valid in one second. Certificates have no finer times, so a second verification would have the same result.
#[derive(Debug, Default)]
struct Verified {
    second: u64,
    leaves: HashMap<Vec<u8>, Arc<Identity>>,
}

impl Verifier {
    pub fn new(
        roots: RootCertStore,
        trust_domain: &str,
        usage: KeyUsage,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        Self { roots, trust_domain: trust_domain.into(), usage, algorithms, verified: Mutex::default() }
    }

    /// Identifies the peer of a complete handshake. One that resumes a session has not verified the certificate.
    pub fn identify(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Arc<Identity>, Rejection> {
        let (leaf, intermediates) = chain.and_then(<[_]>::split_first).ok_or(Rejection::Missing)?;
        self.verify(leaf, intermediates, UnixTime::now())
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Arc<Identity>, Rejection> {
        if let Some(identity) = self.verified.lock().at(now).get(leaf.as_ref()) {
            return Ok(identity.clone());
        }

        let parsed = EndEntityCert::try_from(leaf)?;
        parsed.verify_for_usage(self.algorithms.all, &self.roots.roots, intermediates, now, self.usage, None, None)?;
        let uris: Vec<&str> = parsed.valid_uri_names().collect();
        let [uri] = uris[..] else { return Err(Rejection::NoService) };
        let parts: ServiceUri = uri.parse().map_err(|_| Rejection::NoService)?;
        if !parts.trust_domain.eq_ignore_ascii_case(&self.trust_domain) {
            return Err(Rejection::OtherDomain(uri.into()));
        }

        let identity = Arc::new(Identity { uri: uri.into(), parts });
        let mut verified = self.verified.lock();
        let leaves = verified.at(now);
        if leaves.len() < MAX_REMEMBERED {
            leaves.insert(leaf.to_vec(), identity.clone());
        }
        Ok(identity)
    }
}

impl Verified {
    fn at(&mut self, now: UnixTime) -> &mut HashMap<Vec<u8>, Arc<Identity>> {
        if self.second != now.as_secs() {
            self.second = now.as_secs();
            self.leaves.clear();
        }
        &mut self.leaves
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // A client has only one leaf. With hints, some would withhold it during a rotation.
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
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

/// Accepts only the servers of one service.
#[derive(Debug)]
pub(super) struct ServiceVerifier {
    pub servers: Arc<Verifier>,
    pub service: String,
    pub datacenter: String,
}

impl ServiceVerifier {
    pub fn check(&self, peer: &Identity) -> Result<(), Rejection> {
        let Self { service, datacenter, .. } = self;
        if Key::new(&peer.parts.service) == Key::new(service) && peer.parts.datacenter.eq_ignore_ascii_case(datacenter)
        {
            return Ok(());
        }
        Err(Rejection::OtherService {
            found: peer.uri.clone(),
            service: service.clone(),
            datacenter: datacenter.clone(),
        })
    }
}

impl ServerCertVerifier for ServiceVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(&*self.servers.verify(leaf, intermediates, now)?)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.servers.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.servers.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.servers.algorithms.supported_schemes()
    }
}
