//! Single cases: names, races, other nodes, and the state below level 4.

use super::*;
use crate::{
    command::{CatalogRow, Operation},
    model::{HostStatus, MIRRORED_SERF_HEALTH, SERVER_SERVICE, Service},
    state::{check_host_name, hosts::admission::RESERVATION_MS},
};

const V3: ClusterLevel = ClusterLevel(3);
const V4: ClusterLevel = ClusterLevel(4);
const V5: ClusterLevel = ClusterLevel::V5;

#[test]
fn names_are_validated_and_compared_as_in_the_catalog() {
    for name in ["", " a", "a\nb", "_Agentless", "\u{212a}afka-1", "..", "a//b", &"a".repeat(129)] {
        assert!(check_host_name(name).is_err(), "{name:?}");
    }
    for level in [V4, V5] {
        let mut registry = Registry::at(level);
        let first = registry.join("BÜRO 1", 1);
        let invitation = registry.invite(Some("bÜro 1"));
        registry.admit(&mut Machine::new("büro 1", 2), Some(invitation)).unwrap();
        assert!(!registry.accepts(&first), "{level}");
    }
}

#[test]
fn of_two_claims_in_the_log_the_first_keeps_the_name_until_it_fails_to_join() {
    for invited in [None, Some("web")] {
        let mut registry = Registry::at(V4);
        let invitation = registry.invite(invited);
        // The first machine repeats its claim, because the response was lost.
        for (number, pause_ms, is_admitted) in [(1, 0, true), (2, 0, false), (1, 0, true), (2, RESERVATION_MS, true)] {
            registry.now.0 += pause_ms;
            let claim = registry.claim(&Machine::new("web", number), Some(invitation));
            assert_eq!(registry.apply(&Command::Host(HostCommand::Admit(claim))), is_admitted);
            assert_eq!(registry.state.access_tokens().count(), 3);
        }
    }
}

#[test]
fn neither_a_public_id_nor_an_introduction_takes_the_name_of_a_running_host() {
    let mut registry = Registry::at(V4);
    let host = registry.join("web", 1);
    let invitation = registry.state.current_host("web").unwrap().invitation;
    for (number, invitation) in [(1, invitation), (2, None)] {
        assert_eq!(
            registry.admit(&mut Machine::new("web", number), invitation),
            Err(HostError::NameInUse("web".into()))
        );
    }
    registry.run(&host, host.token, Status::Critical);
    registry.admit(&mut Machine::new("web", 2), None).unwrap();
    assert!(!registry.accepts(&host));
}

#[test]
fn a_host_that_has_left_ends_when_another_node_takes_its_name() {
    let register = |node: &Node, service: Option<&str>| {
        let service = service.map(|name| Service { id: name.into(), name: name.into(), ..Service::default() });
        Command::Register(Box::new(Registration { node: node.clone(), service, ..Registration::default() }))
    };
    let own = Machine::new("db", 1).node();
    let other = Machine::new("DB", 2).node();
    let external = Node { id: None, ..other.clone() };
    let deployed = Node { id: None, ..own.clone() };
    let mirrored = Node { id: other.id, ..own.clone() };
    let transaction = Command::Transaction(vec![Operation::Put(CatalogRow::Node(external.clone().into()), None)]);

    for (case, command, cause, has_its_token, stays) in [
        ("an external node", register(&external, Some("db")), Cause::Request, false, false),
        ("in a transaction", transaction, Cause::Request, false, false),
        ("another agent", register(&other, None), Cause::Agent, false, false),
        ("a server on its disk", register(&own, Some(SERVER_SERVICE)), Cause::Gossip, false, false),
        ("a deployment at its address", register(&deployed, Some("db")), Cause::Request, false, true),
        ("a mirror of its former agent", register(&mirrored, None), Cause::Request, false, true),
        ("another agent at its address", register(&mirrored, None), Cause::Agent, false, false),
        ("mere gossip", register(&other, None), Cause::Gossip, false, true),
        ("itself, with another token", register(&own, None), Cause::Agent, false, true),
        ("itself, with a new ID", register(&other, None), Cause::Agent, true, true),
        ("its service, with that ID", register(&other, Some("db")), Cause::Agent, false, true),
    ] {
        let mut registry = Registry::at(V4);
        let host = registry.join("db", 1);
        registry.deregister("db");
        assert!(registry.state.admits_member("db", own.id) && !registry.state.admits_member("DB", other.id));

        registry.apply(&command.by(Author { token: host.token.filter(|_| has_its_token), ..cause.into() }));
        assert_eq!(registry.accepts(&host), stays, "{case}");
    }
}

#[test]
fn descriptions_have_no_effect_after_the_rise() {
    let mut registry = Registry::at(V3);
    let [running, off, taken] =
        [("running", 1), ("off", 2), ("taken", 3)].map(|(name, number)| registry.join(name, number));
    registry.deregister("off");
    let token = AccessToken::clone(registry.state.access_token(off.token.unwrap()).unwrap());
    let description = format!("{}; absent since 2026-12-31T12:00:00Z", token.description).into();
    registry.put(AccessToken { description, ..token }, Presence::Present);
    registry.deregister("taken");
    registry.register_external("taken");
    let invitation = registry.invite(Some("new"));
    assert_eq!(registry.state.hosts().count(), 0);

    registry.raise(V4);
    assert_eq!([&running, &off, &taken].map(|machine| registry.accepts(machine)), [true, true, false]);
    assert!(matches!(registry.state.current_host("off").unwrap().status, HostStatus::Absent(_)));
    for token in registry.state.clone().access_tokens() {
        assert!(!token.description.contains("absent"));
        registry.put(AccessToken { description: "mine".into(), ..AccessToken::clone(token) }, Presence::Present);
    }

    registry.admit(&mut Machine::new("new", 4), Some(invitation)).unwrap();
    registry.run(&off, off.token, Status::Passing);
    for machine in [running, off] {
        let host = registry.state.current_host(machine.name).unwrap();
        assert_eq!((host.node_id, host.tokens.len()), (machine.node().id, 2));
        registry.remove(machine.name);
        assert!(!registry.accepts(&machine));
    }
}

#[test]
fn only_tokens_that_the_servers_could_have_issued_here_are_converted() {
    let mut registry = Registry { state: StateWithKeys::default(), ..Registry::at(V3) };
    let host = registry.new_token("DNS of node a, issued by auto_config");
    let invitation = AccessToken { expires: Some(Time(5)), ..registry.new_token("Invitation for node a") };
    for (token, expected) in [
        (host.clone(), true),
        (AccessToken { is_local: false, ..host.clone() }, false),
        (AccessToken { auth_method: "jwt".into(), ..host.clone() }, false),
        (AccessToken { description: format!("{}; keep it", host.description).into(), ..host }, false),
        (invitation.clone(), true),
        (AccessToken { expires: None, ..invitation.clone() }, false),
        (AccessToken { is_local: false, ..invitation.clone() }, false),
        (AccessToken { auth_method: "jwt".into(), ..invitation }, false),
    ] {
        registry.state.access.put(&AccessRow::Token(Arc::new(token.clone())));
        assert_eq!(registry.state.with_hosts().is_membership(token.accessor), expected, "{token:?}");
    }
}

#[test]
fn a_new_cluster_gets_the_latest_hosts_of_its_archives_at_any_level() {
    for (saving, restoring) in [(V3, V4), (V3, V5), (V4, V4), (V4, V5), (V5, V5)] {
        let mut lost = Registry::at(saving);
        let former = lost.join("web", 1);
        let earlier = lost.state.clone();
        lost.deregister("web");
        let successor = lost.join("web", 2);
        let invitation = lost.invite(None);

        let mut new = Registry { now: lost.now, tokens: lost.tokens, ..Registry::at(restoring) };
        for (archive, expected) in [(&earlier, [true, false]), (&lost.state, [false, true]), (&earlier, [false, true])]
        {
            new.restore(archive);
            assert_eq!([new.accepts(&former), new.accepts(&successor)], expected, "{saving} into {restoring}");
        }
        new.admit(&mut Machine::new("new", 3), Some(invitation)).unwrap();
    }
}

#[test]
fn a_host_outlasts_the_archive_of_another_cluster_with_its_name() {
    for level in [V4, V5] {
        let mut registry = Registry::at(level);
        let own = registry.join("web", 1);
        let mut other = Registry { now: registry.now, tokens: registry.tokens, ..Registry::at(level) };
        let foreign = other.join("web", 2);
        registry.restore(&other.state);
        assert_eq!([registry.accepts(&own), registry.accepts(&foreign)], [true, false], "{level}");
    }
}

#[test]
fn a_removed_host_whose_id_is_unknown_returns_neither_by_gossip_nor_by_a_restore() {
    let mut registry = Registry::at(V3);
    let host = registry.join("off", 1);
    let saved = registry.state.clone();
    registry.deregister("off");
    registry.raise(V4);
    registry.remove("off");
    assert!(!registry.state.admits_member("off", host.node().id));
    registry.restore(&saved);
    assert_eq!(registry.state.node("off"), None);
}

#[test]
fn removing_a_replaced_host_ends_its_later_invitations_and_keeps_the_other_node() {
    let mut registry = Registry::at(V4);
    let mut host = registry.join("web", 1);
    let id = registry.state.current_host("web").unwrap().id.clone();
    registry.deregister("web");
    registry.register_external("web");
    let invitation = registry.invite(Some("web"));

    registry.write(HostCommand::Remove(id)).unwrap();
    assert_eq!(registry.admit(&mut host, Some(invitation)), Err(HostError::NoInvitation));
    assert!(registry.state.node("web").is_some());
}

#[test]
fn a_general_invitation_admits_a_host_that_changes_over() {
    for (case, check, status, number, is_admitted) in [
        ("its former agent has failed", MIRRORED_SERF_HEALTH, Status::Critical, 2, true),
        ("its former agent has just stopped", MIRRORED_SERF_HEALTH, Status::Passing, 1, true),
        ("another machine runs in Consul", MIRRORED_SERF_HEALTH, Status::Passing, 2, false),
        ("an external node", "ping", Status::Critical, 1, false),
    ] {
        for level in [V4, V5] {
            let mut registry = Registry::at(level);
            let node = Node { id: None, ..Machine::new("web", 1).node() };
            let checks = vec![Check { id: check.into(), status, ..Check::default() }];
            registry.apply(&Command::Register(Box::new(Registration { node, checks, ..Registration::default() })));

            let invitation = registry.invite(None);
            let admitted = registry.admit(&mut Machine::new("web", number), Some(invitation));
            assert_eq!(admitted.is_ok(), is_admitted, "{case}, {level}");
        }
    }
}

#[test]
fn a_mirror_ends_no_host_that_is_not_yet_a_member() {
    let register = |node| Command::Register(Box::new(Registration { node, ..Registration::default() }));
    let mut registry = Registry::at(V4);
    let mut host = Machine::new("web", 1);
    let invitation = registry.invite(None);
    registry.admit(&mut host, Some(invitation)).unwrap();
    assert!(registry.apply(&register(host.node()).by(Author { token: host.token, ..Cause::Agent.into() })));

    let former = register(Node { id: None, ..Machine::new("web", 2).node() }).by(Cause::Request);
    assert!(!registry.apply(&former) && registry.state.current_host("web").is_some());
    registry.now.0 += RESERVATION_MS;
    assert!(registry.apply(&former) && registry.state.current_host("web").is_none());
}
