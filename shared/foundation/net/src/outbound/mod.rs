//! Outgoing connections and HTTP requests of checks, handlers, logins and clouds. They reach what Go's client reaches.
//!
//! The client follows Go's, not the defaults of hyper and rustls, so that services stay healthy after a migration from
//! Consul. Connections between agents have their own strict verifier, in [`crate::tls`].
//!
//! - `dial` connects to any address of a host, `proxy` selects and passes a proxy, and `tls` does the handshake.
//! - `request` builds a request from a `url` and selects the protocol, and `redirects` follows redirects.
//! - `exchange` sends a request on a connection, and `lenient` adapts that to servers written by hand.
//!
//! Connections of one [`Outbound`] share the trusted root certificates. None is reused. The caller sets all timeouts.

mod dial;
mod error;
mod exchange;
mod lenient;
mod proxy;
mod redirects;
mod request;
mod tls;
mod url;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use lictor_base::network::Network;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

pub use self::{
    dial::{DialError, PortError, dial, host_and_port, literal_ip},
    error::{ConnectError, LookupError, OutsideNetworks, RequestError},
    exchange::{TransferError, exchange},
    lenient::LenientStream,
    request::HttpRequest,
    tls::{Protocol, system_roots},
    url::{HttpUrl, UrlError, without_passwords},
};
use self::{
    dial::{bare, zoned_address},
    proxy::Proxies,
    tls::Tls,
};
use crate::{resolve, shortages};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// The requirements for the server's certificate.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trust<'a> {
    /// The expected name; empty: the host.
    pub name: &'a str,
    /// Whether to accept any certificate.
    pub accept_any: bool,
}

/// The resources shared by an agent's connections.
pub struct Outbound {
    tls: Tls,
    proxies: Arc<Proxies>,
    /// `None`: every address may be reached.
    networks: Option<Vec<Network>>,
}

impl Default for Outbound {
    fn default() -> Self {
        Self { tls: Tls::default(), proxies: Proxies::of_process(), networks: None }
    }
}

impl Outbound {
    /// Creates an instance that trusts only these root certificates.
    pub fn trusting(roots: rustls::RootCertStore) -> Self {
        Self { tls: Tls::trusting(roots), ..Self::default() }
    }

    /// Creates an instance that connects only within these networks. It uses no proxy, which would resolve names itself.
    pub fn confined_to(networks: Vec<Network>) -> Self {
        Self { proxies: Arc::default(), networks: Some(networks), ..Self::default() }
    }

    /// Presents a certificate to servers that request one.
    #[must_use]
    pub fn identified_by(
        self,
        chain: Vec<rustls::pki_types::CertificateDer<'static>>,
        key: rustls::pki_types::PrivateKeyDer<'static>,
    ) -> Self {
        Self { tls: self.tls.identified_by(chain, key), ..self }
    }

    /// Resolves a host: an IP address, optionally in brackets, or a name.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupError> {
        match bare(host).parse::<IpAddr>() {
            Ok(ip) => Ok(vec![ip]),
            Err(_) => resolve::lookup(host).await.map_err(|cause| {
                shortages::test_descriptors();
                LookupError { host: host.into(), cause }
            }),
        }
    }

    /// The addresses that may be reached. Fails if that leaves none of them.
    pub fn allowed(&self, mut addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, OutsideNetworks> {
        let Some((networks, &first)) = self.networks.as_ref().zip(addresses.first()) else { return Ok(addresses) };
        addresses.retain(|address| networks.iter().any(|network| network.contains(address.ip())));
        if addresses.is_empty() { Err(OutsideNetworks(first.ip())) } else { Ok(addresses) }
    }

    /// Connects to `host`, an IP address or a name. Tries all addresses of a name, and uses no proxy.
    pub fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, Result<TcpStream, ConnectError>> {
        Box::pin(async move {
            let addresses = match zoned_address(host, port) {
                Some(address) => vec![address],
                None => {
                    let ips = self.addresses(host).await.map_err(ConnectError::Lookup)?;
                    ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect()
                }
            };
            Ok(dial(&self.allowed(addresses)?).await?)
        })
    }

    /// As [`Outbound::connect`], followed by a TLS handshake if `tls` is set.
    pub fn open<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        tls: Option<Protocol>,
        trust: Trust<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Stream>, ConnectError>> {
        Box::pin(async move {
            let stream = self.connect(host, port).await?;
            self.secure(Box::new(stream), host, tls, trust).await
        })
    }

    /// As [`Outbound::open`], through the proxy in `HTTPS_PROXY` if it applies to the host.
    pub fn open_through_proxy<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        tls: Option<Protocol>,
        trust: Trust<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Stream>, ConnectError>> {
        Box::pin(async move {
            let stream = self.connect_through(self.proxies.for_https(host, port), host, port).await?;
            self.secure(stream, host, tls, trust).await
        })
    }

    async fn secure(
        &self,
        stream: Box<dyn Stream>,
        host: &str,
        tls: Option<Protocol>,
        trust: Trust<'_>,
    ) -> Result<Box<dyn Stream>, ConnectError> {
        let Some(protocol) = tls else { return Ok(stream) };
        let stream = self.tls.handshake(stream, host, protocol, trust).await?;
        Ok(Box::new(stream))
    }
}
