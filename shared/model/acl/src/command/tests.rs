//! Single cases of the rules.

use lictor_base::time::Time;
use lictor_registry::{
    command::Registration,
    model::{Index, MeshFields, Node, Service, mesh::CONNECT_PROXY},
    state::StateWithKeys,
};
use uuid::Uuid;

use super::*;
use crate::Rules;

fn node(name: &str, id: u128) -> Node {
    Node { name: name.into(), id: Some(Uuid::from_u128(id)), address: "10.0.0.1".into(), ..Node::default() }
}

#[test]
fn node_takeover_requires_write_permission() {
    let mut state = StateWithKeys::default();
    let registration = Registration { node: node("victim", 1), ..Registration::default() };
    state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
    let rules = Rules::parse(r#"node "mine" { policy = "write" }"#).unwrap();
    let rights = Rights::new([&rules], false);
    for (id, allowed) in [(1, false), (2, true)] {
        let node = node("mine", id);
        let registration = Registration { node: node.clone(), ..Registration::default() };
        let register = Command::Register(Box::new(registration));
        assert_eq!(authorize(&rights, &state, &register).is_ok(), allowed, "{register:?}");
        let put = Command::Transaction(vec![Operation::Put(CatalogRow::Node(Box::new(node)), None)]);
        assert_eq!(authorize(&rights, &state, &put).is_ok(), allowed, "{put:?}");
    }
}

#[test]
fn another_letter_case_requires_write_permission() {
    let register = |name| Command::Register(Box::new(Registration { node: node(name, 1), ..Registration::default() }));
    let mut state = StateWithKeys::default();
    state.apply(Index(1), Time(0), &register("vault"));
    assert!(authorize(&Rights::none(), &state, &register("vault")).is_ok());
    assert!(authorize(&Rights::none(), &state, &register("VAULT")).is_err());
    assert!(authorize(&Rights::all(), &state, &register("VAULT")).is_ok());
}

#[test]
fn another_locality_requires_write_permission() {
    let register = |zone| {
        let node = Node { locality: lictor_registry::model::Locality::new("r", zone), ..node("host", 1) };
        Command::Register(Box::new(Registration { node, ..Registration::default() }))
    };
    let mut state = StateWithKeys::default();
    state.apply(Index(1), Time(0), &register("a"));
    assert!(authorize(&Rights::none(), &state, &register("a")).is_ok());
    assert!(authorize(&Rights::none(), &state, &register("b")).is_err());
}

#[test]
fn a_proxy_requires_write_permission_for_its_destination() {
    let proxy = |destination: &str| {
        let mesh = MeshFields { kind: CONNECT_PROXY.into(), destination: destination.into(), ..MeshFields::default() };
        Service { node: "host".into(), id: "p".into(), name: "proxy".into(), mesh: mesh.into(), ..Service::default() }
    };
    let register = |service| {
        let registration = Registration { node: node("host", 1), service: Some(service), ..Registration::default() };
        Command::Register(Box::new(registration))
    };
    let mut state = StateWithKeys::default();
    state.apply(Index(1), Time(0), &register(proxy("web")));
    for (rules, destination, allowed) in [
        (r#"service "proxy" { policy = "write" }"#, "web", false),
        (r#"service "proxy" { policy = "write" } service "db" { policy = "read" }"#, "db", false),
        (r#"service "proxy" { policy = "write" } service "db" { policy = "write" }"#, "db", true),
        (r#"node "host" { policy = "write" }"#, "web", true),
        (r#"node "host" { policy = "write" }"#, "db", false),
    ] {
        let rights = Rights::new([&Rules::parse(rules).unwrap()], false);
        let put = Operation::Put(CatalogRow::Service(Box::new(proxy(destination))), None);
        for command in [register(proxy(destination)), Command::Transaction(vec![put])] {
            assert_eq!(authorize(&rights, &state, &command).is_ok(), allowed, "{rules}: {command:?}");
        }
    }
}
