//! Hosts with several addresses, and services with their own addresses.

use lictor_registry::model::ServiceAddress;

use super::*;

/// Registers a service on its own node, with tagged addresses for both.
fn put(catalog: &mut Catalog, name: &str, [node, service]: [(&str, &[(&str, &str)]); 2]) {
    let tag = |(network, address): &(&str, &str)| ((*network).into(), (*address).into());
    let service_tag = |(network, address): &(&str, &str)| {
        ((*network).into(), ServiceAddress { address: (*address).into(), port: 81 })
    };
    catalog.put(Registration {
        node: Node {
            name: format!("{name}-node").into(),
            address: node.0.into(),
            tagged_addresses: node.1.iter().map(tag).collect(),
            ..Node::default()
        },
        service: Some(Service {
            id: name.into(),
            name: name.into(),
            address: service.0.into(),
            port: 80,
            tagged_addresses: service.1.iter().map(service_tag).collect(),
            ..Service::default()
        }),
        ..Registration::default()
    });
}

#[test]
fn the_address_that_fits_the_question_is_given() {
    let mut catalog = Catalog::default();
    let both: &[_] = &[("lan", "10.0.0.6"), ("lan_ipv4", "10.0.0.6"), ("lan_ipv6", "fd00::6"), ("wan_ipv6", "fd00::9")];
    put(&mut catalog, "bare", [("10.0.0.6", both), ("", &[])]);
    put(&mut catalog, "dual", [("10.0.0.6", both), ("", &[("lan_ipv4", "10.0.0.7"), ("lan_ipv6", "fd00::7")])]);
    put(&mut catalog, "four", [("10.0.0.6", both), ("10.0.0.8", &[("lan_ipv4", "10.0.0.8")])]);
    put(&mut catalog, "same", [("10.0.0.1", &[("lan_ipv4", "10.0.0.1")]), ("10.0.0.1", &[])]);
    put(&mut catalog, "self", [("10.0.0.2", &[]), ("SELF.service.consul", &[])]);
    put(&mut catalog, "named", [("10.0.0.3", &[]), ("same.service.consul.", &[])]);
    put(&mut catalog, "far", [("10.0.0.3", &[]), ("web.example.com", &[])]);
    put(&mut catalog, "lost", [("10.0.0.3", &[]), ("none.service.consul", &[])]);
    let six = |last: &str| format!("fd00000000000000000000000000000{last}.addr.dc1.consul.");
    let glued = |last: &str| {
        let name = six(last);
        (format!("SRV 1 1 80 {name}"), format!("{name} 0 AAAA fd00::{last}"))
    };
    let six_6 = glued("6");
    let six_7 = glued("7");
    let table: &[(&str, RecordType, &[&str], &[&str])] = &[
        ("bare.service.consul.", RecordType::A, &["A 10.0.0.6"], &[]),
        ("bare.service.consul.", RecordType::AAAA, &["AAAA fd00::6"], &[]),
        ("bare.service.consul.", RecordType::ANY, &["AAAA fd00::6"], &[]),
        ("bare.service.consul.", RecordType::SRV, &[&six_6.0], &[&six_6.1]),
        ("bare-node.node.consul.", RecordType::A, &["A 10.0.0.6"], &[]),
        ("bare-node.node.consul.", RecordType::AAAA, &["AAAA fd00::6"], &[]),
        ("bare-node.node.consul.", RecordType::ANY, &["AAAA fd00::6"], &[]),
        ("dual.service.consul.", RecordType::A, &["A 10.0.0.7"], &[]),
        ("dual.service.consul.", RecordType::AAAA, &["AAAA fd00::7"], &[]),
        ("dual.service.consul.", RecordType::SRV, &[&six_7.0], &[&six_7.1]),
        // A service with its own address does not use the node's addresses.
        ("four.service.consul.", RecordType::A, &["A 10.0.0.8"], &[]),
        ("four.service.consul.", RecordType::AAAA, &[], &[]),
        (
            "same.service.consul.",
            RecordType::SRV,
            &["SRV 1 1 80 0a000001.addr.dc1.consul."],
            &["0a000001.addr.dc1.consul. 0 A 10.0.0.1"],
        ),
        ("self.service.consul.", RecordType::A, &["A 10.0.0.2"], &[]),
        (
            "self.service.consul.",
            RecordType::SRV,
            &["SRV 1 1 80 self-node.node.dc1.consul."],
            &["self-node.node.dc1.consul. 0 A 10.0.0.2"],
        ),
        (
            "named.service.consul.",
            RecordType::SRV,
            &["SRV 1 1 80 same.service.consul."],
            &["same.service.consul. 0 A 10.0.0.1"],
        ),
        ("far.service.consul.", RecordType::SRV, &["SRV 1 1 80 web.example.com."], &[]),
        ("lost.service.consul.", RecordType::SRV, &["SRV 1 1 80 none.service.consul."], &[]),
    ];
    for (name, kind, answers, additionals) in table {
        let got = lookup(&catalog.state, &Settings::default(), name, *kind);
        let answers: Vec<String> = answers.iter().map(|data| format!("{name} 0 {data}")).collect();
        assert_eq!((texts(&got.answers), texts(&got.additionals)), (answers, texts_of(additionals)), "{name} {kind}");
    }
}

fn texts_of(records: &[&str]) -> Vec<String> {
    records.iter().map(|record| (*record).to_owned()).collect()
}

#[test]
fn an_answer_with_the_address_of_another_service_follows_it() {
    let mut catalog = Catalog::default();
    put(&mut catalog, "named", [("10.0.0.3", &[]), ("web.service.consul", &[])]);
    let packet = with_edns(question("named.service.consul.", RecordType::SRV), 4096).to_vec().unwrap();
    let mut ready = DnsResponseCache::seeded(1);
    for address in ["10.0.0.1", "10.0.0.2"] {
        put(&mut catalog, "web", [(address, &[]), ("", &[])]);
        let state = std::sync::Arc::new(catalog.state.clone());
        for _ in 0..5 {
            let mut reply = Vec::new();
            assert!(ready.answer_packet(&packet, &state, &Settings::default(), &mut reply));
            let got = Message::from_vec(&reply).unwrap();
            assert_eq!(texts(&got.additionals), [format!("web.service.consul. 0 A {address}")]);
        }
    }
}
