//! Parses a queried name. Pure: does not use the catalog.
//!
//! A name is parsed from its end: our domain, an optional datacenter (`DC` or `DC.dc`), the kind (`service`, `node`,
//! `query`, `addr`), and before it the name to look up. Letter case is ignored but preserved. Labels may contain any
//! byte, but a name that is not UTF-8 cannot be in the catalog.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::rr::Name;
use lictor_base::network::Network;
use lictor_config::dns::Settings;
use smol_str::SmolStr;

/// The labels that denote a kind.
const KINDS: [&str; 7] = ["service", "node", "addr", "query", "connect", "virtual", "ingress"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedName<'s> {
    /// The domain that the query used, which is also used in the answer.
    pub domain: &'s Name,
    /// The requested data.
    pub subject: Subject,
}

/// The kinds of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A name that exists because there are names below it: the domain itself, a datacenter, `service`, `_tcp.service`.
    Parent {
        /// `None`: the local one.
        datacenter: Option<SmolStr>,
    },
    /// `[tag.]NAME.service[.dc]` or, as in RFC 2782, `_NAME._TAG[.service][.dc]`. `PORT.port` may follow `service`.
    Service {
        name: SmolStr,
        /// Selects instances with this tag, which may contain dots.
        tag: Option<SmolStr>,
        /// Selects instances that have a port with this name, and that port.
        port: Option<SmolStr>,
        /// `None`: the local one.
        datacenter: Option<SmolStr>,
        /// Whether `service` is omitted; such a name has SRV records only.
        is_short: bool,
    },
    /// `NAME.node[.dc]`; the name may contain dots.
    Node {
        name: SmolStr,
        /// `None`: the local one.
        datacenter: Option<SmolStr>,
    },
    /// `NAME.query[.dc]` or, as in RFC 2782, `_NAME._ANYTHING.query[.dc]`.
    Query {
        /// The prepared query's name or ID; it may contain dots.
        name: SmolStr,
        /// `None`: the local one.
        datacenter: Option<SmolStr>,
    },
    /// `NAME.connect[.dc]`.
    Connect {
        /// The service whose proxies are asked for.
        name: SmolStr,
        /// `None`: the local one.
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

pub fn parse<'s>(name: &Name, settings: &'s Settings) -> ParsedName<'s> {
    let labels: Vec<&[u8]> = name.iter().collect();
    let domains = || std::iter::once(&settings.domain).chain(&settings.alt_domain);
    let ours = domains().filter_map(|domain| Some((domain, before(&labels, domain)?)));
    if let Some((domain, rest)) = ours.min_by_key(|(_, rest)| rest.len()) {
        // The alternative domain may be below the main one, or the reverse.
        let is_above = domains().any(|domain| name.zone_of(domain));
        let subject = if is_above { Subject::Parent { datacenter: None } } else { subject(rest) };
        return ParsedName { domain, subject };
    }

    let subject = match labels.as_slice() {
        [rest @ .., a, b] if is(a, "in-addr") && is(b, "arpa") => Subject::Reverse(reverse_v4(rest)),
        [rest @ .., a, b] if is(a, "ip6") && is(b, "arpa") => Subject::Reverse(reverse_v6(rest)),
        _ => Subject::Elsewhere,
    };
    ParsedName { domain: &settings.domain, subject }
}

fn is(label: &[u8], word: &str) -> bool {
    label.eq_ignore_ascii_case(word.as_bytes())
}

/// The labels before `domain`, if `labels` end with it.
fn before<'l, 'n>(labels: &'l [&'n [u8]], domain: &Name) -> Option<&'l [&'n [u8]]> {
    let rest = labels.len().checked_sub(domain.iter().count())?;
    let is_suffix = labels[rest..].iter().zip(domain.iter()).all(|(a, b)| a.eq_ignore_ascii_case(b));
    is_suffix.then(|| &labels[..rest])
}

fn subject(labels: &[&[u8]]) -> Subject {
    let Some(labels) = labels.iter().map(|label| std::str::from_utf8(label).ok()).collect::<Option<Vec<_>>>() else {
        return Subject::Unknown;
    };
    match labels.iter().rposition(|label| label.eq_ignore_ascii_case("port")) {
        Some(position) => {
            with_port(&labels[..position], &labels[position + 1..]).unwrap_or_else(|| without_port(&labels))
        }
        None => without_port(&labels),
    }
}

/// Parses the labels before and after `port`. `None` if that word has another meaning, such as a service's name.
fn with_port(before: &[&str], after: &[&str]) -> Option<Subject> {
    let Subject::Parent { datacenter } = without_port(after) else { return None };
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

fn without_port(labels: &[&str]) -> Subject {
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
    Subject::Query { name, datacenter }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> Settings {
        Settings {
            alt_domain: Some(lictor_config::dns::domain("a.alt.consul").expect("a domain")),
            ..Settings::default()
        }
    }

    fn subject_of(name: &str) -> Subject {
        let name = super::super::records::host_name(name).expect("a name");
        parse(&name, &settings()).subject
    }

    fn some(text: &str) -> Option<SmolStr> {
        (!text.is_empty()).then(|| SmolStr::new(text))
    }

    fn service(name: &str, tag: &str, datacenter: &str) -> Subject {
        Subject::Service {
            name: name.into(),
            tag: some(tag),
            port: None,
            datacenter: some(datacenter),
            is_short: false,
        }
    }

    fn short(name: &str, tag: &str, datacenter: &str) -> Subject {
        Subject::Service { name: name.into(), tag: some(tag), port: None, datacenter: some(datacenter), is_short: true }
    }

    fn parent(datacenter: &str) -> Subject {
        Subject::Parent { datacenter: some(datacenter) }
    }

    fn node(name: &str, datacenter: &str) -> Subject {
        Subject::Node { name: name.into(), datacenter: some(datacenter) }
    }

    fn query(name: &str, datacenter: &str) -> Subject {
        Subject::Query { name: name.into(), datacenter: some(datacenter) }
    }

    #[test]
    fn a_port_is_named_after_the_service() {
        let admin = |tag, datacenter| Subject::Service {
            name: "web".into(),
            tag: some(tag),
            port: some("admin"),
            datacenter: some(datacenter),
            is_short: false,
        };
        for (name, expected) in [
            ("web.service.admin.port.consul.", admin("", "")),
            ("v1.web.service.admin.PORT.dc2.consul.", admin("v1", "dc2")),
            ("_web._tcp.service.admin.port.dc2.dc.consul.", admin("", "dc2")),
            ("service.admin.port.consul.", parent("")),
            ("admin.port.dc2.consul.", parent("dc2")),
            ("port.consul.", parent("")),
            ("port.service.consul.", service("port", "", "")),
            ("a.service.b.port.service.consul.", service("port", "a.service.b", "")),
            ("web.service.port.consul.", service("web", "", "port")),
            ("port.node.consul.", node("port", "")),
            ("a.b.c.port.consul.", Subject::Unknown),
        ] {
            assert_eq!(subject_of(name), expected, "{name}");
        }
    }

    #[test]
    fn names_and_what_they_ask_for() {
        let v4 = |text: &str| text.parse::<IpAddr>().expect("an address");
        let six = "20010db8000000000000000000000004";
        let table = [
            ("consul.", parent("")),
            ("CONSUL.", parent("")),
            ("a.alt.consul.", parent("")),
            ("alt.consul.", parent("")),
            ("b.alt.consul.", Subject::Unknown),
            ("dc1.consul.", parent("dc1")),
            ("dc.consul.", parent("")),
            ("dc1.dc.consul.", parent("dc1")),
            ("dc1.cd.consul.", Subject::Unknown),
            ("a.dc1.dc.consul.", Subject::Unknown),
            ("db.service.consul.", service("db", "", "")),
            ("Db.SERVICE.Consul.", service("Db", "", "")),
            ("db.service.dc2.consul.", service("db", "", "dc2")),
            ("primary.db.service.consul.", service("db", "primary", "")),
            ("v1.2.db.service.dc1.consul.", service("db", "v1.2", "dc1")),
            ("service.service.consul.", service("service", "", "")),
            ("db.service.a.alt.consul.", service("db", "", "")),
            ("_db._tcp.service.consul.", service("db", "", "")),
            ("_db._UDP.service.consul.", service("db", "", "")),
            ("_db._primary.service.dc1.consul.", service("db", "primary", "dc1")),
            ("_db.service.consul.", service("_db", "", "")),
            ("_db._a._tcp.service.consul.", service("_tcp", "_db._a", "")),
            ("_tcp.service.consul.", parent("")),
            ("_UDP.service.dc2.consul.", parent("dc2")),
            ("service.consul.", parent("")),
            ("SERVICE.dc1.consul.", parent("dc1")),
            ("db.service.dc2.dc.consul.", service("db", "", "dc2")),
            ("primary.db.service.dc2.DC.consul.", service("db", "primary", "dc2")),
            ("db.service.dc2.ns.consul.", Subject::Unknown),
            ("db.service.dc.consul.", service("db", "", "dc")),
            ("db.service.a.b.consul.", Subject::Unknown),
            ("n1.node.consul.", node("n1", "")),
            ("n1.example.com.node.dc2.consul.", node("n1.example.com", "dc2")),
            ("n1.node.dc2.dc.consul.", node("n1", "dc2")),
            ("node.consul.", parent("")),
            ("n1.node.a.b.consul.", Subject::Unknown),
            ("0a030001.addr.dc1.consul.", Subject::Address(v4("10.3.0.1"))),
            ("0A030001.addr.consul.", Subject::Address(v4("10.3.0.1"))),
            (&format!("{six}.addr.consul."), Subject::Address(v4("2001:db8::4"))),
            ("zzz.addr.consul.", Subject::NoAddress),
            ("zzzzzzzz.addr.consul.", Subject::Unknown),
            ("+a030001.addr.consul.", Subject::Unknown),
            ("a.0a030001.addr.consul.", Subject::Unknown),
            ("0a030001.addr.dc2.dc.consul.", Subject::Address(v4("10.3.0.1"))),
            ("addr.consul.", parent("")),
            ("db.query.consul.", query("db", "")),
            ("geo.Db.query.dc2.consul.", query("geo.Db", "dc2")),
            ("_db._tcp.query.consul.", query("db", "")),
            ("_a._b._tcp.query.consul.", query("a._b", "")),
            ("_tcp.query.consul.", parent("")),
            ("query.dc2.consul.", parent("dc2")),
            ("db.query.a.b.consul.", Subject::Unknown),
            ("db.connect.consul.", Subject::Connect { name: "db".into(), datacenter: None }),
            ("a.db.connect.consul.", Subject::Unknown),
            ("connect.consul.", parent("")),
            ("db.virtual.consul.", Subject::Unknown),
            ("example.com.", Subject::Elsewhere),
            ("notconsul.", Subject::Elsewhere),
            (".", Subject::Elsewhere),
        ];
        for (name, want) in table {
            assert_eq!(subject_of(name), want, "{name}");
        }
    }

    #[test]
    fn rfc_2782_names_may_omit_service() {
        let table = [
            ("_db._tcp.consul.", short("db", "", "")),
            ("_db._primary.dc2.consul.", short("db", "primary", "dc2")),
            ("_db._tcp.dc2.dc.consul.", short("db", "", "dc2")),
            ("_tcp.consul.", parent("")),
            ("_tcp.dc2.consul.", parent("dc2")),
            ("_db._tcp.a.b.consul.", Subject::Unknown),
        ];
        for (name, want) in table {
            assert_eq!(subject_of(name), want, "{name}");
        }
    }

    #[test]
    fn reverse_names() {
        let network = |text: &str| Subject::Reverse(Some(text.parse().expect("a network")));
        let reverse_six = format!("4.{}8.b.d.0.1.0.0.2.ip6.arpa.", "0.".repeat(23));
        let table = [
            ("1.0.3.10.in-addr.arpa.", network("10.3.0.1/32")),
            ("1.0.3.10.IN-ADDR.ARPA.", network("10.3.0.1/32")),
            ("0.3.10.in-addr.arpa.", network("10.3.0.0/24")),
            ("in-addr.arpa.", network("0.0.0.0/0")),
            ("1.1.0.3.10.in-addr.arpa.", Subject::Reverse(None)),
            ("256.0.3.10.in-addr.arpa.", Subject::Reverse(None)),
            ("+1.0.3.10.in-addr.arpa.", Subject::Reverse(None)),
            (&reverse_six, network("2001:db8::4/128")),
            (&reverse_six[2..], network("2001:db8::/124")),
            ("8.b.d.0.1.0.0.2.ip6.arpa.", network("2001:db8::/32")),
            ("10.8.b.d.0.1.0.0.2.ip6.arpa.", Subject::Reverse(None)),
            ("ip6.arpa.", network("::/0")),
        ];
        for (name, want) in table {
            assert_eq!(subject_of(name), want, "{name}");
        }
    }

    #[test]
    fn the_longer_domain_wins() {
        let settings = settings();
        let name = super::super::records::host_name("db.service.a.alt.consul").expect("a name");
        assert_eq!(Some(parse(&name, &settings).domain), settings.alt_domain.as_ref());
    }

    #[test]
    fn labels_that_are_no_text_are_in_no_catalog() {
        let name = Name::from_labels([&b"\xff"[..], b"service", b"consul"]).expect("a name");
        assert_eq!(parse(&name, &Settings::default()).subject, Subject::Unknown);
    }
}
