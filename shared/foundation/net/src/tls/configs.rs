//! The rustls configurations for handshakes, built from the files in the settings. When a file changes, all of them are
//! rebuilt. Existing connections keep the old ones.

use std::{path::PathBuf, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion,
    client::Resumption,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
    version::{TLS12, TLS13},
};

use super::{
    Port,
    files::{self, Stamp, TlsError},
    issued::{Issued, OwnCertificate, set_fingerprint, with_authorities},
    names::Names,
    provider,
    remedies::version_remedy,
    settings::{Interface, MinVersion, Pair, Settings, Source},
    validity::Validity,
    verify::{Accepted, ServerVerifier},
};

/// The name of the interface between nodes.
const RPC: &str = "internal_rpc";
const OTHER_SERVER_REMEDY: &str = "A copy of a server's files would join its cluster. For a further server, run `lictor init \
    -add-server`; for a rehearsal, create another cluster with `lictor init`; to rename this server, run `lictor tls cert renew -node=NAME`";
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
    file_ca_verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// For outgoing connections to servers.
    pub rpc_client: Option<Arc<ClientConfig>>,
    pub https: Option<Arc<ServerConfig>>,
    pub https_verifies: bool,
    /// For gRPC with TLS.
    pub grpc: Option<Arc<ServerConfig>>,
    pub grpc_verifies: bool,
    pub dns_tls: Option<Arc<ServerConfig>>,
    pub dns_https: Option<Arc<ServerConfig>>,
    pub dns_quic: Option<Arc<ServerConfig>>,
    /// All certificates whose expiry is monitored, each once.
    pub certificates: Vec<CertificateInUse>,
    /// This node's certificates in the files of all ports.
    pub own: Vec<CertificateDer<'static>>,
    /// The ports for clients that refuse all connections, because their files cannot be used.
    pub left_out: Vec<(Port, TlsError)>,
}

/// A certificate in use, with its validity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInUse {
    pub interface: &'static str,
    /// Whether it is a CA's certificate, as opposed to this node's own.
    pub is_ca: bool,
    pub path: PathBuf,
    pub validity: Validity,
}

impl TlsConfigs {
    /// Reads all files. Only those for connections between nodes can fail it.
    pub fn read(settings: &Settings, issued: &Issued) -> Result<Self, TlsError> {
        let mut configs = Self::default();
        if settings.secures_rpc() {
            configs.read_rpc(settings, issued)?;
        }
        if let Some(https) = &settings.https {
            configs.https = configs.config_for_clients(Port::Https, https, issued, &[HTTP2, HTTP1]);
            configs.https_verifies = https.verify_incoming;
        }
        if let Some(grpc) = &settings.grpc {
            configs.grpc = configs.config_for_clients(Port::Grpc, grpc, issued, &[HTTP2]);
            configs.grpc_verifies = grpc.verify_incoming;
        }
        if let Some(dns) = &settings.dns {
            configs.dns_tls = configs.config_for_clients(Port::DnsTls, dns, issued, &[DNS]);
            // A port accepts only its own protocols, so that a client of one cannot be redirected to the other.
            let with = |protocols: &[&[u8]]| {
                let mut config = configs.dns_tls.as_deref()?.clone();
                config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
                Some(Arc::new(config))
            };
            configs.dns_https = with(&[HTTP2, HTTP1]);
            configs.dns_quic = with(&[DNS_QUIC]);
        }
        Ok(configs)
    }

    pub fn errors(&self) -> Vec<TlsError> {
        self.left_out.iter().map(|(_, error)| error.clone()).collect()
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

    /// Whether a certificate that the servers' port has accepted comes from the sidecars' CA.
    pub fn is_issued(&self, certificate: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> bool {
        let verifier = self.file_ca_verifier.as_ref();
        verifier.is_some_and(|files| files.verify_client_cert(certificate, intermediates, UnixTime::now()).is_err())
    }

    /// Keeps the old configuration where there is no new one. Enabling or disabling TLS between nodes requires a restart.
    pub fn replacing_old(mut self, old: &Self) -> Self {
        fn keep_if_enabled<T: Clone>(new: Option<T>, old: &Option<T>) -> Option<T> {
            old.as_ref().map(|old| new.unwrap_or_else(|| old.clone()))
        }

        for (port, _) in self.left_out.extract_if(.., |(port, _)| old.of_port(*port).is_some()) {
            self.certificates.extend(old.certificates.iter().filter(|kept| kept.interface == port.name()).cloned());
        }
        Self {
            rpc_verifies: if self.rpc.is_some() { self.rpc_verifies } else { old.rpc_verifies },
            file_ca_verifier: if self.rpc.is_some() { self.file_ca_verifier } else { old.file_ca_verifier.clone() },
            rpc: keep_if_enabled(self.rpc, &old.rpc),
            rpc_client: keep_if_enabled(self.rpc_client, &old.rpc_client),
            https_verifies: if self.https.is_some() { self.https_verifies } else { old.https_verifies },
            https: self.https.or_else(|| old.https.clone()),
            grpc_verifies: if self.grpc.is_some() { self.grpc_verifies } else { old.grpc_verifies },
            grpc: self.grpc.or_else(|| old.grpc.clone()),
            dns_tls: self.dns_tls.or_else(|| old.dns_tls.clone()),
            dns_https: self.dns_https.or_else(|| old.dns_https.clone()),
            dns_quic: self.dns_quic.or_else(|| old.dns_quic.clone()),
            ..self
        }
    }

    fn read_rpc(&mut self, settings: &Settings, issued: &Issued) -> Result<(), TlsError> {
        let interface = &settings.internal_rpc;
        let file_roots = self.authorities(RPC, interface)?;
        self.rpc_fingerprint = set_fingerprint(&self.rpc_authorities);
        let own = self.own_certificate(RPC, interface, issued)?;
        if let (Some(pair), Some(own)) = (&interface.pair, own.as_ref().and_then(|own| own.chain.first())) {
            let checked = Names::new(settings).check_node(own, &settings.holder);
            checked.map_err(|error| TlsError::new(&pair.certificate, format!("{error}. {OTHER_SERVER_REMEDY}")))?;
        }
        self.rpc_verifies = interface.verify_incoming;

        if let Some(own) = &own {
            // Request a client certificate even if none is required, to learn the peer's identity. The calls that a
            // client without one may make are restricted later.
            let is_required = interface.verify_incoming && issued.client_authorities.is_empty();
            let roots = with_authorities(file_roots.clone(), &issued.client_authorities);
            let verifier = roots.map(|roots| client_verifier(&own.source, Arc::new(roots), is_required));
            if !issued.client_authorities.is_empty() {
                let roots = file_roots.clone().unwrap_or_else(RootCertStore::empty);
                self.file_ca_verifier = Some(client_verifier(&own.source, Arc::new(roots), true)?);
            }
            self.rpc = Some(server(interface, verifier.transpose()?, own, &[HTTP2])?);
        }

        if settings.connects_with_tls() {
            self.rpc_client = Some(rpc_client(settings, issued, file_roots, own)?);
        }
        Ok(())
    }

    fn config_for_clients(
        &mut self,
        port: Port,
        interface: &Interface,
        issued: &Issued,
        protocols: &[&[u8]],
    ) -> Option<Arc<ServerConfig>> {
        self.server_config(port.name(), interface, issued, protocols).unwrap_or_else(|error| {
            self.certificates.retain(|certificate| certificate.interface != port.name());
            self.left_out.push((port, error));
            None
        })
    }

    fn server_config(
        &mut self,
        name: &'static str,
        interface: &Interface,
        issued: &Issued,
        protocols: &[&[u8]],
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Some(own) = self.own_certificate(name, interface, issued)? else { return Ok(None) };
        let verifier = match interface.verify_incoming {
            true => match with_authorities(self.authorities(name, interface)?, &issued.server_authorities) {
                Some(roots) => Some(client_verifier(&own.source, Arc::new(roots), true)?),
                None => return Err(TlsError::new(&own.source, "verifying certificates requires a CA")),
            },
            false => None,
        };
        server(interface, verifier, &own, protocols).map(Some)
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
            self.monitor_expiry(name, true, path, &certificate);
        }
        Ok(Some(roots))
    }

    fn own_certificate(
        &mut self,
        name: &'static str,
        interface: &Interface,
        issued: &Issued,
    ) -> Result<Option<CertifiedKey>, TlsError> {
        let Some(Pair { certificate, key }) = &interface.pair else {
            let Some(own) = &issued.own else { return Ok(None) };
            let source = OwnCertificate::source();
            if let Some(first) = own.chain.first() {
                self.monitor_expiry(name, false, source.path.clone(), first);
            }
            return Ok(Some(CertifiedKey { chain: own.chain.clone(), key: own.private_key(), source }));
        };

        let chain = files::certificates(certificate)?;
        if let Some(first) = chain.first() {
            if let Err(error) = ParsedCertificate::try_from(first) {
                let problem = version_remedy(&error).map_or_else(|| format!("cannot be used: {error}"), String::from);
                return Err(TlsError::new(certificate, problem));
            }
            self.monitor_expiry(name, false, certificate.path.clone(), first);
            self.own.push(first.clone());
        }
        Ok(Some(CertifiedKey { chain, key: files::key(key)?, source: key.clone() }))
    }

    fn monitor_expiry(
        &mut self,
        interface: &'static str,
        is_ca: bool,
        path: PathBuf,
        certificate: &CertificateDer<'_>,
    ) {
        if let Some(validity) = Validity::of(certificate) {
            self.certificates.push(CertificateInUse { interface, is_ca, path, validity });
        }
    }
}

/// This node's certificate chain with its key.
struct CertifiedKey {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    /// The key's setting, for error messages.
    source: Source,
}

/// The stamps of all files in the settings.
pub fn stamps(settings: &Settings) -> Vec<Stamp> {
    let optional = [&settings.https, &settings.grpc, &settings.dns].map(Option::as_ref);
    let interfaces = std::iter::once(Some(&settings.internal_rpc)).chain(optional);
    interfaces.flatten().flat_map(files::stamps).collect()
}

fn versions(minimum: MinVersion) -> &'static [&'static SupportedProtocolVersion] {
    static ALL: [&SupportedProtocolVersion; 2] = [&TLS13, &TLS12];
    match minimum {
        MinVersion::Tls12 => &ALL,
        MinVersion::Tls13 => &ALL[..1],
    }
}

/// The provider with the cipher suites of an interface.
fn provider_of(interface: &Interface) -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    if !interface.cipher_suites.is_empty() {
        provider.cipher_suites.retain(|suite| {
            let name = suite.suite().as_str().unwrap_or_default();
            // Go also has the names of ChaCha20 without their hash.
            let is_listed = |listed: &String| name == listed || name.strip_suffix("_SHA256") == Some(listed);
            suite.tls13().is_some() || interface.cipher_suites.iter().any(is_listed)
        });
    }
    Arc::new(provider)
}

fn client_verifier(
    source: &Source,
    roots: Arc<RootCertStore>,
    is_required: bool,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let builder = if is_required { builder } else { builder.allow_unauthenticated() };
    builder.build().map_err(|error| TlsError::new(source, format!("cannot verify certificates: {error}")))
}

fn server(
    interface: &Interface,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    own: &CertifiedKey,
    protocols: &[&[u8]],
) -> Result<Arc<ServerConfig>, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider_of(interface));
    let builder = builder.with_protocol_versions(versions(interface.min_version)).expect("the provider has TLS 1.3");
    let verifies = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };

    let config = builder.with_single_cert(own.chain.clone(), own.key.clone_key());
    let mut config = config.map_err(|error| unusable(&own.source, &error))?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    if verifies {
        // A resumed session would skip the verification.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Arc::new(config))
}

/// Builds the configuration for connections to servers.
fn rpc_client(
    settings: &Settings,
    issued: &Issued,
    file_roots: Option<RootCertStore>,
    own: Option<CertifiedKey>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider_of(&settings.internal_rpc);
    let accepted = match with_authorities(file_roots, &issued.server_authorities) {
        // The first connection of a sidecar to which the servers issue even the certificates of the CAs.
        None if settings.has_issued_certificate => Accepted::Any,
        roots => Accepted::Servers {
            roots: Arc::new(roots.unwrap_or_else(RootCertStore::empty)),
            names: Names::new(settings),
            requires_name: settings.verify_server_hostname,
        },
    };
    let verifier = ServerVerifier { accepted, algorithms: provider.signature_verification_algorithms };

    let builder = ClientConfig::builder_with_provider(provider);
    let builder =
        builder.with_protocol_versions(versions(settings.internal_rpc.min_version)).expect("the provider has TLS 1.3");
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some(CertifiedKey { chain, key, source }) => {
            builder.with_client_auth_cert(chain, key).map_err(|error| unusable(&source, &error))?
        }
    };

    config.alpn_protocols = vec![HTTP2.to_vec()];
    // Without session resumption, both ends verify the certificates for each connection.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

fn unusable(source: &Source, error: &rustls::Error) -> TlsError {
    match error {
        rustls::Error::InconsistentKeys(_) => TlsError::new(source, "does not match the certificate"),
        other => TlsError::new(source, format!("the certificate and its key cannot be used: {other}")),
    }
}
