//! Outgoing connections, plain or with TLS, for health checks and for sending changes to other hosts.
//!
//! All connections of an agent share one [`Outbound`], and with it a resolver (lookups do not block a thread) and the
//! trusted root certificates. The caller sets all timeouts.

mod request;
mod tls;
mod url;

use std::net::{IpAddr, SocketAddr};

use lictor_base::reason::system_reason;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

use self::tls::Tls;
pub use self::tls::system_roots;
pub use self::{
    request::{TransferError, exchange, request_error, request_timeout},
    tls::Protocol,
    url::{HttpUrl, without_passwords},
};
use crate::resolve;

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
#[derive(Default)]
pub struct Outbound {
    tls: Tls,
}

impl Outbound {
    /// Creates an instance that trusts only these root certificates.
    #[must_use]
    pub fn trusting(roots: rustls::RootCertStore) -> Self {
        Self { tls: Tls::trusting(roots) }
    }

    /// Presents a certificate to servers that request one.
    #[must_use]
    pub fn identified_by(
        self,
        chain: Vec<rustls::pki_types::CertificateDer<'static>>,
        key: rustls::pki_types::PrivateKeyDer<'static>,
    ) -> Self {
        Self { tls: self.tls.identified_by(chain, key) }
    }

    /// Resolves a host: an IP address, optionally in brackets, or a name.
    ///
    /// # Errors
    /// A message that names the host.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        match bare(host).parse::<IpAddr>() {
            Ok(ip) => Ok(vec![ip]),
            Err(_) => resolve::lookup(host).await.map_err(|error| format!("lookup {host}: {error}")),
        }
    }

    /// Connects to `host`, an IP address or a name. Tries all addresses of a name in turn.
    ///
    /// # Errors
    /// The error for the first address, in the wording of Go's client: `dial tcp
    /// 127.0.0.1:80: connect: connection refused`.
    pub async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, String> {
        let mut first_failure = None;
        for ip in self.addresses(host).await.map_err(|error| format!("dial tcp: {error}"))? {
            let address = SocketAddr::new(ip, port);
            match TcpStream::connect(address).await {
                Ok(stream) => return Ok(stream),
                Err(error) => {
                    let failure = || format!("dial tcp {address}: connect: {}", system_reason(&error));
                    first_failure.get_or_insert_with(failure);
                }
            }
        }
        Err(first_failure.unwrap_or_else(|| format!("dial tcp: lookup {host}: no such host")))
    }

    /// As [`Outbound::connect`], followed by a TLS handshake if `tls` is set.
    ///
    /// # Errors
    /// A message that describes the failure.
    pub async fn open(
        &self,
        host: &str,
        port: u16,
        tls: Option<Protocol>,
        trust: Trust<'_>,
    ) -> Result<Box<dyn Stream>, String> {
        let stream = self.connect(host, port).await?;
        let Some(protocol) = tls else { return Ok(Box::new(stream)) };
        let name = if trust.name.is_empty() { bare(host) } else { trust.name };
        let stream = self.tls.handshake(stream, name, protocol, trust.accept_any).await;
        stream.map(|stream| Box::new(stream) as Box<dyn Stream>)
    }
}

/// Splits `host:port`. An empty host means `localhost`.
///
/// # Errors
/// The port is missing or invalid.
pub fn host_and_port(address: &str) -> Result<(&str, u16), String> {
    let (host, port) =
        address.rsplit_once(':').ok_or_else(|| format!("address {address}: missing port in address (HOST:PORT)"))?;
    let port = port.parse().map_err(|_| format!("address {address}: invalid port (HOST:PORT)"))?;
    Ok((if host.is_empty() { "localhost" } else { host }, port))
}

fn bare(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}
