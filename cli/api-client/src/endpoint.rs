//! The address of an agent (`HOST:PORT` with or without TLS, or a unix socket), and connections to it.
//!
//! It is independent of HTTP. Error messages use the wording of Go's `net` package, because scripts match on it:
//! `dial tcp 127.0.0.1:8500: connect: connection refused`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use hyper::http::uri::Authority;
use lictor_net::{
    outbound::{Stream, dial},
    tls::client_settings::ClientTlsSettings,
};
use lictor_sys::{
    interfaces,
    unix_sockets::{self, UnixStream},
};
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};

use crate::transport_error::TransportError;

/// Timeout for connecting, and for the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why an address is invalid.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The scheme is neither http nor https.
    #[error("unsupported scheme {0}; give an http or https address such as 127.0.0.1:8500")]
    Scheme(String),
    /// The address is not a host and a port.
    #[error("not HOST:PORT (try 127.0.0.1:8500)")]
    Form,
    /// The path of the socket is not absolute.
    #[error("invalid socket path (try unix:///run/lictor.sock)")]
    Socket,
}

/// The address of an agent.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// A host and a port.
    Tcp(Authority),
    /// A host and a port, with TLS.
    Tls(Authority, Box<ClientTlsSettings>),
    /// A unix socket.
    Unix(PathBuf),
}

impl Endpoint {
    /// Parses `HOST:PORT`, `http://HOST:PORT`, `https://HOST:PORT` or `unix:///PATH`.
    ///
    /// # Errors
    /// Another scheme, or neither a host and a port nor a path.
    pub fn parse(address: &str) -> Result<Self, AddressError> {
        let (is_tls, authority) = match address.split_once("://") {
            None => (false, address),
            Some(("http", authority)) => (false, authority),
            Some(("https", authority)) => (true, authority),
            Some(("unix", path)) if path.starts_with('/') => return Ok(Self::Unix(path.into())),
            Some(("unix", _)) => return Err(AddressError::Socket),
            Some((scheme, _)) => return Err(AddressError::Scheme(scheme.into())),
        };

        let authority: Authority = authority.trim_end_matches('/').parse().map_err(|_| AddressError::Form)?;
        let has_invalid_port = authority.port().is_none() && authority.as_str() != authority.host();
        if authority.host().is_empty() || authority.as_str().contains('@') || has_invalid_port {
            return Err(AddressError::Form);
        }
        Ok(if is_tls { Self::Tls(authority, Box::default()) } else { Self::Tcp(authority) })
    }

    /// Uses TLS with these settings. Has no effect on a unix socket.
    pub fn with_tls(self, settings: ClientTlsSettings) -> Self {
        match self {
            Self::Tcp(authority) | Self::Tls(authority, _) => Self::Tls(authority, Box::new(settings)),
            Self::Unix(path) => Self::Unix(path),
        }
    }

    /// The scheme for URLs.
    pub fn scheme(&self) -> &'static str {
        match self {
            Self::Tls(..) => "https",
            Self::Tcp(_) | Self::Unix(_) => "http",
        }
    }

    /// The value of the `Host` header. Agents ignore it on a unix socket.
    pub fn host(&self) -> &str {
        match self {
            Self::Tcp(authority) | Self::Tls(authority, _) => authority.as_str(),
            Self::Unix(_) => "localhost",
        }
    }

    /// Whether it is known to be on another host.
    pub async fn is_remote(&self) -> bool {
        let (Self::Tcp(authority) | Self::Tls(authority, _)) = self else { return false };
        let Ok(addresses) = lookup_host((bare_host(authority), 0)).await else { return false };
        let mut addresses = addresses.map(|address| address.ip().to_canonical());
        !addresses.any(|ip| ip.is_loopback() || ip.is_unspecified() || interfaces::has_address(ip))
    }

    /// Connects to the first of the host's addresses that accepts. Returns the first error if none does.
    pub async fn connect(&self) -> Result<Box<dyn Stream>, TransportError> {
        match self {
            Self::Tcp(authority) => {
                let (stream, _) = connect_tcp(authority, 80).await?;
                Ok(Box::new(stream))
            }
            Self::Tls(authority, settings) => {
                let (stream, host) = connect_tcp(authority, 443).await?;
                let secured = timeout(CONNECT_TIMEOUT, settings.connect(stream, host)).await;
                let secured = secured.map_err(|_| TransportError::TlsTimeout)?;
                Ok(Box::new(secured.map_err(|error| TransportError::Tls(error.into()))?))
            }
            Self::Unix(path) => Ok(Box::new(connect_unix(path).await?)),
        }
    }
}

fn bare_host(authority: &Authority) -> &str {
    authority.host().trim_start_matches('[').trim_end_matches(']')
}

/// Connects with TCP. Also returns the host without brackets.
async fn connect_tcp(authority: &Authority, default_port: u16) -> Result<(TcpStream, &str), TransportError> {
    let host = bare_host(authority);
    let port = authority.port_u16().unwrap_or(default_port);
    let unknown = || TransportError::NoSuchHost(host.into());
    let addresses: Vec<_> = lookup_host((host, port)).await.map_err(|_| unknown())?.collect();
    let first = addresses.first().ok_or_else(unknown)?;

    let stream = timeout(CONNECT_TIMEOUT, dial(&addresses))
        .await
        .map_err(|_| TransportError::DialTimeout { network: "tcp", address: first.to_string() })?;
    Ok((stream?, host))
}

async fn connect_unix(path: &Path) -> Result<UnixStream, TransportError> {
    match timeout(CONNECT_TIMEOUT, unix_sockets::connect(path)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(cause)) => Err(TransportError::DialUnix { path: path.into(), cause }),
        Err(_) => Err(TransportError::DialTimeout { network: "unix", address: path.display().to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        for (address, host) in [
            ("127.0.0.1:8500", "127.0.0.1:8500"),
            ("http://[::1]:1/", "[::1]:1"),
            ("http://[::1]", "[::1]"),
            ("https://a:8501", "a:8501"),
            ("unix:///run/lictor.sock", "localhost"),
        ] {
            assert_eq!(Endpoint::parse(address).unwrap().host(), host, "{address}");
        }
        for (address, part) in [
            ("ftp://a:1", "unsupported scheme ftp"),
            ("unix://relative", "invalid socket path"),
            ("user@host:1", "not HOST:PORT"),
            ("a:99999", "not HOST:PORT"),
            ("a:85OO", "not HOST:PORT"),
            ("a b", "not HOST:PORT"),
            ("", "not HOST:PORT"),
        ] {
            let error = Endpoint::parse(address).unwrap_err().to_string();
            assert!(error.contains(part), "{address}: {error}");
        }
    }

    #[tokio::test]
    async fn a_socket_that_is_not_there_is_named() {
        let failure = Endpoint::parse("unix:///nonexistent/lictor.sock").unwrap().connect().await.err().unwrap();
        assert_eq!(failure.to_string(), "dial unix /nonexistent/lictor.sock: connect: no such file or directory");
    }
}
