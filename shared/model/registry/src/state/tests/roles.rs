//! Roles: drains protect their last instances, and the vacant ones are found.

use super::{drains::drain, *};
use crate::model::Status::{Critical, Passing};

/// Registers `db` on a node, with the static tag `ssd-NODE`, a health, and checks for `primary` and `replica`.
fn database(log: &mut Log, name: &str, role: &str, health: Status) {
    let result = |tag| Some(if tag == role { Passing } else { Critical });
    let mut checks = Vec::from(["primary", "replica"].map(|tag| tag_check(tag, "db", tag, result(tag))));
    checks.push(check("ready", "db", health));
    let instance = Service { tags: vec![format!("ssd-{name}").into()], ..service("db", "db") };
    log.apply(&register(node(name), Some(instance), checks));
}

fn cluster(level: ClusterLevel) -> Log {
    let mut log = Log::at(level);
    for (name, role) in [("a", "primary"), ("b", "replica"), ("c", "replica")] {
        database(&mut log, name, role, Passing);
    }
    log
}

/// The vacant roles for a caller that sees the instances on these nodes.
fn vacant(state: &State, nodes: &str) -> String {
    let visible = state.all_instances().map(|own| &**own).filter(|own| nodes.contains(own.node.name.as_str()));
    state.vacant_roles(visible, |_| false).into_values().flatten().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_last_instance_of_a_role_is_drained_only_by_force() {
    let mut log = cluster(ClusterLevel::V6);
    for (command, refusal, expected) in [
        (drain("db/a", None, false), r#"in the role "primary": force it"#, ""),
        (drain("DB/A/db", None, false), r#"in the role "primary""#, ""),
        (drain("db//db", None, false), "without a healthy instance: force it", ""),
        (drain("db/a", Some(3), false), "", ""),
        // No check gives its tag `ssd-b`.
        (drain("db/b", None, false), "", ""),
        (drain("db/c", None, false), r#"in the role "replica""#, ""),
        (drain("db/a", None, true), "", "primary"),
        // Extending a drain takes nothing more away.
        (drain("db/a", None, false), "", "primary"),
    ] {
        let applied = log.apply(&command);
        match applied.outcome {
            Outcome::Refused(found) => {
                assert!(!refusal.is_empty() && found.to_string().contains(refusal), "{command:?}: {found}");
                assert_eq!(applied.change.rows, []);
            }
            _ => assert_eq!(refusal, "", "{command:?}"),
        }
        assert_eq!(vacant(&log.state, "abc"), expected, "{command:?}");
    }
}

#[test]
fn servers_of_the_previous_release_would_not_refuse_that() {
    assert!(cluster(ClusterLevel::V5).apply(&drain("db/a", None, false)).outcome.is_done());
}

#[test]
fn a_role_is_vacant_without_a_healthy_instance_that_has_it() {
    let mut log = cluster(ClusterLevel::V6);
    for (name, role, health, expected) in [
        ("a", "primary", Status::Warning, ""),
        ("a", "primary", Critical, "primary"),
        ("b", "primary", Passing, ""),
        ("c", "", Passing, "replica"),
        ("b", "", Passing, "primary replica"),
    ] {
        database(&mut log, name, role, health);
        assert_eq!(vacant(&log.state, "abc"), expected, "{name} as {role:?}");
    }
    assert_eq!(vacant(&log.state, "x"), "", "a caller without an instance learns of no role");
}

#[test]
fn a_holder_that_the_caller_or_the_copy_lacks_is_no_vacancy() {
    let log = cluster(ClusterLevel::V6);
    assert_eq!(vacant(&log.state, "b"), "");

    let mut copy = log.state.restricted_to([Topic::Node(Key::new("b"))]);
    copy.stand_alone();
    assert_eq!((copy.instances("db").count(), vacant(&copy, "b").as_str()), (1, ""));
}

#[test]
fn a_holder_on_a_lost_node_fills_no_role() {
    let log = cluster(ClusterLevel::V6);
    for (lost, expected) in [("a", &["primary"][..]), ("b", &[]), ("bc", &["replica"])] {
        let instances = log.state.all_instances().map(|own| &**own);
        let vacant = log.state.vacant_roles(instances, |node| lost.contains(node.name.as_str()));
        assert_eq!(Vec::from_iter(vacant.into_values().flatten()), expected, "{lost}");
    }
}
