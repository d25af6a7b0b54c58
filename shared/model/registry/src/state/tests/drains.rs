//! Drains: their effect on the catalog after any commands, their guards, and their end.

use std::time::Duration;

use super::*;
use crate::{
    command::{DrainCommand, NewDrain},
    model::{Drain, Selector, Weights},
};

/// `SERVICE/NODE/ID`
fn selector(text: &str) -> Selector {
    let mut names = text.split('/');
    let mut next = || names.next().unwrap_or_default();
    Selector { service: next().into(), node: next().into(), id: next().into() }
}

pub(super) fn drain(text: &str, weight: Option<u32>, is_forced: bool) -> Command {
    let selector = selector(text);
    let reason = "why".into();
    let duration = Duration::from_secs(10);
    Command::Drain(DrainCommand::Begin(Box::new(NewDrain { selector, weight, reason, duration, is_forced })))
}

fn undrain(text: &str) -> Command {
    Command::Drain(DrainCommand::End(selector(text)))
}

/// `web` runs as `a` and `b` on `n1`, and as `c` on `n2`, where it is critical.
fn log() -> Log {
    let mut log = Log::new();
    for (name, id, status) in
        [("n1", "a", Status::Passing), ("n1", "b", Status::Warning), ("n2", "c", Status::Critical)]
    {
        log.apply(&register(node(name), Some(service(id, "web")), vec![check(id, id, status)]));
    }
    log
}

fn drained(state: &StateWithKeys) -> String {
    state.all_instances().filter(|own| own.is_in_maintenance()).map(|own| own.service.id.as_str()).collect()
}

#[test]
fn drains_begin_and_end_or_are_refused() {
    let mut log = log();
    for (command, refusal, expected) in [
        (drain("wbe", None, false), "No instance of service \"wbe\" is registered", ""),
        (drain("web/n1/c", None, false), "No instance of service \"web\" with ID \"c\" on node \"n1\"", ""),
        (drain("web/n1", None, false), "The drain would leave \"web\" without a healthy instance", ""),
        (drain("web", Some(5), false), "", ""),
        (drain("WEB//A", None, false), "", "a"),
        (drain("web//b", None, false), "The drain would leave", "a"),
        (drain("web/n1", None, true), "", "ab"),
        // Nothing is served any more.
        (drain("web/n2", None, false), "", "abc"),
        (undrain("web/n1/b"), "There is no drain of service \"web\" with ID \"b\" on node \"n1\", but one of", "abc"),
        (undrain("web/N1"), "", "ac"),
        (undrain("web"), "", ""),
        (undrain("web"), "There is no drain of service \"web\"", ""),
    ] {
        let found = match log.apply(&command).outcome {
            Outcome::Refused(refusal) => refusal.to_string(),
            _ => String::new(),
        };
        assert!(found.starts_with(refusal) && found.is_empty() == refusal.is_empty(), "{command:?}: {found}");
        assert_eq!(drained(&log.state), expected, "{command:?}");
    }
}

#[test]
fn the_last_resort_is_not_drained_without_force() {
    let mut log = Log::new();
    let meta = [(WHEN_UNHEALTHY.into(), "all".into())].into();
    log.apply(&register(
        node("n"),
        Some(Service { meta, ..service("a", "web") }),
        vec![check("a", "a", Status::Critical)],
    ));
    assert!(!log.apply(&drain("web", None, false)).outcome.is_done());
}

#[test]
fn a_drain_outlasts_its_instance_and_ends_on_time() {
    let mut log = log();
    log.apply(&drain("web/n1/a", None, false));
    log.apply(&Command::Deregister(Deregistration::Node("n1".into())));
    let returned = log.apply(&register(node("n1"), Some(service("a", "web")), vec![]));
    assert!(returned.change.rows.iter().any(|row| matches!(row, Row::Check(check) if check.is_drain())));
    for (seconds, expected) in [(23, "a"), (24, "")] {
        log.state.apply(Index(seconds), Time(seconds * 1000), &Command::Drain(DrainCommand::Expire));
        assert_eq!((drained(&log.state).as_str(), log.state.drains().count()), (expected, expected.len()));
    }
}

#[test]
fn a_weight_leaves_the_registration_alone() {
    let mut log = Log::new();
    let weighted = Service { weights: Weights { passing: 10, warning: 2 }, ..service("a", "web") };
    let registration = register(node("n"), Some(weighted), vec![]);
    log.apply(&registration);
    for (weight, warning) in [(1, 1), (50, 2)] {
        log.apply(&drain("web", Some(weight), false));
        let row = log.state.node_service("n", "a").unwrap();
        assert_eq!((row.effective_weights(), row.modify_index), (Weights { passing: weight, warning }, Index(11)));
        assert_eq!(log.apply(&registration).change.rows, []);
    }
    log.apply(&undrain("web"));
    assert_eq!(log.state.instances("web").next().unwrap().weight(), 10);
}

#[test]
fn a_copied_check_without_a_drain_can_be_ended() {
    let mut log = log();
    log.apply(&register(node("n1"), None, vec![check(&Drain::check_id("a"), "a", Status::Critical)]));
    assert_eq!(drained(&log.state), "a");
    assert!(log.apply(&undrain("web")).outcome.is_done() && drained(&log.state).is_empty());
}

fn any_step() -> impl Strategy<Value = Command> {
    let text = (0..3_usize, 0..3_usize, 0..3_usize).prop_map(|(service, node, id)| {
        [["web", "web0", "WEB1"][service], ["", "n0", "N1"][node], ["", "s0", "S1"][id]].join("/")
    });
    let removal = (0..2_u8, 0..2_u8).prop_map(|(node, id)| {
        Command::Deregister(Deregistration::Check(format!("n{node}").into(), Drain::check_id(&format!("S{id}"))))
    });
    prop_oneof![
        6 => any_command(),
        3 => (text.clone(), prop::option::of(1..4_u32), any::<bool>()).prop_map(|(text, weight, force)| drain(&text, weight, force)),
        1 => text.prop_map(|text| undrain(&text)),
        1 => Just(Command::Drain(DrainCommand::Expire)),
        1 => removal,
    ]
}

proptest! {
    /// Also at a sidecar, and after a restart.
    #[test]
    fn the_catalog_always_shows_exactly_the_drains(commands in prop::collection::vec(any_step(), 1..60)) {
        let mut log = Log::new();
        let mut copy = StateWithKeys::default();
        let mut database = Database::default();
        for command in &commands {
            copy.absorb(&log.apply(command).change);
            for instance in log.state.all_instances().chain(copy.all_instances()) {
                let drains = || log.state.drains().filter(|drain| drain.selector.selects(&instance.service));
                prop_assert_eq!(instance.is_in_maintenance(), drains().any(|drain| drain.weight.is_none()));
                prop_assert_eq!(instance.service.drain_weight, drains().filter_map(|drain| drain.weight).min());
            }
            database.follow(&log.state);
        }
        prop_assert!(database.load().drains().eq(log.state.drains()));
        prop_assert_eq!(log.state.saved_records().filter(|record| matches!(record, Record::Drain(_))).count(), log.state.drains().count());
    }
}
