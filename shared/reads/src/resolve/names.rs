//! The grammar of names, for DNS, the service proxy and xDS. Pure: does not use the catalog.
//!
//! A name is parsed from its end: our domain, an optional datacenter (`DC` or `DC.dc`), the kind (`service`, `node`,
//! `query`, `addr`), and before it the name to look up. Letter case is ignored but preserved. Labels may contain any
//! byte, but a name that is not UTF-8 cannot be in the catalog.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use lictor_base::network::Network;
use smol_str::SmolStr;

use crate::Question;

/// The labels that denote a kind.
const KINDS: [&str; 7] = ["service", "node", "addr", "query", "connect", "virtual", "ingress"];

/// The kinds of names. A `datacenter` is `None` for the local one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A name that exists because there are names below it: the domain itself, a datacenter, `service`, `_tcp.service`.
    Parent { datacenter: Option<SmolStr> },
    /// `[tag.]NAME.service[.dc]` or, as in RFC 2782, `_NAME._TAG[.service][.dc]`. `PORT.port` may follow `service`.
    Service {
        name: SmolStr,
        /// Selects instances with this tag, which may contain dots.
        tag: Option<SmolStr>,
        /// Selects instances that have a port with this name, and that port.
        port: Option<SmolStr>,
        datacenter: Option<SmolStr>,
        /// Whether `service` is omitted; such a name has SRV records only.
        is_short: bool,
    },
    /// `NAME.node[.dc]`; the name may contain dots.
    Node { name: SmolStr, datacenter: Option<SmolStr> },
    /// `NAME.query[.dc]` or, as in RFC 2782, `_NAME._ANYTHING.query[.dc]`.
    Query {
        /// The prepared query's name or ID; it may contain dots.
        name: SmolStr,
        datacenter: Option<SmolStr>,
    },
    /// `NAME.connect[.dc]`.
    Connect {
        /// The service whose proxies are asked for.
        name: SmolStr,
        datacenter: Option<SmolStr>,
    },
    /// `HEX.addr[.dc]`: an address as 8 or 32 hexadecimal digits.
    Address(IpAddr),
    /// `TEXT.addr[.dc]` where the text does not have the length of an address.
    NoAddress,
    /// A name under `in-addr.arpa` or `ip6.arpa`, with the address or the network that it denotes.
    Reverse(Option<Network>),
    /// A name in our domain that cannot exist.
    Unknown,
    /// A name outside our domains.
    Elsewhere,
}

impl Subject {
    /// Parses the labels before our domain. The name of the own datacenter counts as none.
    pub fn in_domain(labels: &[&[u8]], own_datacenter: &str) -> Self {
        let Some(labels) = labels.iter().map(|label| std::str::from_utf8(label).ok()).collect::<Option<Vec<_>>>()
        else {
            return Self::Unknown;
        };
        let port = labels.iter().rposition(|label| label.eq_ignore_ascii_case("port"));
        let with_port =
            port.and_then(|position| with_port(&labels[..position], &labels[position + 1..], own_datacenter));
        with_port.unwrap_or_else(|| without_port(&labels, own_datacenter))
    }

    /// Parses a name outside our domains.
    pub fn outside_domain(labels: &[&[u8]]) -> Self {
        let is = |label: &[u8], word: &str| label.eq_ignore_ascii_case(word.as_bytes());
        match labels {
            [rest @ .., a, b] if is(a, "in-addr") && is(b, "arpa") => Self::Reverse(reverse_v4(rest)),
            [rest @ .., a, b] if is(a, "ip6") && is(b, "arpa") => Self::Reverse(reverse_v6(rest)),
            _ => Self::Elsewhere,
        }
    }

    /// The question, if the name stands for instances.
    pub fn question(&self) -> Option<Question<'static>> {
        let (question, datacenter) = match self {
            Self::Service { name, tag, port, datacenter, .. } => {
                let tags = tag.iter().cloned().collect();
                (Question { tags, port: port.clone(), ..Question::service(name.clone()) }, datacenter)
            }
            Self::Connect { name, datacenter } => {
                (Question { wants_proxies: true, has_policies: false, ..Question::service(name.clone()) }, datacenter)
            }
            Self::Query { name, datacenter } => (Question::query(name.clone()), datacenter),
            _ => return None,
        };
        Some(Question { datacenter: datacenter.clone(), ..question })
    }
}

/// Parses the labels before and after `port`. `None` if that word has another meaning, such as a service's name.
fn with_port(before: &[&str], after: &[&str], own_datacenter: &str) -> Option<Subject> {
    let Subject::Parent { datacenter } = without_port(after, own_datacenter) else { return None };
    if after.first().is_some_and(|label| kind(label).is_some() || label.starts_with('_')) {
        return None;
    }
    let is_service = |label: &str| kind(label) == Some("service");
    match before {
        [_, .., word, port] if is_service(word) => {
            let subject = service(&before[..before.len() - 2], datacenter, false);
            let Subject::Service { name, tag, datacenter, is_short, .. } = subject else { return Some(subject) };
            Some(Subject::Service { name, tag, port: Some(SmolStr::new(port)), datacenter, is_short })
        }
        // A datacenter may be called `port`.
        [.., last] if kind(last).is_some() || last.starts_with('_') => None,
        [] | [_] => Some(Subject::Parent { datacenter }),
        [word, _] if is_service(word) => Some(Subject::Parent { datacenter }),
        _ => None,
    }
}

fn kind(label: &str) -> Option<&'static str> {
    KINDS.into_iter().find(|kind| label.eq_ignore_ascii_case(kind))
}

fn without_port(labels: &[&str], own_datacenter: &str) -> Subject {
    let position = labels.iter().rposition(|label| label.starts_with('_') || kind(label).is_some());
    let (named, after) = labels.split_at(position.map_or(0, |position| position + 1));
    let datacenter = match (named, after) {
        (_, []) => None,
        // The parent of `DC.dc`.
        ([], [word]) if word.eq_ignore_ascii_case("dc") => None,
        (_, [datacenter]) => Some(SmolStr::new(datacenter)),
        (_, [datacenter, word]) if word.eq_ignore_ascii_case("dc") => Some(SmolStr::new(datacenter)),
        _ => return Subject::Unknown,
    };
    let datacenter = datacenter.filter(|name| !name.eq_ignore_ascii_case(own_datacenter));

    let Some((last, name_labels)) = named.split_last() else { return Subject::Parent { datacenter } };
    match kind(last) {
        None => service(named, datacenter, true),
        Some("service" | "node" | "addr" | "query" | "connect") if name_labels.is_empty() => {
            Subject::Parent { datacenter }
        }
        Some("service") => service(name_labels, datacenter, false),
        Some("node") => Subject::Node { name: joined(name_labels), datacenter },
        Some("query") => query(name_labels, datacenter),
        Some("addr") => address(name_labels),
        Some("connect") => match name_labels {
            [name] => Subject::Connect { name: SmolStr::new(name), datacenter },
            _ => Subject::Unknown,
        },
        // Other names for a service mesh, which Lictor does not support.
        Some(_) => Subject::Unknown,
    }
}

fn service(name_labels: &[&str], datacenter: Option<SmolStr>, is_short: bool) -> Subject {
    let (name, tag) = match name_labels {
        [protocol] if is_protocol(protocol) => return Subject::Parent { datacenter },
        [name, tag] if name.starts_with('_') && tag.starts_with('_') => {
            (SmolStr::new(&name[1..]), (!is_protocol(tag)).then(|| SmolStr::new(&tag[1..])))
        }
        [tag @ .., name] => (SmolStr::new(name), (!tag.is_empty()).then(|| joined(tag))),
        [] => return Subject::Unknown,
    };
    Subject::Service { name, tag, port: None, datacenter, is_short }
}

fn query(name_labels: &[&str], datacenter: Option<SmolStr>) -> Subject {
    let name = match name_labels {
        [protocol] if is_protocol(protocol) => return Subject::Parent { datacenter },
        [name @ .., protocol] if !name.is_empty() && name[0].starts_with('_') && protocol.starts_with('_') => {
            SmolStr::new(&joined(name)[1..])
        }
        _ => joined(name_labels),
    };
    // Resolvers may change the case of a name at random, but the expression of a template depends on it.
    Subject::Query { name: name.to_ascii_lowercase().into(), datacenter }
}

/// Whether the label matches any tag in an RFC 2782 name.
fn is_protocol(label: &str) -> bool {
    ["_tcp", "_udp"].iter().any(|protocol| label.eq_ignore_ascii_case(protocol))
}

fn joined(labels: &[&str]) -> SmolStr {
    match labels {
        [label] => SmolStr::new(label),
        _ => labels.join(".").into(),
    }
}

fn address(name_labels: &[&str]) -> Subject {
    let [digits] = name_labels else { return Subject::Unknown };
    let is_number = digits.bytes().all(|b| b.is_ascii_hexdigit());
    let ip: Option<IpAddr> = match digits.len() {
        8 => u32::from_str_radix(digits, 16).ok().map(|number| Ipv4Addr::from(number).into()),
        32 => u128::from_str_radix(digits, 16).ok().map(|number| Ipv6Addr::from(number).into()),
        _ => return Subject::NoAddress,
    };
    // Check the digits: the parser would accept a sign.
    ip.filter(|_| is_number).map_or(Subject::Unknown, Subject::Address)
}

/// Parses octets in decimal, last first (RFC 1035, section 3.5).
fn reverse_v4(labels: &[&[u8]]) -> Option<Network> {
    let mut octets = [0; 4];
    for (position, label) in labels.iter().rev().enumerate() {
        let text = std::str::from_utf8(label).ok()?;
        *octets.get_mut(position)? = text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok()).flatten()?;
    }
    Some(Network::new(Ipv4Addr::from(octets).into(), 8 * u8::try_from(labels.len()).ok()?))
}

/// Parses nibbles in hexadecimal, last first (RFC 3596, section 2.5).
fn reverse_v6(labels: &[&[u8]]) -> Option<Network> {
    let mut octets = [0; 16];
    for (position, label) in labels.iter().rev().enumerate() {
        let [digit] = label else { return None };
        let nibble = u8::try_from(char::from(*digit).to_digit(16)?).ok()?;
        *octets.get_mut(position / 2)? |= if position % 2 == 0 { nibble << 4 } else { nibble };
    }
    Some(Network::new(Ipv6Addr::from(octets).into(), 4 * u8::try_from(labels.len()).ok()?))
}
