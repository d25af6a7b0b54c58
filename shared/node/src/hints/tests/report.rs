//! What a host reports.

use std::{collections::HashMap, sync::Arc};

use lictor_agent::OwnHealth;
use lictor_registry::{
    model::Key,
    state::{InstanceDigest, State},
};

use super::*;
use crate::hints::{
    outages::Phase,
    report::Report,
    tag::{self, Digest},
};

fn node() -> Node {
    Node { name: "Host-1".into(), address: "10.0.0.1".into(), ..Node::default() }
}

/// Parses words of the form `ID:PORT[:TAG][:KEY=VALUE]`.
fn services(text: &str) -> Vec<Arc<Service>> {
    let service = |word: &str| {
        let parts: Vec<&str> = word.split(':').collect();
        let tags = parts[2..].iter().filter(|part| !part.contains('=')).map(|tag| (*tag).into()).collect();
        let pairs = parts[2..].iter().filter_map(|part| part.split_once('='));
        let meta = pairs.map(|(key, value)| (key.into(), value.into())).collect();
        Arc::new(Service { tags, meta, ..web(parts[0], parts[1].parse().unwrap()) })
    };
    text.split_whitespace().map(service).collect()
}

fn copy_with(rows: &[Arc<Service>]) -> State {
    let mut state = StateWithKeys::default();
    rows.iter().for_each(|row| register(&mut state, &node(), Some(row), true));
    state.without_keys()
}

fn own(healthy: &str, failing: &str) -> OwnHealth {
    OwnHealth { healthy: services(healthy), failing: services(failing), is_node_failing: false, is_whole: true }
}

/// The IDs of the rows that a reader of this tag leaves out.
fn left_out(tag: &str, rows: &[Arc<Service>]) -> String {
    let digests = tag::read::<InstanceDigest>(tag);
    let is_named = |row: &&Arc<Service>| InstanceDigest::all_of(&node(), row).iter().any(|own| digests.contains(own));
    rows.iter().filter(is_named).map(|row| row.id.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn an_endpoint_fails_if_it_has_no_healthy_instance() {
    for (what, copied, healthy, failing, expected) in [
        ("healthy", "a:1 b:2", "a:1 b:2", "", ""),
        ("critical", "a:1 b:2", "a:1", "b:2", "b"),
        ("deregistered", "a:1 b:2", "a:1", "", "b"),
        ("moved", "a:1 b:2", "a:1 b:3", "", "b"),
        ("a new ID", "a:1:v1", "new:1:v2", "", ""),
        ("a new ID, and the old one expires", "a:1:v1", "new:1:v2", "a:1:v1", ""),
        ("a new ID that fails", "a:1", "", "new:1", "a"),
        ("a new ID at another port", "a:1", "new:2", "", "a"),
        ("two equal instances", "a:1:x b:1:x", "a:1:x", "b:1:x", ""),
        ("two roles", "a:1:replica b:1:primary", "a:1:replica", "b:1:primary", "b"),
        ("a role with a new ID", "a:1:replica b:1:primary", "new:1:replica", "b:1:primary", "b"),
        ("two roles in metadata", "a:1:is=replica b:1:is=primary", "a:1:is=replica", "b:1:is=primary", "b"),
        ("two workers without a port", "a:0 b:0", "a:0", "b:0", "b"),
        ("a new ID without a port", "a:0", "new:0", "", ""),
    ] {
        let rows = services(copied);
        let tag = Report::new(node()).update(&own(healthy, failing), &copy_with(&rows), Phase::Outage);
        assert_eq!(left_out(&tag, &rows), expected, "{what}");
        assert_eq!(tag.is_empty(), expected.is_empty(), "{what}");
    }
}

#[test]
fn a_role_that_becomes_healthy_keeps_no_other() {
    let rows = services("p:1:primary r:1:replica");
    let mut copy = StateWithKeys::default();
    register(&mut copy, &node(), Some(&rows[0]), true);
    register(&mut copy, &node(), Some(&rows[1]), false);
    for failing in ["", "p:1:primary"] {
        let tag = Report::new(node()).update(&own("r:1:replica", failing), &copy, Phase::Outage);
        assert_eq!(left_out(&tag, &rows), "p", "{failing:?}");
    }
}

#[test]
fn a_role_returns_with_another_id() {
    let rows = services("w:1:write r:1:read");
    let mut report = Report::new(node());
    for (healthy, expected) in [("r:1:read", "w"), ("r:1:read new:1:write", "")] {
        let tag = report.update(&own(healthy, ""), &copy_with(&rows), Phase::Outage);
        assert_eq!(left_out(&tag, &rows), expected, "{healthy}");
    }
}

#[test]
fn a_report_reaches_a_copy_with_other_ids() {
    let tag = Report::new(node()).update(&own("b:3", "web:1"), &copy_with(&services("b:2 web:1")), Phase::Outage);
    assert_eq!(left_out(&tag, &services("former:1 b:3")), "former");
}

#[test]
fn a_check_of_the_node_fails_all_instances() {
    let rows = services("a:1 b:2");
    let failing = OwnHealth { is_node_failing: true, ..own("a:1 b:2", "") };
    assert_eq!(left_out(&Report::new(node()).update(&failing, &copy_with(&rows), Phase::Outage), &rows), "a b");
}

#[test]
fn rows_that_the_agent_may_not_know_stay() {
    let row = |id, port, origin| Arc::new(Service { origin, ..web(id, port) });
    let rows = [row("agent", 1, Origin::Agent), row("catalog", 2, Origin::Catalog), row("file", 3, Origin::File)];
    for (is_whole, expected) in [(true, "agent file"), (false, "file")] {
        let tag = Report::new(node()).update(&OwnHealth { is_whole, ..own("", "") }, &copy_with(&rows), Phase::Outage);
        assert_eq!(left_out(&tag, &rows), expected);
    }
}

#[test]
fn a_recovery_only_takes_failures_back() {
    let rows = services("a:1 b:2 c:3");
    let recovery = Phase::Recovery(Index(1));
    let mut report = Report::new(node());
    for (phase, copied, healthy, failing, expected) in [
        (Phase::Outage, "a:1 b:2 c:3", "c:3", "a:1", "a b"),
        (recovery, "a:1 c:3", "", "a:1 c:3", "a b"),
        (recovery, "a:1 c:3", "a:1", "c:3", "b"),
        (recovery, "a:1 c:3", "a:1 new:2", "c:3", ""),
    ] {
        let tag = report.update(&own(healthy, failing), &copy_with(&services(copied)), phase);
        assert_eq!(left_out(&tag, &rows), expected);
    }
}

#[test]
fn a_colliding_id_takes_no_healthy_instance_out() {
    let name = node().name.key();
    let mut seen = HashMap::new();
    let collision = (0..).map(|number| format!("web-{number}")).find_map(|id| {
        let digest = InstanceDigest::of(&name, &Key::new(&id));
        Some((seen.insert(digest.0, id.clone())?, id))
    });
    let (one, other) = collision.unwrap();

    // At the port of the healthy instance, only the ID could name the failure.
    for (port, expected) in [(2, other.as_str()), (1, "")] {
        let healthy = format!("{one}:1:replica");
        let failing = format!("{other}:{port}:primary");
        let rows = services(&format!("{healthy} {failing}"));
        let tag = Report::new(node()).update(&own(&healthy, &failing), &copy_with(&rows), Phase::Outage);
        assert_eq!(left_out(&tag, &rows), expected);
    }
}

#[test]
fn a_report_is_bounded_and_begins_with_the_served_instances() {
    let failing: Vec<_> = (0..1000).map(|port| Arc::new(web(&format!("web-{port}"), port))).collect();
    let served = &failing[999..];
    let own = OwnHealth { failing: failing.clone(), ..own("", "") };
    let tag = Report::new(node()).update(&own, &copy_with(served), Phase::Outage);
    assert_eq!(
        (tag::read::<InstanceDigest>(&tag).len(), left_out(&tag, served)),
        (InstanceDigest::MOST, "web-999".into())
    );
    assert!(tag.len() <= 3500, "a member has 4096 bytes for all its tags: {}", tag.len());
}
