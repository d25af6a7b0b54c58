//! Checks with a tag: the instance has it while one of them passes, after any commands.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::*;
use crate::{
    command::SessionCommand,
    model::{CheckDefinition, EXTERNAL_NODE, Session},
};

#[test]
fn a_definition_with_a_tag_needs_an_external_node() {
    let definition = CheckDefinition { tcp: "db:1".into(), tag: "primary".into(), ..CheckDefinition::default() };
    let role = Check { definition: definition.into(), ..check("role", "db", Status::Passing) }.with_defined_tag();
    let external = Node { meta: [(EXTERNAL_NODE.into(), "true".into())].into(), ..node("n") };
    let mut log = Log::new();

    let refused = log.apply(&register(node("n"), Some(service("db", "db")), vec![role.clone()]));
    assert_eq!(
        (refused.outcome, refused.change.rows),
        (Outcome::Refused(Refusal::UncheckedNode("role".into())), vec![])
    );
    assert_eq!(log.apply(&register(external, Some(service("db", "db")), vec![role])).outcome, Outcome::Done);
    assert_eq!(log.state.node_service("n", "db").unwrap().tags, [""; 0]);
}

#[test]
fn a_session_that_is_bound_to_the_check_ends_with_the_tag() {
    let session =
        Session { id: Uuid::from_u128(1), node: "n".into(), service_checks: vec!["role".into()], ..Session::default() };
    let create = Command::Session(SessionCommand::Create(session.into()));
    let mut log = Log::new();
    for (result, sessions) in [(Status::Warning, 0), (Status::Passing, 1), (Status::Warning, 0)] {
        let role = tag_check("role", "db", "primary", Some(result));
        log.apply(&register(node("n"), Some(service("db", "db")), vec![role]));
        log.apply(&create);
        assert_eq!(log.state.sessions().count(), sessions);
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Registers an instance again, also with the tags that it has.
    Instance(&'static str, bool),
    /// The ID, the instance, the tag and the result.
    Check(&'static str, &'static str, Option<&'static str>, Option<Status>),
    Removal(&'static str),
}

fn step() -> impl Strategy<Value = Step> {
    let of = |names: [&'static str; 2]| prop::sample::select(names.to_vec());
    let result = prop::option::of(prop::sample::select(&Status::ALL[..]));
    let check = (of(["x", "y"]), of(["a", "b"]), prop::option::weighted(0.8, of(["p", "q"])), result);
    prop_oneof![
        1 => (of(["a", "b"]), any::<bool>()).prop_map(|(id, copies)| Step::Instance(id, copies)),
        4 => check.prop_map(|(id, instance, tag, result)| Step::Check(id, instance, tag, result)),
        1 => of(["x", "y"]).prop_map(Step::Removal),
    ]
}

proptest! {
    #[test]
    fn the_tags_follow_the_results(steps in prop::collection::vec(step(), 1..40)) {
        let instance = |id: &str| Service { tags: vec!["own".into()], ..service(id, "db") };
        let mut log = Log::new();
        let mut sidecar = State::default();
        for id in ["a", "b"] {
            sidecar.absorb(&log.apply(&register(node("n"), Some(instance(id)), Vec::new())).change);
        }

        // The instance and the tag of each check that passes.
        let mut held = BTreeMap::new();
        for step in steps {
            let command = match step {
                Step::Instance(id, true) => register(node("n"), log.state.node_service("n", id).map(|row| Service::clone(row)), Vec::new()),
                Step::Instance(id, false) => register(node("n"), Some(instance(id)), Vec::new()),
                Step::Check(id, instance, Some(tag), result) => {
                    let passed = held.remove(id) == Some((instance, tag));
                    if result.map_or(passed, |result| result == Status::Passing) {
                        held.insert(id, (instance, tag));
                    }
                    register(node("n"), None, vec![tag_check(id, instance, tag, result)])
                }
                Step::Check(id, instance, None, _) => {
                    held.remove(id);
                    register(node("n"), None, vec![check(id, instance, Status::Passing)])
                }
                Step::Removal(id) => {
                    held.remove(id);
                    Command::Deregister(Deregistration::Check("n".into(), id.into()))
                }
            };
            sidecar.absorb(&log.apply(&command).change);
            prop_assert_eq!(log.apply(&command).change.rows, []);

            for found in log.state.instances("db").chain(sidecar.instances("db")) {
                let of_checks = held.values().filter(|(id, _)| *id == found.service.id.as_str());
                let mut expected: Vec<&str> = ["own"].into_iter().chain(of_checks.map(|(_, tag)| *tag)).collect();
                expected.dedup();
                prop_assert_eq!(&found.service.tags, &expected);
                prop_assert_eq!(found.status(), Status::Passing);
            }
        }
    }
}
