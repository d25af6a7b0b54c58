//! The validated TLS settings. The files are not read here.
//!
//! `config/src/sections/tls.rs` creates them from the old and the new form of Consul's keys. `configs` reads the files.

use std::{net::SocketAddr, path::PathBuf};

/// All TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// This node. Its certificate for other nodes must not be that of another server.
    pub holder: Holder,
    /// The node's datacenter, which is part of the names in certificates.
    pub datacenter: String,
    /// The domain of these names, in lower case and without a trailing dot.
    pub domain: String,
    /// For connections between servers, and from sidecars to servers.
    pub internal_rpc: Interface,
    /// For the HTTPS interface; `None`: disabled.
    pub https: Option<Interface>,
    /// For the gRPC interface for applications with TLS; `None`: disabled.
    pub grpc: Option<Interface>,
    /// For DNS over TLS, HTTPS and QUIC; `None`: disabled.
    pub dns: Option<Interface>,
    /// Whether the certificate of a server must have a server's name.
    pub verify_server_hostname: bool,
    /// Whether the servers issue this node's certificate. Interfaces without their own use it.
    pub has_issued_certificate: bool,
}

/// A node that presents a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holder {
    pub node_name: String,
    /// The address of the RPC port. `None` for a sidecar.
    pub rpc: Option<SocketAddr>,
}

/// The settings of one interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    /// A file with trusted CA certificates.
    pub ca_file: Option<Source>,
    /// A directory of such files.
    pub ca_path: Option<Source>,
    /// This node's own certificate.
    pub pair: Option<Pair>,
    /// Whether clients must present a certificate.
    pub verify_incoming: bool,
    /// Whether this node uses TLS for outgoing connections and requires a certificate of the peer.
    pub verify_outgoing: bool,
    /// The minimum TLS version.
    pub min_version: MinVersion,
    /// The names of the only cipher suites for TLS 1.2; empty: all. As in Go, those of TLS 1.3 are always available.
    pub cipher_suites: Vec<String>,
}

/// A file or directory, with its configuration key for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The configuration key: `tls.https.cert_file`, or `cert_file` if that is the one in effect.
    pub key: String,
    pub path: PathBuf,
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, including intermediate ones.
    pub certificate: Source,
    /// The private key.
    pub key: Source,
}

/// The minimum TLS version. Versions before 1.2 are never used (RFC 8996).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MinVersion {
    /// 1.2 (RFC 5246).
    #[default]
    Tls12,
    /// 1.3 (RFC 8446).
    Tls13,
}

impl Interface {
    /// Whether a CA is configured, which is required to verify certificates.
    pub fn has_ca(&self) -> bool {
        self.ca_file.is_some() || self.ca_path.is_some()
    }
}

impl Interface {
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let pair = self.pair.iter().flat_map(|pair| [&pair.certificate, &pair.key]);
        pair.chain(&self.ca_file).chain(&self.ca_path).map(|source| &source.path)
    }
}

impl Settings {
    /// Whether the RPC port accepts TLS, or connections to servers use it.
    pub fn secures_rpc(&self) -> bool {
        self.internal_rpc.pair.is_some() || self.connects_with_tls()
    }

    pub(super) fn interfaces(&self) -> impl Iterator<Item = &Interface> {
        [&self.https, &self.grpc, &self.dns].into_iter().flatten().chain([&self.internal_rpc])
    }

    /// The files and directories of all interfaces.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.interfaces().flat_map(Interface::paths)
    }

    /// Blocks until the files between agents respond, because a start cannot do without them. Reading them has a time limit.
    pub fn wait_for_essential_files(&self) {
        self.internal_rpc.paths().for_each(|path| drop(path.metadata()));
    }

    /// Whether changing these settings to `other` requires a restart.
    pub fn needs_restart(&self, other: &Self) -> bool {
        let directions = |settings: &Self| (settings.internal_rpc.pair.is_some(), settings.connects_with_tls());
        directions(self) != directions(other)
    }

    /// Whether connections to servers use TLS. A node that verifies incoming
    /// connections expects the same of other servers.
    pub fn connects_with_tls(&self) -> bool {
        self.internal_rpc.verify_outgoing
            || self.internal_rpc.verify_incoming
            || self.verify_server_hostname
            || self.has_issued_certificate
    }
}
