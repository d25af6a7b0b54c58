//! Names that exist because there are names below them. The response must be NOERROR without data, so that resolvers
//! that query label by label continue (RFC 8020, RFC 9156).

use hickory_proto::op::ResponseCode;
use lictor_registry::{
    command::QueryCommand,
    model::{MeshFields, PreparedQuery, ServiceQuery},
};
use uuid::Uuid;

use super::*;

fn catalog() -> State {
    let mut catalog = Catalog::default();
    let service = |id: &str, address: &str| Service {
        id: id.into(),
        name: id.into(),
        address: address.into(),
        port: 80,
        tags: vec!["Blue".into(), "v1.2".into()],
        mesh: MeshFields { is_native: true, ..MeshFields::default() }.into(),
        ..Service::default()
    };
    let node = |name: &str, address: &str| Node { name: name.into(), address: address.into(), ..Node::default() };
    for (node, service) in [
        (node("host-1.Rack-2.example", "10.3.0.1"), service("api", "10.4.0.1")),
        (node("six", "2001:db8::6"), service("web", "")),
    ] {
        catalog.put(Registration { node, service: Some(service), ..Registration::default() });
    }
    let query = PreparedQuery {
        id: Uuid::from_u128(1),
        name: "geo.api".into(),
        service: ServiceQuery { service: "api".into(), ..ServiceQuery::default() },
        ..PreparedQuery::default()
    };
    super::apply(&mut catalog.state, &Command::Query(QueryCommand::Create(Box::new(query))));
    catalog.state
}

/// Names with records, each with an existing record type.
const EXISTING: [(&str, RecordType); 16] = [
    ("web.connect.dc1.consul.", RecordType::AAAA),
    ("api.service.consul.", RecordType::A),
    ("blue.API.service.DC1.Consul.", RecordType::A),
    ("v1.2.api.service.consul.", RecordType::SRV),
    ("v1.2.api.service.dc1.dc.consul.", RecordType::A),
    ("_api._tcp.service.consul.", RecordType::SRV),
    ("_api._blue.service.dc1.consul.", RecordType::SRV),
    ("_api._udp.consul.", RecordType::SRV),
    ("_api._blue.dc1.dc.consul.", RecordType::SRV),
    ("host-1.rack-2.example.node.consul.", RecordType::A),
    ("six.node.dc1.dc.consul.", RecordType::AAAA),
    ("geo.api.query.consul.", RecordType::A),
    ("_geo.api._tcp.query.dc1.consul.", RecordType::SRV),
    ("0a030001.addr.dc1.consul.", RecordType::A),
    ("1.0.3.10.in-addr.arpa.", RecordType::PTR),
    ("1.0.4.10.in-addr.arpa.", RecordType::PTR),
];

#[test]
fn every_name_above_an_existing_one_exists() {
    let state = catalog();
    let settings = Settings::default();
    let reverse_six = format!("6.{}8.b.d.0.1.0.0.2.ip6.arpa.", "0.".repeat(23));
    for (text, kind) in EXISTING.into_iter().chain([(reverse_six.as_str(), RecordType::PTR)]) {
        let found = lookup(&state, &settings, text, kind);
        assert!(!found.answers.is_empty(), "{text}");
        let mut name = Name::from_ascii(text).unwrap();
        let is_reverse = text.ends_with("arpa.");
        while name.iter().count() >= if is_reverse { 2 } else { 1 } {
            for kind in [RecordType::A, RecordType::TXT, RecordType::SRV, RecordType::AAAA] {
                let got = lookup(&state, &settings, &name.to_string(), kind);
                assert_eq!(got.metadata.response_code, ResponseCode::NoError, "{name} {kind}");
                assert!(got.metadata.authoritative, "{name} {kind}");
                let soa = got.authorities.iter().filter(|record| record.record_type() == RecordType::SOA).count();
                let has_records = got.answers.len() + got.additionals.len() > 0;
                assert_eq!(soa, usize::from(!is_reverse && !has_records), "{name} {kind}");
            }
            name = name.base_name();
        }
    }
}

#[test]
fn names_with_nothing_below_do_not_exist() {
    let state = catalog();
    let settings = Settings::default();
    for name in [
        "none.consul.",
        "none.service.consul.",
        "_none.service.consul.",
        "_.service.consul.",
        "_none._tcp.service.consul.",
        "none.api.service.consul.",
        "1.api.service.consul.",
        "2.web.none.service.consul.",
        "api.service.none.consul.",
        "_api._none.consul.",
        "rack.example.node.consul.",
        "none.node.consul.",
        "db.query.consul.",
        "db.connect.consul.",
        "virtual.consul.",
    ] {
        for kind in [RecordType::A, RecordType::SRV] {
            let got = lookup(&state, &settings, name, kind);
            assert_eq!((got.metadata.response_code, got.authorities.len()), (ResponseCode::NXDomain, 1), "{name}");
        }
    }
    let got = lookup(&state, &settings, "4.10.10.in-addr.arpa.", RecordType::A);
    assert_eq!(got.metadata.response_code, ResponseCode::NXDomain);
}

#[test]
fn parents_exist_before_the_first_snapshot() {
    for name in ["consul.", "service.consul.", "_tcp.service.dc1.consul."] {
        let got = lookup(&State::default(), &Settings::default(), name, RecordType::A);
        assert_eq!(got.metadata.response_code, ResponseCode::NoError, "{name}");
    }
}

#[test]
fn a_c_library_continues_its_search_after_a_name_without_records() {
    let state = catalog();
    for name in ["example.node.consul.", "2.api.service.consul.", "api.query.consul.", "dc1.consul.", "service.consul."]
    {
        for (asks_recursively, expected) in [(true, ResponseCode::NXDomain), (false, ResponseCode::NoError)] {
            let mut message = question(name, RecordType::A);
            message.metadata.recursion_desired = asks_recursively;
            let (got, _) = ask(&state, &Settings::default(), &message, Transport::Udp);
            assert_eq!(got.metadata.response_code, expected, "{name}");
        }
    }
    // NXDOMAIN for one type would make it discard the other.
    let (got, _) =
        ask(&state, &Settings::default(), &question("api.service.consul.", RecordType::AAAA), Transport::Udp);
    assert_eq!(got.metadata.response_code, ResponseCode::NoError);
}
