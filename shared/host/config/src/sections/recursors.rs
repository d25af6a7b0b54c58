//! The DNS servers that resolve names outside our domains, as they are written: `[DOMAIN=][tls://]ADDRESS[:PORT][#NAME]`.

use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use hickory_proto::rr::Name;
use smol_str::SmolStr;

use super::dns;
use crate::{Listen, error::ConfigError, host::Host, layer::Partial, resolve::Resolved};

const PLAIN_PORT: u16 = 53;
/// RFC 7858, section 3.1.
const TLS_PORT: u16 = 853;

/// A DNS server that resolves names outside our domains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recursor {
    /// It is asked about the names in this domain, unless another recursor has a longer one. The root stands for all names.
    pub domain: Name,
    /// Where it listens.
    pub address: SocketAddr,
    /// The name or address that its certificate must have; `None`: it is asked without TLS.
    pub tls_name: Option<SmolStr>,
}

/// Why a text is not a recursor.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecursor {
    /// The text before `=` is not a domain.
    #[error("has no valid domain before `=` (such as corp.example=10.0.0.53, which covers all names below it)")]
    Domain,
    /// The address cannot be parsed.
    #[error("is not an IP address with an optional port (such as 10.0.0.53, 10.0.0.53:5353 or tls://10.0.0.53#NAME)")]
    Address,
    /// Nothing can be sent to the address.
    #[error("is the unspecified address (set the address of a DNS server)")]
    Unspecified,
    /// The text after `#` is not a host name, or the recursor has no TLS.
    #[error("needs `tls://` before the address and a host name after `#` (such as tls://10.0.0.53#dns.example)")]
    TlsName,
}

impl FromStr for Recursor {
    type Err = InvalidRecursor;

    fn from_str(text: &str) -> Result<Self, InvalidRecursor> {
        let (domain, server) = match text.split_once('=') {
            Some((domain, server)) => {
                (dns::domain(domain).ok().filter(|_| is_host_name(domain)).ok_or(InvalidRecursor::Domain)?, server)
            }
            None => (Name::root(), text),
        };
        let (has_tls, server) = server.strip_prefix("tls://").map_or((false, server), |rest| (true, rest));
        let (address, name) = server.split_once('#').map_or((server, None), |(address, name)| (address, Some(name)));
        let port = if has_tls { TLS_PORT } else { PLAIN_PORT };
        let without_port = |_| address.trim_matches(['[', ']']).parse().map(|ip: IpAddr| SocketAddr::new(ip, port));
        let address = address.parse().or_else(without_port).map_err(|_| InvalidRecursor::Address)?;
        if address.port() == 0 || address.ip().is_unspecified() {
            return Err(InvalidRecursor::Unspecified);
        }
        if name.is_some_and(|name| !has_tls || !is_host_name(name)) {
            return Err(InvalidRecursor::TlsName);
        }
        let tls_name = has_tls.then(|| name.map_or_else(|| address.ip().to_string().into(), SmolStr::from));
        Ok(Self { domain, address, tls_name })
    }
}

fn is_host_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    text.chars().all(is_allowed) && dns::domain(text).is_ok()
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
pub(super) fn recursors(given: &Partial, ours: &[&Name], listen: &Listen, host: Host) -> Resolved<Vec<Recursor>> {
    let mut recursors = Vec::new();
    let expanded = |text: &SmolStr| host.expand("recursors", text);
    let written = given.recursors.iter().map(expanded).collect::<Resolved<Vec<String>>>()?;
    for text in written.iter().flat_map(|text| text.split_whitespace()) {
        let problem = |why: String| ConfigError::setting("recursors", format!("{text:?} {why}"));
        let recursor = text.parse::<Recursor>().map_err(|error| problem(error.to_string()))?;
        if let Some(own) = ours.iter().find(|own| own.zone_of(&recursor.domain)) {
            return Err(problem(format!("would never be asked, because this agent answers for {own} (remove it)")));
        }
        let is_own = listen.dns.contains(&recursor.address) || listen.dns_tls.contains(&recursor.address);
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
            ("tls://::1", ".", "[::1]:853", Some("::1")),
            (
                "10.in-addr.arpa=tls://10.0.0.53:8853#dns.example",
                "10.in-addr.arpa.",
                "10.0.0.53:8853",
                Some("dns.example"),
            ),
        ] {
            let read: Recursor = text.parse().unwrap();
            assert_eq!((read.domain.to_string(), read.address.to_string()), (domain.into(), address.into()));
            assert_eq!(read.tls_name.as_deref(), tls_name);
        }
    }

    #[test]
    fn the_wrong_part_is_named() {
        for (text, expected) in [
            ("=10.0.0.53", InvalidRecursor::Domain),
            ("*.example=10.0.0.53", InvalidRecursor::Domain),
            ("example=", InvalidRecursor::Address),
            ("https://10.0.0.53", InvalidRecursor::Address),
            ("tls://dns.example", InvalidRecursor::Address),
            ("tls://10.0.0.53:0", InvalidRecursor::Unspecified),
            ("10.0.0.53#dns.example", InvalidRecursor::TlsName),
            ("tls://10.0.0.53#", InvalidRecursor::TlsName),
        ] {
            assert_eq!(text.parse::<Recursor>(), Err(expected), "{text}");
        }
    }
}
