//! TLS with rustls and aws-lc-rs, between nodes and on the interfaces for clients.
//!
//! - `settings` holds the configuration, `files` reads certificates and keys, and
//!   `configs` builds the rustls configurations.
//! - `incoming` is an incoming connection, [`Tls::connect`] opens one to a server, and
//!   `client_settings` is the HTTPS client of commands.
//! - `issued` has the certificates that a node uses in addition to its files.
//! - `names` determines a peer's role from its certificate ([`Peer`]), and `verify` verifies servers' certificates.
//! - `services` has the more lenient rules of commands and of `outbound`, and `remedies` explains failed handshakes.
//! - `rejections` counts and logs rejected connections, `watch` monitors files and expiry.
//!
//! A node has one [`Tls`]. When files change, its content is replaced as a whole. Existing connections continue, and
//! new ones use the new files. Whether an interface has TLS is fixed at startup.
//!
//! This module does not decide which calls a peer may make; `grpc/peer_authorization.rs` in the server crate does. Health
//! checks of services have their own TLS client (`outbound`).

pub mod client_settings;
mod configs;
mod files;
mod incoming;
mod issued;
mod names;
mod peer;
mod rejections;
pub(crate) mod remedies;
pub(crate) mod services;
pub mod settings;
#[cfg(test)]
mod tests;
mod validity;
mod verify;
mod watch;

use std::{
    fmt, io,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use lictor_base::tasks::Tasks;
use parking_lot::Mutex;
use rustls::{
    ServerConfig,
    crypto::{
        CryptoProvider,
        aws_lc_rs::{
            self,
            kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768},
        },
    },
    pki_types::CertificateDer,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub(crate) use self::configs::{HTTP1, HTTP2};
use self::{
    configs::{CertificateInUse, TlsConfigs},
    files::Stamp,
    names::Names,
    peer::KnownNode,
};
pub use self::{
    files::TlsError,
    incoming::IncomingConnection,
    issued::{Issued, OwnCertificate, fingerprint, set_fingerprint},
    names::OtherServer,
    peer::{Peer, PeerCell},
    rejections::TlsRejection,
    settings::{Holder, Settings},
};
use crate::limits;
pub use tokio_rustls::client::TlsStream;

/// The cryptography of all TLS connections.
///
/// A post-quantum key exchange comes first. The default of rustls continues with P-384, which is slower than X25519,
/// and costs a round trip with servers that lack the first one and follow the client's order.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() })
}

/// A port that may use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The servers' RPC port.
    Rpc,
    Https,
    /// The gRPC port for applications.
    Grpc,
    DnsTls,
    DnsHttps,
}

impl Port {
    fn name(self) -> &'static str {
        match self {
            Self::Rpc => "rpc",
            Self::Https => "https",
            Self::Grpc => "grpc",
            Self::DnsTls | Self::DnsHttps => "dns",
        }
    }
}

/// The TLS state of a node. The default has no TLS.
#[derive(Default)]
pub struct Tls {
    configs: ArcSwap<TlsConfigs>,
    names: Names,
    inputs: Mutex<Inputs>,
    renewals: AtomicU64,
}

/// The inputs from which the configurations were last built.
#[derive(Default)]
struct Inputs {
    settings: Settings,
    issued: Arc<Issued>,
    /// The stamps of the files last checked, even if those were invalid.
    stamps: Vec<Stamp>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("names", &self.names).finish_non_exhaustive()
    }
}

/// Loaded files that are not in use yet.
pub struct LoadedCertificates {
    configs: TlsConfigs,
    inputs: Inputs,
}

impl LoadedCertificates {
    fn read(settings: &Settings, issued: Arc<Issued>) -> Result<Self, TlsError> {
        // Take the stamps before reading the files, so that a concurrent change is detected later.
        let stamps = configs::stamps(settings);
        let configs = TlsConfigs::read(settings, &issued)?;
        Ok(Self { configs, inputs: Inputs { settings: settings.clone(), issued, stamps } })
    }

    /// Why files of the ports for clients cannot be used.
    pub fn errors(&self) -> Vec<TlsError> {
        self.configs.errors()
    }
}

impl Tls {
    /// Reads the files in the settings.
    ///
    /// # Errors
    /// [`TlsError`]: a file cannot be read or is invalid, or a key does not match its certificate.
    pub fn open(settings: &Settings) -> Result<Arc<Self>, TlsError> {
        let tls = Self::open_issued(settings, Issued::default())?;
        tls.left_out().into_iter().next().map_or(Ok(tls), Err)
    }

    /// As [`Self::open`], with the issued certificates of a sidecar. A port for clients with unusable files is only
    /// [left out](Self::left_out).
    pub fn open_issued(settings: &Settings, issued: Issued) -> Result<Arc<Self>, TlsError> {
        let LoadedCertificates { configs, inputs } = LoadedCertificates::read(settings, Arc::new(issued))?;
        let names = Names::new(&inputs.settings);
        files::warn_of_exposed_keys(settings);
        Ok(Arc::new(Self {
            configs: ArcSwap::from_pointee(configs),
            names,
            inputs: Mutex::new(inputs),
            ..Self::default()
        }))
    }

    /// Why ports for clients have no certificate. They refuse all connections.
    pub fn left_out(&self) -> Vec<TlsError> {
        self.configs.load().errors()
    }

    /// Reads the files again if some are left out.
    pub fn retry_left_out(&self) {
        let settings = self.inputs.lock().settings.clone();
        let left_out = self.left_out();
        if !left_out.is_empty()
            && let Ok(loaded) = self.read(&settings)
            && left_out.iter().any(|error| !loaded.errors().contains(error))
        {
            self.apply(loaded);
        }
    }

    /// Reads the files again without using them yet.
    pub fn read(&self, settings: &Settings) -> Result<LoadedCertificates, TlsError> {
        let issued = self.inputs.lock().issued.clone();
        LoadedCertificates::read(settings, issued)
    }

    /// Uses other issued certificates for new handshakes.
    ///
    /// # Errors
    /// As [`Tls::open`]. The previous certificates remain in use.
    pub fn set_issued(&self, issued: Issued) -> Result<(), TlsError> {
        let mut inputs = self.inputs.lock();
        let loaded = LoadedCertificates::read(&inputs.settings, Arc::new(issued))?;
        self.replace(&mut inputs, loaded);
        self.renewals.fetch_add(u64::from(inputs.issued.own.is_some()), Ordering::Release);
        Ok(())
    }

    /// How often this node has got another issued certificate.
    pub fn renewals(&self) -> u64 {
        self.renewals.load(Ordering::Acquire)
    }

    /// Uses these files for new handshakes. Interfaces with TLS keep it.
    pub fn apply(&self, loaded: LoadedCertificates) {
        let mut inputs = self.inputs.lock();
        if Arc::ptr_eq(&inputs.issued, &loaded.inputs.issued) {
            return self.replace(&mut inputs, loaded);
        }

        // The issued certificates have changed since the files were read.
        match LoadedCertificates::read(&loaded.inputs.settings, inputs.issued.clone()) {
            Ok(reloaded) => self.replace(&mut inputs, reloaded),
            // Without stamps, the monitor of the files reads them again, and reports their error.
            Err(_) => {
                inputs.settings = loaded.inputs.settings;
                inputs.stamps.clear();
            }
        }
    }

    fn replace(&self, inputs: &mut Inputs, loaded: LoadedCertificates) {
        *inputs = loaded.inputs;
        files::warn_of_exposed_keys(&inputs.settings);
        let configs = loaded.configs.replacing_old(&self.configs.load());
        self.configs.store(Arc::new(configs));
    }

    /// Monitors the files until the tasks stop.
    pub fn start(self: &Arc<Self>, tasks: &Tasks) {
        watch::start(self.clone(), tasks);
    }

    /// Reloads files that have changed. Invalid files are reported once and not used.
    fn reload_if_changed(&self) {
        let settings = {
            let mut inputs = self.inputs.lock();
            let stamps = configs::stamps(&inputs.settings);
            if stamps == inputs.stamps {
                return;
            }
            inputs.stamps = stamps;
            inputs.settings.clone()
        };

        let without_new_errors = |loaded: LoadedCertificates| {
            loaded.errors().into_iter().find(|error| !self.left_out().contains(error)).map_or(Ok(loaded), Err)
        };
        match self.read(&settings).and_then(without_new_errors) {
            Ok(loaded) => {
                self.apply(loaded);
                tracing::info!("TLS: reloaded changed certificates");
            }
            Err(error) => {
                tracing::error!(%error, "TLS: changed certificates are invalid; keeping the previous ones");
            }
        }
    }

    /// Whether any interface uses TLS.
    pub fn is_on(&self) -> bool {
        let configs = self.configs.load();
        configs.rpc.is_some()
            || configs.rpc_client.is_some()
            || configs.https.is_some()
            || configs.grpc.is_some()
            || configs.dns_tls.is_some()
            || !configs.left_out.is_empty()
    }

    /// Whether the servers' port accepts TLS.
    pub fn secures_rpc(&self) -> bool {
        self.configs.load().rpc.is_some()
    }

    /// Whether the servers' port requires a client certificate.
    pub fn rpc_verifies(&self) -> bool {
        self.configs.load().rpc_verifies
    }

    /// Whether HTTPS requires a client certificate.
    pub fn https_verifies(&self) -> bool {
        self.configs.load().https_verifies
    }

    /// Whether gRPC with TLS requires a client certificate.
    pub fn grpc_verifies(&self) -> bool {
        self.configs.load().grpc_verifies
    }

    /// Whether connections to servers use TLS.
    pub fn connects_with_tls(&self) -> bool {
        self.configs.load().rpc_client.is_some()
    }

    /// The CAs of the certificates of servers, from the files.
    pub fn server_authorities(&self) -> Vec<CertificateDer<'static>> {
        self.configs.load().rpc_authorities.clone()
    }

    /// The [`set_fingerprint`] of these CAs.
    pub fn server_authorities_fingerprint(&self) -> u64 {
        self.configs.load().rpc_fingerprint
    }

    /// The DNS names in this node's certificate files.
    pub fn own_dns_names(&self) -> Vec<String> {
        self.configs.load().own.iter().flat_map(names::dns_names).collect()
    }

    /// Whether any of these certificates is valid for an address.
    pub fn has_own_address(&self, address: IpAddr) -> bool {
        self.configs.load().own.iter().any(|own| names::has_address(own, address))
    }

    /// The name in the certificates of a datacenter's servers.
    pub fn server_name(&self, datacenter: &str) -> String {
        self.names.server(datacenter)
    }

    /// Performs the handshake with a server of this datacenter. The caller sets the timeout.
    ///
    /// # Errors
    /// The peer is not a server of this datacenter, or rejects this node. The error is counted and logged. Always fails
    /// if connections to servers do not use TLS.
    pub fn connect<'a>(
        &'a self,
        stream: TcpStream,
        datacenter: &'a str,
    ) -> BoxFuture<'a, io::Result<TlsStream<TcpStream>>> {
        Box::pin(async move {
            let config = self.configs.load().rpc_client.clone();
            let config = config.ok_or_else(|| io::Error::other("TLS is disabled for connections to servers"))?;
            let name = self.names.handshake_name(datacenter).map_err(io::Error::other)?;
            let server = stream.peer_addr().ok();
            let connected = TlsConnector::from(config).connect(name, stream).await;
            connected.inspect_err(|error| {
                if let Some(refusal) = TlsRejection::of(error) {
                    refusal.count("outgoing", server, remedies::for_agent(error));
                }
            })
        })
    }

    /// Checks that the certificate of a connection names no other server than this one.
    pub fn check_node(&self, stream: &TlsStream<TcpStream>, holder: &Holder) -> Result<(), OtherServer> {
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        certificate.map_or(Ok(()), |certificate| self.names.check_node(certificate, holder))
    }

    /// Whether the certificate of a connection was issued for one server, at another IP address.
    pub fn is_for_other_host(&self, stream: &TlsStream<TcpStream>, address: IpAddr) -> bool {
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        certificate.is_some_and(|certificate| self.names.is_for_other_host(certificate, address))
    }

    /// The configuration for DNS over QUIC, which has its own handshake; `None`: disabled.
    pub fn dns_quic(&self) -> Option<Arc<ServerConfig>> {
        self.configs.load().dns_quic.clone()
    }

    /// The peer of a handshake that used `configs`, and on the servers' port its [identity](PeerCell::identity) and name.
    fn peer(
        &self,
        configs: &TlsConfigs,
        port: Port,
        chain: Option<&[CertificateDer<'_>]>,
    ) -> (Peer, Option<KnownNode>) {
        let node = |own, identity| Some(KnownNode { identity, name: self.names.node(own) });
        match chain.and_then(<[_]>::split_first) {
            None => (Peer::Anonymous, None),
            Some((own, _)) if port != Port::Rpc => (self.names.peer(own), None),
            // Every former server's disk has that CA's key, so the names in its certificates prove nothing.
            Some((own, others)) if configs.is_issued(own, others) => {
                // A host can request any number of certificates, which all have its subject.
                let subject = webpki::EndEntityCert::try_from(own).ok().map(|parsed| limits::digest(parsed.subject()));
                (self.names.own_client(), node(own, subject))
            }
            Some((own, _)) => (self.names.peer(own), node(own, Some(limits::digest(own.as_ref())))),
        }
    }

    fn certificates(&self) -> Vec<CertificateInUse> {
        self.configs.load().certificates.clone()
    }
}
