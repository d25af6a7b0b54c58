//! The errors of connections and requests. They have the wording of Go's client, which people search for:
//! `Get "http://127.0.0.1:80/": dial tcp 127.0.0.1:80: connect: connection refused`.

use std::{fmt::Display, net::IpAddr};

use http::Method;

use super::{DialError, proxy::TunnelError, tls::HandshakeError};
use crate::resolve::ResolveError;

/// A host has no address.
#[derive(Debug, thiserror::Error)]
#[error("lookup {host}: {cause}")]
pub struct LookupError {
    pub host: String,
    pub cause: ResolveError,
}

/// An address may not be reached.
#[derive(Debug, thiserror::Error)]
#[error("{0} is outside agentless.networks")]
pub struct OutsideNetworks(pub IpAddr);

/// The step at which a connection has failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("dial tcp: {0}")]
    Lookup(LookupError),
    #[error("dial tcp: {0}")]
    Outside(#[from] OutsideNetworks),
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The connection to the proxy itself.
    #[error("proxyconnect tcp: {0}")]
    Proxy(Box<Self>),
    #[error("proxy {proxy}: {cause} (to connect directly, add {host} to NO_PROXY)")]
    Tunnel { proxy: String, host: String, cause: TunnelError },
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
}

/// A request has no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} {url:?}: {reason}", capitalized(.method))]
pub struct RequestError {
    method: Method,
    url: String,
    reason: String,
}

impl RequestError {
    /// `url` must not show a password or the values of its query.
    pub fn new(method: &Method, url: &dyn Display, reason: &dyn Display) -> Self {
        Self { method: method.clone(), url: url.to_string(), reason: reason.to_string() }
    }

    pub fn timeout(method: &Method, url: &dyn Display) -> Self {
        Self::new(method, url, &"context deadline exceeded (Client.Timeout exceeded while awaiting headers)")
    }
}

fn capitalized(method: &Method) -> String {
    let (first, rest) = method.as_str().split_at(1);
    format!("{first}{}", rest.to_ascii_lowercase())
}
