//! The DNS servers that resolve names outside our domains, as they are written: `[DOMAIN=][tls://|https://]ADDRESS[:PORT][/PATH][#NAME]`.

use std::{io, net::SocketAddr, str::FromStr};

use hickory_proto::rr::Name;
use lictor_net::resolve::{DNS_PORT, ScopedAddress};
use smol_str::SmolStr;

use super::dns;
use crate::{Listen, error::ConfigError, host::Host, layer::Partial, resolve::Resolved};

/// RFC 7858, section 3.1.
const TLS_PORT: u16 = 853;
const HTTPS_PORT: u16 = 443;
const HTTPS_PATH: &str = "/dns-query";

/// A DNS server that resolves names outside our domains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recursor {
    /// It is asked about the names in this domain, unless another recursor has a longer one. The root stands for all names.
    pub domain: Name,
    /// Where it listens.
    pub address: SocketAddr,
    /// The interface of a link-local address.
    pub interface: Option<SmolStr>,
    /// The name or address that its certificate must have; `None`: it is asked without TLS.
    pub tls_name: Option<SmolStr>,
    /// The path of its URL, if it is asked over HTTPS.
    pub https_path: Option<SmolStr>,
}

impl From<SocketAddr> for Recursor {
    fn from(address: SocketAddr) -> Self {
        ScopedAddress::from(address).into()
    }
}

impl From<ScopedAddress> for Recursor {
    fn from(ScopedAddress { address, interface }: ScopedAddress) -> Self {
        Self { domain: Name::root(), address, interface, tls_name: None, https_path: None }
    }
}

impl Recursor {
    /// Where to send queries now. Fails while its interface is missing.
    pub fn destination(&self) -> io::Result<SocketAddr> {
        ScopedAddress { address: self.address, interface: self.interface.clone() }.destination()
    }
}

/// Why a text is not a recursor.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecursor {
    /// The text before `=` is not a domain.
    #[error("has no valid domain before `=` (such as corp.example=10.0.0.53, which covers all names below it)")]
    Domain,
    /// The address cannot be parsed.
    #[error(
        "is not an IP address with an optional port (such as 10.0.0.53, 10.0.0.53:5353, tls://10.0.0.53#NAME or https://10.0.0.53/PATH#NAME)"
    )]
    Address,
    /// Nothing can be sent to the address.
    #[error("is the unspecified address (set the address of a DNS server)")]
    Unspecified,
    /// The text after `#` is not a host name, or the recursor has no TLS.
    #[error(
        "needs `tls://` or `https://` before the address and a host name after `#` (such as tls://10.0.0.53#dns.example)"
    )]
    TlsName,
}

impl FromStr for Recursor {
    type Err = InvalidRecursor;

    fn from_str(text: &str) -> Result<Self, InvalidRecursor> {
        let (domain, server) = match text.split_once('=').filter(|(domain, _)| !domain.contains("://")) {
            Some((domain, server)) => (host_name(domain).ok_or(InvalidRecursor::Domain)?, server),
            None => (Name::root(), text),
        };
        let (server, name) = server.split_once('#').map_or((server, None), |(server, name)| (server, Some(name)));
        let has_tls = server.contains("://");
        let (address, port, path) = match server.split_once("://") {
            None => (server, DNS_PORT, None),
            Some(("tls", address)) => (address, TLS_PORT, None),
            Some(("https", rest)) => {
                let (address, path) = rest.find('/').map_or((rest, HTTPS_PATH), |slash| rest.split_at(slash));
                (address, HTTPS_PORT, Some(path))
            }
            Some(_) => return Err(InvalidRecursor::Address),
        };

        let ScopedAddress { address, interface } = parse_address(address, port).ok_or(InvalidRecursor::Address)?;
        if address.port() == 0 || address.ip().is_unspecified() {
            return Err(InvalidRecursor::Unspecified);
        }
        // The name is also the host of the URL, where an IPv6 address would need brackets.
        let needs_name = path.is_some() && address.is_ipv6();
        if name.map_or(needs_name, |name| !has_tls || host_name(name).is_none()) {
            return Err(InvalidRecursor::TlsName);
        }
        let tls_name = has_tls.then(|| name.map_or_else(|| address.ip().to_string().into(), SmolStr::from));
        Ok(Self { domain, address, interface, tls_name, https_path: path.map(SmolStr::from) })
    }
}

fn parse_address(text: &str, default_port: u16) -> Option<ScopedAddress> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(address.into());
    }
    match text.split_once("]:") {
        Some((host, port)) => ScopedAddress::parse(host.strip_prefix('[')?, port.parse().ok()?),
        None => ScopedAddress::parse(text.trim_matches(['[', ']']), default_port),
    }
}

pub(super) fn host_name(text: &str) -> Option<Name> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    dns::domain(text).ok().filter(|_| text.chars().all(is_allowed))
}

/// The order in which recursors are tried. Recursors that failed recently are always tried last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecursorStrategy {
    /// In the configured order.
    #[default]
    Sequential,
    /// In random order.
    Random,
    /// By their recent response times.
    Fastest,
}

/// The recursors, without duplicates. The agent's own DNS addresses are ignored, since queries would loop.
pub(super) fn recursors(
    given: &Partial,
    own_domains: &[&Name],
    listen: &Listen,
    host: Host,
) -> Resolved<Vec<Recursor>> {
    let mut recursors = Vec::new();
    let expanded = |text: &SmolStr| host.expand("recursors", text);
    let written = given.recursors.iter().map(expanded).collect::<Resolved<Vec<String>>>()?;
    for text in written.iter().flat_map(|text| text.split_whitespace()) {
        let problem = |why: String| ConfigError::setting("recursors", format!("{text:?} {why}"));
        let recursor = text.parse::<Recursor>().map_err(|error| problem(error.to_string()))?;
        if let Some(own) = own_domains.iter().find(|own| own.zone_of(&recursor.domain)) {
            return Err(problem(format!("would never be asked, because this agent answers for {own} (remove it)")));
        }
        let is_own =
            [&listen.dns, &listen.dns_tls, &listen.dns_https].iter().any(|own| own.contains(&recursor.address));
        if !recursors.contains(&recursor) && !is_own {
            recursors.push(recursor);
        }
    }
    Ok(recursors)
}

pub(super) fn strategy(given: &Partial) -> Resolved<RecursorStrategy> {
    match given.recursor_strategy.as_deref() {
        None | Some("sequential") => Ok(RecursorStrategy::Sequential),
        Some("random") => Ok(RecursorStrategy::Random),
        Some("fastest") => Ok(RecursorStrategy::Fastest),
        Some(other) => {
            let problem = format!("invalid strategy {other:?} (give \"sequential\", \"random\" or \"fastest\")");
            Err(ConfigError::setting("dns_config.recursor_strategy", problem))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_is_read() {
        for (text, domain, address, tls_name) in [
            ("10.0.0.53", ".", "10.0.0.53:53", None),
            ("Corp.Example.=[::1]", "corp.example.", "[::1]:53", None),
            ("fe80::53%lo", ".", "[fe80::53%1]:53", None),
            ("[fe80::53%lo]:5353", ".", "[fe80::53%1]:5353", None),
            ("tls://::1", ".", "[::1]:853", Some("::1")),
            (
                "10.in-addr.arpa=tls://10.0.0.53:8853#dns.example",
                "10.in-addr.arpa.",
                "10.0.0.53:8853",
                Some("dns.example"),
            ),
        ] {
            let read: Recursor = text.parse().unwrap();
            assert_eq!(
                (read.domain.to_string(), read.destination().unwrap().to_string()),
                (domain.into(), address.into())
            );
            assert_eq!(read.tls_name.as_deref(), tls_name);
        }
    }

    #[test]
    fn a_url_has_a_default_port_and_path() {
        for (text, port, path) in [("https://10.0.0.53", 443, "/dns-query"), ("https://[::1]:8/q?a=b#dns", 8, "/q?a=b")]
        {
            let read: Recursor = text.parse().unwrap();
            assert_eq!((read.address.port(), read.https_path.as_deref()), (port, Some(path)));
        }
    }

    #[test]
    fn the_wrong_part_is_named() {
        for (text, expected) in [
            ("=10.0.0.53", InvalidRecursor::Domain),
            ("*.example=10.0.0.53", InvalidRecursor::Domain),
            ("example=", InvalidRecursor::Address),
            ("quic://10.0.0.53", InvalidRecursor::Address),
            ("https://dns.example/dns-query", InvalidRecursor::Address),
            ("https://[::1]", InvalidRecursor::TlsName),
            ("tls://dns.example", InvalidRecursor::Address),
            ("tls://10.0.0.53:0", InvalidRecursor::Unspecified),
            ("10.0.0.53#dns.example", InvalidRecursor::TlsName),
            ("tls://10.0.0.53#", InvalidRecursor::TlsName),
        ] {
            assert_eq!(text.parse::<Recursor>(), Err(expected), "{text}");
        }
    }
}
