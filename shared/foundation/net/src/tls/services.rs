//! The TLS client of checks, handlers, logins, clouds and commands. Like Go's, it accepts homemade certificates that the
//! operator trusts. Connections between agents never use it.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};

/// Signatures that rustls cannot verify. They are offered if any server is accepted.
const UNVERIFIABLE_SCHEMES: [SignatureScheme; 2] =
    [SignatureScheme::RSA_PKCS1_SHA1, SignatureScheme::ECDSA_SHA1_Legacy];

/// A client's certificate chain and its key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Which servers a client accepts.
#[derive(Debug)]
pub(crate) enum Trusted {
    /// Any server. The signature of its handshake is not verified either: it would prove only that the server has a key
    /// that it has chosen.
    Any,
    /// Servers whose certificate has the requested name, and is such a root or issued by one.
    Roots(Arc<RootCertStore>),
}

/// Builds the configuration, without protocols to negotiate.
///
/// # Errors
/// The key of `identity` is unusable, or does not belong to the certificate.
pub(crate) fn client_config(trusted: Trusted, identity: Option<&Identity>) -> Result<ClientConfig, Error> {
    let provider = super::provider();
    let verifier = ServiceVerifier { trusted, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));

    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let own = CertifiedKey::new(chain.clone(), aws_lc_rs::sign::any_supported_type(key)?);
            match own.keys_match() {
                // The server verifies the certificate. Those of Kubernetes users often have version 1.
                Ok(()) | Err(Error::InvalidCertificate(_)) => {}
                Err(error) => return Err(error),
            }
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        }
    };
    // Some servers fail each resumed handshake, and a resumed one hides that a certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[derive(Debug)]
struct ServiceVerifier {
    trusted: Trusted,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Whether the certificate has the subject and the key of a root that may issue any name. The handshake proves that the
/// server has this key, with which it could also issue a certificate to itself.
fn is_root(certificate: &CertificateDer<'_>, roots: &RootCertStore) -> bool {
    let anchor = webpki::anchor_from_trusted_cert(certificate);
    anchor.is_ok_and(|anchor| anchor.name_constraints.is_none() && roots.roots.contains(&anchor.to_owned()))
}

/// Checks the period and the purpose of a root that a server presents as its own certificate.
fn verify_root(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let purposes = parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);

    if now < parsed.validity().not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > parsed.validity().not_after.timestamp() {
        Err(CertificateError::Expired)
    } else if purposes.is_some_and(|purposes| !purposes.value.server_auth && !purposes.value.any) {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

impl ServerCertVerifier for ServiceVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Trusted::Roots(roots) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };

        let parsed = ParsedCertificate::try_from(end_entity)?;
        if is_root(end_entity, roots) {
            verify_root(end_entity, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)?;
        }
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trusted {
            Trusted::Any => Ok(HandshakeSignatureValid::assertion()),
            Trusted::Roots(_) => verify_tls12_signature(message, certificate, signed, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trusted {
            Trusted::Any => Ok(HandshakeSignatureValid::assertion()),
            Trusted::Roots(_) => verify_tls13_signature(message, certificate, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        if let Trusted::Any = self.trusted {
            schemes.extend(UNVERIFIABLE_SCHEMES);
        }
        schemes
    }
}

#[cfg(test)]
mod tests {
    use lictor_test_support::VERSION_1_PEM;
    use rustls::{
        ServerConfig, SignatureAlgorithm,
        pki_types::pem::PemObject,
        sign::{Signer, SigningKey},
        version::{TLS12, TLS13},
    };
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;
    use crate::tls::remedies;

    /// A key with one scheme, whose signatures are wrong.
    #[derive(Clone, Debug)]
    struct UnverifiableKey(SignatureScheme);

    impl SigningKey for UnverifiableKey {
        fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
            offered.contains(&self.0).then(|| Box::new(self.clone()) as Box<dyn Signer>)
        }

        fn algorithm(&self) -> SignatureAlgorithm {
            SignatureAlgorithm::ECDSA
        }
    }

    impl Signer for UnverifiableKey {
        fn sign(&self, _: &[u8]) -> Result<Vec<u8>, Error> {
            Ok(vec![1; 64])
        }

        fn scheme(&self) -> SignatureScheme {
            self.0
        }
    }

    #[tokio::test]
    async fn a_server_proves_its_key_unless_any_server_is_accepted() {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let parameters = rcgen::CertificateParams::new(["web.test".into()]).unwrap();
        let certificate = parameters.self_signed(&key).unwrap().der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone()).unwrap();
        let verifying = || Trusted::Roots(Arc::new(roots.clone()));

        for (version, trusted, scheme, expected) in [
            (&TLS12, Trusted::Any, SignatureScheme::ECDSA_NISTP256_SHA256, "connected"),
            (&TLS13, Trusted::Any, SignatureScheme::ECDSA_NISTP521_SHA512, "connected"),
            (&TLS12, verifying(), SignatureScheme::ECDSA_NISTP256_SHA256, "BadSignature (check that"),
            (&TLS13, verifying(), SignatureScheme::ECDSA_NISTP256_SHA256, "BadSignature (check that"),
            (&TLS13, verifying(), SignatureScheme::ED448, "check that the peer requires"),
        ] {
            let key = CertifiedKey::new(vec![certificate.clone()], Arc::new(UnverifiableKey(scheme)));
            let server = ServerConfig::builder_with_provider(crate::tls::provider());
            let server = server.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
            let server = server.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
            let client = client_config(trusted, None).unwrap();

            let (ours, theirs) = tokio::io::duplex(1 << 16);
            let connect = TlsConnector::from(Arc::new(client)).connect("web.test".try_into().unwrap(), ours);
            let (result, _) = tokio::join!(connect, TlsAcceptor::from(Arc::new(server)).accept(theirs));
            let result = result.map_or_else(|error| remedies::for_service(&error), |_| "connected".into());
            assert!(result.contains(expected), "{version:?} {scheme:?}: {result}");
        }
    }

    #[test]
    fn a_client_certificate_may_have_version_1_but_no_wrong_key() {
        let version_1 = CertificateDer::from_pem_slice(VERSION_1_PEM.as_bytes()).unwrap();
        let other = rcgen::generate_simple_self_signed([]).unwrap().cert.der().clone();
        for (certificate, expected) in [(version_1, true), (other, false)] {
            let identity = (vec![certificate], PrivateKeyDer::from_pem_slice(VERSION_1_PEM.as_bytes()).unwrap());
            assert_eq!(client_config(Trusted::Any, Some(&identity)).is_ok(), expected);
        }
    }
}
