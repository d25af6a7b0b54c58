//! The certificates and the TLS settings of endpoints.

use std::sync::Arc;

use lictor_test_support::VERSION_1_PEM;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use rustls::{
    ALL_VERSIONS, RootCertStore, ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS12,
};
use tokio_rustls::TlsAcceptor;

/// A server's certificate, for `127.0.0.1` and `web.test`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certificate {
    /// Issued by the trusted CA, as are the next four.
    Issued,
    Expired,
    WithCaFlag,
    WithCriticalExtension,
    WithoutNames,
    /// Self-signed with `CA:TRUE`, as by `openssl req -x509`, and trusted. So are the next three.
    Root,
    ExpiredRoot,
    FutureRoot,
    RootForClients,
    /// Self-signed with the subject of [`Certificate::Root`], and not trusted.
    Untrusted,
    Version1,
}

/// The peculiarity of a server's handshake.
#[derive(Clone, Copy)]
pub(super) enum Handshake {
    Usual,
    Tls12,
    /// Negotiates only this protocol.
    Protocol(&'static str),
    /// Asks for a client's certificate, and continues without one.
    AsksForCertificate,
}

/// The trusted certificates, which all have one key.
pub(super) struct Certificates {
    key: KeyPair,
    trusted: Vec<(Certificate, CertificateDer<'static>)>,
}

impl Certificates {
    pub(super) fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let trusted =
            [Certificate::Root, Certificate::ExpiredRoot, Certificate::FutureRoot, Certificate::RootForClients];
        let trusted = trusted.map(|kind| (kind, parameters(kind).self_signed(&key).unwrap().into())).into();
        Self { key, trusted }
    }

    pub(super) fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trusted.iter().map(|(_, certificate)| certificate.clone()));
        roots
    }

    pub(super) fn acceptor(&self, certificate: Certificate, handshake: Handshake) -> TlsAcceptor {
        let (certificate, key) = self.pair(certificate);
        let own = CertifiedKey::new(vec![certificate], aws_lc_rs::sign::any_supported_type(&key).unwrap());
        let provider = lictor_net::tls::provider();
        let verifier = match handshake {
            Handshake::AsksForCertificate => {
                let builder = WebPkiClientVerifier::builder_with_provider(self.roots().into(), provider.clone());
                builder.allow_unauthenticated().build().unwrap()
            }
            _ => WebPkiClientVerifier::no_client_auth(),
        };

        let versions = if let Handshake::Tls12 = handshake { vec![&TLS12] } else { ALL_VERSIONS.to_vec() };
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions).unwrap();
        let builder = builder.with_client_cert_verifier(verifier);
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        if let Handshake::Protocol(name) = handshake {
            config.alpn_protocols = vec![name.into()];
        }
        Arc::new(config).into()
    }

    fn pair(&self, kind: Certificate) -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
        if let Some((_, root)) = self.trusted.iter().find(|(trusted, _)| *trusted == kind) {
            return (root.clone(), PrivateKeyDer::Pkcs8(self.key.serialize_der().into()));
        }
        if kind == Certificate::Version1 {
            let pem = VERSION_1_PEM.as_bytes();
            return (CertificateDer::from_pem_slice(pem).unwrap(), PrivateKeyDer::from_pem_slice(pem).unwrap());
        }

        let key = KeyPair::generate().unwrap();
        let root = parameters(Certificate::Root);
        let certificate = match kind {
            Certificate::Untrusted => root.self_signed(&key),
            _ => parameters(kind).signed_by(&key, &Issuer::new(root, &self.key)),
        };
        (certificate.unwrap().into(), key.into())
    }
}

fn parameters(kind: Certificate) -> CertificateParams {
    use Certificate::*;

    let mut parameters = CertificateParams::new(["127.0.0.1".into(), "web.test".into()]).unwrap();
    parameters.distinguished_name.push(DnType::CommonName, format!("{kind:?}"));
    if matches!(kind, WithCaFlag | Root | ExpiredRoot | FutureRoot | RootForClients) {
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }

    match kind {
        Expired | ExpiredRoot => parameters.not_after = date_time_ymd(2020, 1, 1),
        FutureRoot => parameters.not_before = date_time_ymd(3000, 1, 1),
        RootForClients => parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth),
        WithoutNames => parameters.subject_alt_names.clear(),
        WithCriticalExtension => {
            let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
            extension.set_criticality(true);
            parameters.custom_extensions.push(extension);
        }
        Issued | WithCaFlag | Root | Untrusted | Version1 => {}
    }
    parameters
}
