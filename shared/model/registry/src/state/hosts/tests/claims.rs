//! From level 5 on, only a decision ends a host, and its node ID is its own.

use super::*;
use crate::model::{HostStatus, SERVER_SERVICE, Service};

fn register(node: &Node, service: Option<Service>) -> Command {
    Command::Register(Box::new(Registration { node: node.clone(), service, ..Registration::default() }))
}

fn service(name: &str) -> Option<Service> {
    Some(Service { id: name.into(), name: name.into(), ..Service::default() })
}

/// A registry whose host `db` has shut down.
fn with_absent_host() -> (Registry, Machine) {
    let mut registry = Registry::at(ClusterLevel::V5);
    let host = registry.join("db", 1);
    registry.deregister("db");
    let id = registry.state.current_host("db").unwrap().id.clone();
    registry.write(HostCommand::NotePresence(id)).unwrap();
    (registry, host)
}

fn external(node: &Node) -> Node {
    Node { meta: [(EXTERNAL_NODE.into(), "true".into())].into(), ..node.clone() }
}

#[test]
fn only_an_explicit_claim_ends_a_host_and_only_the_host_delays_its_expiry() {
    let own = Machine::new("db", 1).node();
    let other = Machine::new("DB", 2).node();
    let by_name = Node { id: None, address: "db.example".into(), ..own.clone() };

    for (case, nodes, cause, has_its_token, expected) in [
        ("a deployment with its DNS name", vec![by_name.clone()], Cause::Request, false, "absent"),
        ("a deployment with its ID", vec![own.clone()], Cause::Request, false, "absent"),
        (
            "an external node at its address",
            vec![external(&Node { id: None, ..own.clone() })],
            Cause::Request,
            false,
            "absent",
        ),
        ("an external node", vec![external(&by_name)], Cause::Request, false, "ended"),
        (
            "an external node after a deployment",
            vec![by_name.clone(), external(&by_name)],
            Cause::Request,
            false,
            "ended",
        ),
        ("another ID", vec![other.clone()], Cause::Request, false, "ended"),
        ("another agent", vec![other.clone()], Cause::Agent, false, "ended"),
        ("mere gossip", vec![other.clone()], Cause::Gossip, false, "absent"),
        ("itself, with another token", vec![own.clone()], Cause::Agent, false, "joined"),
        ("itself, with a new ID", vec![external(&other)], Cause::Agent, true, "joined"),
    ] {
        let (mut registry, host) = with_absent_host();
        let author = Author { token: host.token.filter(|_| has_its_token), ..cause.into() };
        for node in nodes {
            assert!(registry.apply(&register(&node, None).by(author.clone())), "{case}");
        }
        let status = match registry.state.current_host("db").map(|host| host.status) {
            Some(HostStatus::Absent(_)) => "absent",
            Some(_) => "joined",
            None => "ended",
        };
        assert_eq!((status, registry.accepts(&host)), (expected, expected != "ended"), "{case}");
    }
}

#[test]
fn a_host_without_a_known_id_or_address_outlasts_a_deployment_and_a_restore_of_that() {
    let mut registry = Registry::at(ClusterLevel(3));
    let deployed = register(&Node { id: None, ..Machine::new("db", 1).node() }, service("db")).by(Cause::Request);
    registry.apply(&deployed);
    let saved = registry.state.clone();
    registry.deregister("db");
    let host = registry.join("db", 1);
    registry.deregister("db");
    registry.raise(ClusterLevel::V5);

    assert!(registry.apply(&deployed) && registry.accepts(&host));
    registry.restore(&saved);
    assert!(registry.accepts(&host));
}

#[test]
fn the_id_of_an_absent_host_goes_to_no_other_name() {
    let (mut registry, mut host) = with_absent_host();
    let mut thief = Machine::new("thief", 1);
    let invitation = registry.invite(None);
    assert!(!registry.run(&thief, None, Status::Passing) && !registry.state.admits_member("thief", thief.node().id));
    assert_eq!(registry.admit(&mut thief, Some(invitation)), Err(HostError::IdOfHost("db".into())));

    // The host itself may take it along.
    assert!(registry.run(&host, host.token, Status::Passing));
    let former = host.clone();
    host.name = "renamed";
    registry.admit(&mut host, Some(invitation)).unwrap();
    assert!(!registry.accepts(&former) && registry.state.node("db").is_none());
    assert!(registry.run(&host, host.token, Status::Passing));
}

#[test]
fn hosts_that_shared_an_id_before_the_rise_keep_it() {
    let mut registry = Registry::at(ClusterLevel(4));
    registry.join("former", 1);
    registry.deregister("former");
    let renamed = registry.join("renamed", 1);
    registry.deregister("renamed");
    registry.raise(ClusterLevel::V5);
    assert!(registry.run(&renamed, renamed.token, Status::Passing));
}

#[test]
fn a_newcomer_with_the_id_of_an_absent_host_leaves_its_record() {
    let (mut registry, host) = with_absent_host();
    let mut newcomer = Machine::new("db", 1);
    let invitation = registry.invite(None);
    registry.admit(&mut newcomer, Some(invitation)).unwrap();
    assert!(registry.run(&newcomer, newcomer.token, Status::Passing));

    let applicant = registry.claim(&host, None).applicant;
    assert_eq!(registry.state.check_not_ended(&applicant, None), Err(HostError::Replaced("db".into())));
}

#[test]
fn a_removal_ends_the_rows_that_others_have_written() {
    for address in ["10.0.0.1", "db.example"] {
        let (mut registry, host) = with_absent_host();
        let mirrored = Node { id: Some(Uuid::max()), ..host.node() };
        registry.apply(&register(&mirrored, None).by(Cause::Request));
        let node = Node { id: None, address: address.into(), ..host.node() };
        registry.apply(&register(&node, service("db")).by(Cause::Request));
        let saved = registry.state.clone();

        registry.remove("db");
        assert_eq!(registry.state.node("db"), None, "{address}");
        assert!(registry.state.check_node_id("db", host.node().id).is_err());
        registry.restore(&saved);
        assert_eq!(registry.state.node("db"), None, "{address}");
    }
}

#[test]
fn no_service_makes_a_host_a_server() {
    let mut registry = Registry::at(ClusterLevel::V5);
    let host = registry.join("db", 1);
    let meta = [("raft_version".into(), "3".into())].into();
    let imitation = service(SERVER_SERVICE).map(|service| Service { meta, ..service });
    assert!(registry.apply(&register(&host.node(), imitation).by(Cause::Request)));
    assert!(registry.state.is_present(registry.state.current_host("db").unwrap()));
}
