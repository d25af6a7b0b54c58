//! Finds our domain in a queried name. [`lictor_reads::names`] parses the rest.

use hickory_proto::rr::Name;
use lictor_config::dns::Settings;
pub use lictor_reads::names::Subject;
use lictor_reads::{Question, Target};
use lictor_registry::model::Status;

use crate::address;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedName<'s> {
    /// The domain that the query used, which is also used in the answer.
    pub domain: &'s Name,
    /// The requested data.
    pub subject: Subject,
}

pub fn parse<'s>(name: &Name, settings: &'s Settings) -> ParsedName<'s> {
    let labels: Vec<&[u8]> = name.iter().collect();
    let domains = || std::iter::once(&settings.domain).chain(&settings.alt_domain);
    let ours = domains().filter_map(|domain| Some((domain, before(&labels, domain)?)));
    if let Some((domain, rest)) = ours.min_by_key(|(_, rest)| rest.len()) {
        // The alternative domain may be below the main one, or the reverse.
        let is_above = domains().any(|domain| name.zone_of(domain));
        let subject = if is_above {
            Subject::Parent { datacenter: None }
        } else {
            Subject::in_domain(rest, &settings.datacenter)
        };
        return ParsedName { domain, subject };
    }
    ParsedName { domain: &settings.domain, subject: Subject::outside_domain(&labels) }
}

/// The question of DNS and of the service proxy, if the name stands for instances.
pub fn about_instances(subject: &Subject, settings: &Settings) -> Option<Question<'static>> {
    let mut question = subject.question()?;
    // A prepared query has its own conditions.
    if let Target::Service(_) = question.target {
        question.worst = if settings.only_passing { Status::Passing } else { Status::Warning };
        question.has_valid_address = address::is_valid;
    }
    Some(question)
}

/// The labels before `domain`, if `labels` end with it.
fn before<'l, 'n>(labels: &'l [&'n [u8]], domain: &Name) -> Option<&'l [&'n [u8]]> {
    let rest = labels.len().checked_sub(domain.iter().count())?;
    let is_suffix = labels[rest..].iter().zip(domain.iter()).all(|(a, b)| a.eq_ignore_ascii_case(b));
    is_suffix.then(|| &labels[..rest])
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use smol_str::SmolStr;

    use super::*;

    fn settings() -> Settings {
        Settings {
            alt_domain: Some(lictor_config::dns::domain("a.alt.consul").expect("a domain")),
            datacenter: "own".into(),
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
            ("db.service.OWN.consul.", service("db", "", "")),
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
            ("geo.Db.query.dc2.consul.", query("geo.db", "dc2")),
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
