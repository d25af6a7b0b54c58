//! The rustls configurations for handshakes, built from the files in the settings. When a file changes, all of them are
//! rebuilt. Existing connections keep the old ones.

use std::{path::PathBuf, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion,
    client::Resumption,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
    version::{TLS12, TLS13},
};

use super::{
    Port,
    files::{self, Stamp, TlsError},
    issued::{Issued, OwnCertificate, set_fingerprint, with_authorities},
    names::Names,
    remedies::version_remedy,
    settings::{Interface, MinVersion, Pair, Settings, Source},
    validity::Validity,
    verify::{Accepted, ServerVerifier},
};

/// The name of the interface between nodes.
const RPC: &str = "internal_rpc";
/// The protocols offered in handshakes (ALPN).
pub(crate) const HTTP1: &[u8] = b"http/1.1";
pub(crate) const HTTP2: &[u8] = b"h2";
const DNS: &[u8] = b"dot";
const DNS_QUIC: &[u8] = b"doq";

/// The configurations from one reading of all files.
#[derive(Default)]
pub struct TlsConfigs {
    /// For incoming connections on the servers' port.
    pub rpc: Option<Arc<ServerConfig>>,
    /// Whether that port requires TLS with a client certificate.
    pub rpc_verifies: bool,
    /// The CAs in the settings for that port.
    pub rpc_authorities: Vec<CertificateDer<'static>>,
    pub rpc_fingerprint: u64,
    /// Verifies against those CAs alone, if the port also accepts the sidecars' CA.
    without_issued: Option<Arc<dyn ClientCertVerifier>>,
    /// For outgoing connections to servers.
    pub asking: Option<Arc<ClientConfig>>,
    /// For HTTPS.
    pub https: Option<Arc<ServerConfig>>,
    /// For gRPC with TLS.
    pub grpc: Option<Arc<ServerConfig>>,
    /// For DNS over TLS.
    pub dns_tls: Option<Arc<ServerConfig>>,
    /// For DNS over HTTPS.
    pub dns_https: Option<Arc<ServerConfig>>,
    /// For DNS over QUIC.
    pub dns_quic: Option<Arc<ServerConfig>>,
    /// All certificates whose expiry is monitored, each once.
    pub certificates: Vec<CertificateInUse>,
}

/// A certificate in use, with its validity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInUse {
    pub interface: &'static str,
    /// Whether it is a CA's certificate, as opposed to this node's own.
    pub is_ca: bool,
    /// Its file.
    pub path: PathBuf,
    /// Its validity period.
    pub validity: Validity,
}

impl TlsConfigs {
    /// Reads all files.
    pub fn read(settings: &Settings, issued: &Issued) -> Result<Self, TlsError> {
        let mut material = Self::default();
        if settings.secures_rpc() {
            material.read_rpc(settings, issued)?;
        }
        if let Some(https) = &settings.https {
            material.https = material.serving("https", https, issued, &[HTTP2, HTTP1])?;
        }
        if let Some(grpc) = &settings.grpc {
            material.grpc = material.serving("grpc", grpc, issued, &[HTTP2])?;
        }
        if let Some(dns) = &settings.dns {
            material.dns_tls = material.serving("dns", dns, issued, &[DNS])?;
            // A port accepts only its own protocols, so that a client of one cannot be redirected to the other.
            let with = |protocols: &[&[u8]]| {
                let mut config = material.dns_tls.as_deref()?.clone();
                config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
                Some(Arc::new(config))
            };
            material.dns_https = with(&[HTTP2, HTTP1]);
            material.dns_quic = with(&[DNS_QUIC]);
        }
        Ok(material)
    }

    /// The configuration for incoming connections to a port.
    pub fn of_port(&self, port: Port) -> Option<Arc<ServerConfig>> {
        match port {
            Port::Rpc => self.rpc.clone(),
            Port::Https => self.https.clone(),
            Port::Grpc => self.grpc.clone(),
            Port::DnsTls => self.dns_tls.clone(),
            Port::DnsHttps => self.dns_https.clone(),
        }
    }

    /// Whether a certificate that the servers' port has accepted is one of the sidecars' CA.
    pub fn is_issued(&self, certificate: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> bool {
        let verifier = self.without_issued.as_ref();
        verifier.is_some_and(|files| files.verify_client_cert(certificate, intermediates, UnixTime::now()).is_err())
    }

    /// The new configurations for those interfaces that had TLS before. Enabling or disabling TLS requires a restart.
    pub fn replacing_old(self, old: &Self) -> Self {
        fn keep_if_enabled<T: Clone>(new: Option<T>, old: &Option<T>) -> Option<T> {
            old.as_ref().map(|old| new.unwrap_or_else(|| old.clone()))
        }
        Self {
            rpc_verifies: if self.rpc.is_some() { self.rpc_verifies } else { old.rpc_verifies },
            without_issued: if self.rpc.is_some() { self.without_issued } else { old.without_issued.clone() },
            rpc: keep_if_enabled(self.rpc, &old.rpc),
            asking: keep_if_enabled(self.asking, &old.asking),
            https: keep_if_enabled(self.https, &old.https),
            grpc: keep_if_enabled(self.grpc, &old.grpc),
            dns_tls: keep_if_enabled(self.dns_tls, &old.dns_tls),
            dns_https: keep_if_enabled(self.dns_https, &old.dns_https),
            dns_quic: keep_if_enabled(self.dns_quic, &old.dns_quic),
            ..self
        }
    }

    fn read_rpc(&mut self, settings: &Settings, issued: &Issued) -> Result<(), TlsError> {
        let interface = &settings.internal_rpc;
        let files = self.authorities(RPC, interface)?;
        self.rpc_fingerprint = set_fingerprint(&self.rpc_authorities);
        let own = self.own(RPC, interface, issued)?;
        self.rpc_verifies = interface.verify_incoming;
        if let Some((chain, key, source)) = &own {
            // Request a client certificate even if none is required, to learn the peer's identity. The calls that a
            // client without one may make are restricted later.
            let is_required = interface.verify_incoming && issued.client_authorities.is_empty();
            let roots = with_authorities(files.clone(), &issued.client_authorities);
            let verifier = roots.map(|roots| client_verifier(source, Arc::new(roots), is_required));
            if !issued.client_authorities.is_empty() {
                let roots = files.clone().unwrap_or_else(RootCertStore::empty);
                self.without_issued = Some(client_verifier(source, Arc::new(roots), true)?);
            }
            self.rpc =
                Some(server(interface, verifier.transpose()?, chain.clone(), key.clone_key(), source, &[HTTP2])?);
        }
        if !settings.connects_with_tls() {
            return Ok(());
        }
        let provider = provider();
        let accepted = match with_authorities(files, &issued.server_authorities) {
            // The first connection of a sidecar to which the servers issue even the certificates of the CAs.
            None if settings.has_issued_certificate => Accepted::Any,
            roots => Accepted::Servers {
                roots: Arc::new(roots.unwrap_or_else(RootCertStore::empty)),
                names: Names::new(settings),
                demands_name: settings.verify_server_hostname,
            },
        };
        let verifier = ServerVerifier { accepted, algorithms: provider.signature_verification_algorithms };
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_protocol_versions(versions(interface.min_version)).expect("ring has both versions");
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match own {
            None => builder.with_no_client_auth(),
            Some((chain, key, source)) => {
                builder.with_client_auth_cert(chain, key).map_err(|error| unusable(&source, &error))?
            }
        };
        config.alpn_protocols = vec![HTTP2.to_vec()];
        // Without session resumption, both ends verify the certificates for each connection.
        config.resumption = Resumption::disabled();
        self.asking = Some(Arc::new(config));
        Ok(())
    }

    /// Builds the configuration for an interface that clients use.
    fn serving(
        &mut self,
        name: &'static str,
        interface: &Interface,
        issued: &Issued,
        protocols: &[&[u8]],
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Some((chain, key, source)) = self.own(name, interface, issued)? else { return Ok(None) };
        let verifier = match interface.verify_incoming {
            true => match with_authorities(self.authorities(name, interface)?, &issued.server_authorities) {
                Some(roots) => Some(client_verifier(&source, Arc::new(roots), true)?),
                None => return Err(TlsError::new(&source, "verifying certificates requires a CA")),
            },
            false => None,
        };
        server(interface, verifier, chain, key, &source, protocols).map(Some)
    }

    fn authorities(&mut self, name: &'static str, interface: &Interface) -> Result<Option<RootCertStore>, TlsError> {
        if !interface.has_ca() {
            return Ok(None);
        }
        let (roots, found) = files::authorities(interface)?;
        if name == RPC {
            self.rpc_authorities = found.iter().map(|(certificate, _)| certificate.clone()).collect();
        }
        for (certificate, path) in found {
            self.note(name, true, path, &certificate);
        }
        Ok(Some(roots))
    }

    fn own(
        &mut self,
        name: &'static str,
        interface: &Interface,
        issued: &Issued,
    ) -> Result<Option<CertifiedKey>, TlsError> {
        let Some(Pair { certificate, key }) = &interface.pair else {
            let Some(own) = &issued.own else { return Ok(None) };
            let source = OwnCertificate::source();
            if let Some(first) = own.chain.first() {
                self.note(name, false, source.path.clone(), first);
            }
            return Ok(Some((own.chain.clone(), own.private_key(), source)));
        };
        let chain = files::certificates(certificate)?;
        if let Some(first) = chain.first() {
            if let Err(error) = ParsedCertificate::try_from(first) {
                let problem = version_remedy(&error).map_or_else(|| format!("cannot be used: {error}"), String::from);
                return Err(TlsError::new(certificate, problem));
            }
            self.note(name, false, certificate.path.clone(), first);
        }
        Ok(Some((chain, files::key(key)?, key.clone())))
    }

    fn note(&mut self, interface: &'static str, is_ca: bool, path: PathBuf, certificate: &CertificateDer<'_>) {
        if let Some(validity) = Validity::of(certificate) {
            self.certificates.push(CertificateInUse { interface, is_ca, path, validity });
        }
    }
}

/// This node's certificate chain, its key, and the setting for the certificate.
type CertifiedKey = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>, Source);

/// The stamps of all files in the settings.
pub fn stamps(settings: &Settings) -> Vec<Stamp> {
    let optional = [&settings.https, &settings.grpc, &settings.dns].map(Option::as_ref);
    let interfaces = std::iter::once(Some(&settings.internal_rpc)).chain(optional);
    interfaces.flatten().flat_map(files::stamps).collect()
}

fn versions(least: MinVersion) -> &'static [&'static SupportedProtocolVersion] {
    static ALL: [&SupportedProtocolVersion; 2] = [&TLS13, &TLS12];
    match least {
        MinVersion::Tls12 => &ALL,
        MinVersion::Tls13 => &ALL[..1],
    }
}

fn client_verifier(
    source: &Source,
    roots: Arc<RootCertStore>,
    demanded: bool,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let builder = if demanded { builder } else { builder.allow_unauthenticated() };
    builder.build().map_err(|error| TlsError::new(source, format!("cannot verify certificates: {error}")))
}

fn server(
    interface: &Interface,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    source: &Source,
    protocols: &[&[u8]],
) -> Result<Arc<ServerConfig>, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider());
    let builder = builder.with_protocol_versions(versions(interface.min_version)).expect("ring has both versions");
    let verifies = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(chain, key).map_err(|error| unusable(source, &error))?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    if verifies {
        // A resumed session would skip the verification.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Arc::new(config))
}

fn unusable(source: &Source, error: &rustls::Error) -> TlsError {
    match error {
        rustls::Error::InconsistentKeys(_) => TlsError::new(source, "does not match the certificate"),
        other => TlsError::new(source, format!("the certificate and its key cannot be used: {other}")),
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
