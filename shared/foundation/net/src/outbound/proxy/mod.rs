//! Selects the proxy for a host from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, by the rules of Go's client. `tunnel`
//! connects through it.
//!
//! The matcher of hyper-util has curl's rules, which differ in ports, wildcards and leading dots.

#[cfg(test)]
mod tests;
mod tunnel;

use std::{
    env,
    net::IpAddr,
    sync::{Arc, LazyLock},
};

use lictor_base::network::Network;

pub(super) use self::tunnel::TunnelError;
use super::{HttpUrl, dial::literal_ip};

/// The default port of a SOCKS proxy.
const SOCKS_PORT: u16 = 1080;
/// Names that a proxy would take for its own host, or for its own metadata service.
const LOCAL_NAMES: [&str; 2] = ["localhost", "metadata.google.internal"];
/// The first segments of the IPv6 addresses of the metadata services of AWS and Google.
const METADATA_PREFIXES: [[u16; 2]; 2] = [[0xfd00, 0xec2], [0xfd20, 0xce]];

/// A proxy's address and credentials.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Proxy {
    /// An HTTP proxy, with or without TLS.
    Http(HttpUrl),
    /// A SOCKS 5 proxy. The URL's scheme has no meaning.
    Socks(HttpUrl),
}

impl Proxy {
    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let scheme = scheme.to_ascii_lowercase();
        if matches!(scheme.as_str(), "socks5" | "socks5h") {
            let url = HttpUrl::parse(&format!("http://{rest}")).ok()?;
            return Some(Self::Socks(url.with_default_port(SOCKS_PORT)));
        }
        HttpUrl::parse(&format!("{scheme}://{rest}")).ok().map(Self::Http)
    }
}

/// The proxy variables.
#[derive(Default)]
pub(super) struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exceptions: Vec<Exception>,
}

impl Proxies {
    /// The variables of this process.
    pub(super) fn of_process() -> Arc<Self> {
        static PROXIES: LazyLock<Arc<Proxies>> = LazyLock::new(|| Arc::new(Proxies::read(|name| env::var(name).ok())));
        PROXIES.clone()
    }

    fn read(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let value = |name: &str| {
            [name, &name.to_ascii_lowercase()].into_iter().filter_map(&lookup).find(|value| !value.is_empty())
        };
        let proxy = |variable: &str| {
            let proxy = Proxy::parse(&value(variable)?);
            if proxy.is_none() {
                // The value may have a password at an unknown place.
                tracing::warn!(variable, "ignoring an invalid proxy variable (give http://HOST:PORT)");
            }
            proxy
        };

        let exceptions = value("NO_PROXY").unwrap_or_default().to_ascii_lowercase();
        let exceptions = exceptions.split(',').filter_map(|entry| Exception::parse(entry.trim())).collect();
        Self { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), exceptions }
    }

    pub(super) fn for_http(&self, host: &str, port: u16) -> Option<&Proxy> {
        self.http.as_ref().filter(|_| !self.is_direct(host, port))
    }

    pub(super) fn for_https(&self, host: &str, port: u16) -> Option<&Proxy> {
        self.https.as_ref().filter(|_| !self.is_direct(host, port))
    }

    fn is_direct(&self, host: &str, port: u16) -> bool {
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        let ip = literal_ip(host).map(|ip| ip.to_canonical());
        let is_excepted = |exception: &Exception| {
            exception.port.is_none_or(|excepted| excepted == port) && exception.hosts.contain(&name, ip)
        };
        LOCAL_NAMES.contains(&name.as_str()) || ip.is_some_and(is_local) || self.exceptions.iter().any(is_excepted)
    }
}

/// Whether an address means something else on the proxy's host. A metadata service would return the proxy's credentials.
fn is_local(ip: IpAddr) -> bool {
    let is_on_link = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => {
            ip.is_unicast_link_local() || METADATA_PREFIXES.iter().any(|prefix| ip.segments().starts_with(prefix))
        }
    };
    is_on_link || ip.is_loopback() || ip.is_unspecified()
}

/// An entry of `NO_PROXY`.
struct Exception {
    hosts: Hosts,
    /// `None`: all ports.
    port: Option<u16>,
}

impl Exception {
    fn parse(entry: &str) -> Option<Self> {
        let has_port = |(host, _): &(&str, &str)| host.ends_with(']') || !host.contains(':');
        match entry.rsplit_once(':').filter(has_port) {
            Some((host, port)) => Some(Self { hosts: Hosts::parse(host)?, port: Some(port.parse().ok()?) }),
            None => Some(Self { hosts: Hosts::parse(entry)?, port: None }),
        }
    }
}

enum Hosts {
    All,
    Network(Network),
    /// A name and its subdomains.
    Domain(String),
    /// Only the subdomains of a name.
    Subdomains(String),
}

impl Hosts {
    fn parse(text: &str) -> Option<Self> {
        if let Some(network) = text.parse().ok().or_else(|| literal_ip(text).map(Network::from)) {
            return Some(Self::Network(network));
        }
        match text.trim_end_matches('.') {
            "" => None,
            "*" => Some(Self::All),
            name => Some(match name.trim_start_matches('*').strip_prefix('.') {
                Some(parent) => Self::Subdomains(parent.into()),
                None => Self::Domain(name.into()),
            }),
        }
    }

    /// `ip` is set if the host is an address. Names are not resolved.
    fn contain(&self, name: &str, ip: Option<IpAddr>) -> bool {
        let is_below = |parent: &str| ip.is_none() && name.strip_suffix(parent).is_some_and(|rest| rest.ends_with('.'));
        match self {
            Self::All => true,
            Self::Network(network) => ip.is_some_and(|ip| network.contains(ip)),
            Self::Domain(domain) => name == domain || is_below(domain),
            Self::Subdomains(parent) => is_below(parent),
        }
    }
}
