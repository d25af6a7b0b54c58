//! The ports on which the settings let a node listen for clients, and how each is bound.

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};

use lictor_config::{Config, Listen, http::Ownership};
use lictor_net::{listeners::Listeners, tls::Tls};
use tokio::net::TcpListener;

use crate::{
    RoleError,
    parts::{Fault, Part},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Dns(SocketAddr),
    Http(SocketAddr),
    Https(SocketAddr),
    HttpPath(PathBuf, Ownership),
    DnsTls(SocketAddr),
    DnsHttps(SocketAddr),
    DnsQuic(SocketAddr),
    Grpc { address: SocketAddr, is_secured: bool, is_default: bool },
    Proxy(SocketAddr),
}

/// A socket that is not served yet.
pub(super) enum Bound {
    Dns(lictor_dns::Bound),
    Http(lictor_http::Listener),
    Grpc(TcpListener, Option<Arc<Tls>>),
    Proxy(lictor_proxy::Bound),
    /// A default port of gRPC that is in use. It stays with its owner, which may be another agent on this host.
    Ceded,
}

#[derive(Debug, thiserror::Error)]
enum GrpcError {
    #[error("gRPC: {0} is in use by another process (choose another port with {1}, or -1 to disable it)")]
    InUse(SocketAddr, &'static str),
    #[error("gRPC: cannot listen on {address}")]
    Failed { address: SocketAddr, source: io::Error },
}

impl Port {
    /// If two have the same address, the earlier one gets it.
    pub fn all(config: &Config) -> Vec<Self> {
        let of_proxy = config.service_proxy.ports.keys().copied().map(Self::Proxy);
        Self::of(&config.listen).into_iter().chain(of_proxy).collect()
    }

    pub(super) fn of(listen: &Listen) -> Vec<Self> {
        let mut ports = Vec::new();
        let mut add = |addresses: &[SocketAddr], port: &dyn Fn(SocketAddr) -> Self| {
            ports.extend(addresses.iter().copied().map(port))
        };
        add(&listen.dns, &Self::Dns);
        add(&listen.http, &Self::Http);
        add(&listen.https, &Self::Https);
        add(&listen.dns_tls, &Self::DnsTls);
        add(&listen.dns_https, &Self::DnsHttps);
        add(&listen.dns_quic, &Self::DnsQuic);
        add(&listen.grpc, &|address| Self::Grpc { address, is_secured: false, is_default: !listen.grpc_is_wanted });
        add(&listen.grpc_tls, &|address| Self::Grpc {
            address,
            is_secured: true,
            is_default: !listen.grpc_tls_is_wanted,
        });

        ports.extend(listen.http_paths.iter().map(|path| Self::HttpPath(path.clone(), listen.unix_sockets)));
        ports
    }

    pub fn part(&self) -> Part {
        match self {
            Self::Dns(_) => Part::DnsPort,
            Self::Http(_) | Self::Https(_) | Self::HttpPath(..) => Part::HttpPort,
            Self::DnsTls(_) | Self::DnsHttps(_) | Self::DnsQuic(_) => Part::EncryptedDnsPort,
            Self::Grpc { .. } => Part::GrpcPort,
            Self::Proxy(_) => Part::ProxyPort,
        }
    }

    /// `None` for a unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match *self {
            Self::Dns(address)
            | Self::Http(address)
            | Self::Https(address)
            | Self::DnsTls(address)
            | Self::DnsHttps(address)
            | Self::DnsQuic(address)
            | Self::Grpc { address, .. }
            | Self::Proxy(address) => Some(address),
            Self::HttpPath(..) => None,
        }
    }

    /// Fails if gossip or RPC needs its address.
    pub fn check_reserved(&self, config: &Config) -> Result<(), Fault> {
        let Some(own) = self.address() else { return Ok(()) };
        let covers = |one: SocketAddr, other: SocketAddr| {
            one == other
                || (one.port() == other.port() && one.ip().is_unspecified() && one.is_ipv4() == other.is_ipv4())
        };
        if cluster_addresses(config).any(|other| covers(own, other) || covers(other, own)) {
            let reason = format!("{own} is in use by this agent's gossip or RPC (choose another port)");
            return Err(Fault { part: self.part(), reason });
        }
        Ok(())
    }

    pub(super) async fn bind(&self, tls: &Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Fault> {
        self.open(tls.clone(), listeners).await.map_err(|error| self.part().fault(&*error))
    }

    async fn open(&self, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, RoleError> {
        Ok(match *self {
            Self::Dns(address) => Bound::Dns(lictor_dns::bind(address, listeners).await?),
            Self::DnsTls(address) => Bound::Dns(lictor_dns::bind_tls(address, tls, listeners).await?),
            Self::DnsHttps(address) => Bound::Dns(lictor_dns::bind_https(address, tls, listeners).await?),
            Self::DnsQuic(address) => Bound::Dns(lictor_dns::bind_quic(address, tls, listeners).await?),
            Self::Http(address) => Bound::Http(lictor_http::bind(address, listeners).await?.into()),
            Self::Https(address) => {
                Bound::Http(lictor_http::Listener::with_tls(lictor_http::bind(address, listeners).await?, tls))
            }
            Self::HttpPath(ref path, ownership) => {
                Bound::Http(lictor_http::bind_path(path, ownership, listeners).await?.into())
            }
            Self::Grpc { address, is_secured, is_default } => {
                bind_grpc(address, is_secured.then_some(tls), is_default, listeners).await?
            }
            Self::Proxy(address) => Bound::Proxy(lictor_proxy::bind(address, listeners).await?),
        })
    }
}

async fn bind_grpc(
    address: SocketAddr,
    tls: Option<Arc<Tls>>,
    is_default: bool,
    listeners: &mut Listeners,
) -> Result<Bound, GrpcError> {
    let setting = if tls.is_some() { "-grpc-tls-port or ports.grpc_tls" } else { "-grpc-port or ports.grpc" };
    match listeners.tcp(address).await {
        Ok(listener) => Ok(Bound::Grpc(listener, tls)),
        Err(source) if source.kind() != io::ErrorKind::AddrInUse => Err(GrpcError::Failed { address, source }),
        Err(_) if !is_default => Err(GrpcError::InUse(address, setting)),
        Err(_) => {
            tracing::warn!(
                %address,
                "gRPC port in use by another process: gRPC is disabled (choose another port with {setting}, or -1 to \
                 disable it)"
            );
            Ok(Bound::Ceded)
        }
    }
}

/// The ports between agents.
pub(crate) fn cluster_addresses(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let listen = &config.listen;
    let mut addresses = vec![SocketAddr::new(listen.serf_lan_bind, listen.serf_lan)];
    if config.is_server() {
        addresses.push(SocketAddr::new(listen.bind, listen.server));
        addresses.push(SocketAddr::new(listen.serf_wan_bind, listen.serf_wan));
    }
    addresses.into_iter().filter(|address| address.port() != 0)
}
