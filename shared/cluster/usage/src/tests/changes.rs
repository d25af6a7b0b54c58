//! Reports have only changes, and the leader still knows what the agent knows.

use super::*;
use crate::counters::REPORTED_UNKNOWN;

const WATCHED: (Interface, f32, u32) = (Interface::Grpc, 0.0, 1);
const NOT_WATCHED: (Interface, f32, u32) = (Interface::Grpc, 0.0, 0);

/// A world whose leader knows of an old watch of `db`.
fn watched() -> (World, Watching) {
    let mut world = World::new();
    let watch = world.usage.watch("db", Interface::Grpc, None);
    assert_eq!([60; 4].map(|seconds| world.report_after(seconds)), [1, 0, 0, 0]);
    assert_eq!(world.consumers("db"), [WATCHED]);
    (world, watch)
}

/// What a node of 0.5.0 reads of a report, and sends as one.
fn of_former_release(report: Report) -> Report {
    Report { number: None, has_only_changes: false, periods: Vec::new(), ..report }
}

#[test]
fn five_thousand_lookups_are_sent_once() {
    let mut world = World::new();
    world.report_after(2);
    (0..5000).for_each(|token| world.usage.count("db", Interface::Http, Some(Uuid::from_u128(token))));
    assert_eq!(world.report_after(2), 5000);
    assert!(world.usage.max_report_interval() < MAX_REPORT_INTERVAL);
    assert!((0..70).all(|_| world.take_report_after(2).is_empty()));
    assert_eq!(world.usage.max_report_interval(), MAX_REPORT_INTERVAL);
    assert_eq!(world.report_after(2), 0);
    assert_eq!(world.consumers("db"), [(Interface::Http, 0.0, 0); 5000]);
}

#[test]
fn the_leader_has_the_rate_that_the_agent_would_send() {
    let mut world = World::new();
    let mut repeating = World::new();
    for second in (2..400).step_by(2) {
        let lookups = if matches!(second, ..90 | 150) { 100 } else { 0 };
        for usage in [&world.usage, &repeating.usage] {
            (0..lookups).for_each(|_| usage.count("db", Interface::Dns, None));
        }
        repeating.sequence.restart();
        let expected = repeating.take_report_after(2).lookups[0].1;

        let report = world.take_report_after(2);
        assert_eq!(report.is_empty(), lookups == 0, "{second}");
        if !report.is_empty() || second % 60 == 0 {
            world.sequence.record(world.ledger.record(report, &world.state, world.now()));
        }
        // The agent reads its rate before it begins a period, and so lags by one report at these times.
        if second % 60 != 0 {
            let rate = world.reports().consumers("db", true).consumers[0].rate;
            assert!((rate - expected).abs() < 0.01, "{second}: {rate} {expected}");
        }
    }
}

#[test]
fn a_watch_outlasts_the_retention_and_its_end_is_a_change() {
    let (mut world, watch) = watched();
    assert!((0..8 * 24 * 60).all(|_| world.report_after(60) == 0));
    world.seconds += 59;
    assert_eq!((world.consumers("db"), world.unused(Some(Duration::from_secs(1))).len()), (vec![WATCHED], 2));
    drop(watch);
    assert_eq!([1, 2].map(|seconds| world.report_after(seconds)), [1, 0]);
    assert_eq!(world.consumers("db"), [NOT_WATCHED]);
}

#[test]
fn a_lost_report_is_made_up_for_and_changes_nothing_if_it_arrives_late() {
    for has_only_changes in [true, false] {
        let (mut world, first) = watched();
        let second = world.usage.watch("db", Interface::Grpc, None);
        if !has_only_changes {
            world.sequence.restart();
        }
        let late = world.take_report_after(60);
        world.sequence.restart();
        drop((first, second));
        assert_eq!(world.report_after(2), 1);
        assert_eq!(world.consumers("db"), [NOT_WATCHED]);

        world.ledger.record(late, &world.state, world.now());
        // A late report with all lookups holds until the next one finds the gap.
        let expected = if has_only_changes { [0, 0] } else { [0, 1] };
        assert_eq!([2, 2].map(|seconds| world.report_after(seconds)), expected);
        assert_eq!(world.consumers("db"), [NOT_WATCHED]);
    }
}

#[test]
fn a_leader_that_has_restarted_gets_everything() {
    let (mut world, _watch) = watched();
    world.ledger = Ledger::default();
    assert_eq!([2; 3].map(|seconds| world.report_after(seconds)), [0, 1, 0]);
    assert_eq!(world.consumers("db"), [WATCHED]);
}

#[test]
fn a_host_that_has_restarted_loses_its_watches_and_keeps_their_last_use() {
    let (mut world, _watch) = watched();
    let before = world.reports().consumers("db", true);
    world.usage = Usage::new(true, world.reader.clone());
    world.sequence = Sequence::default();
    world.report_after(2);
    assert_eq!(world.consumers("db"), [NOT_WATCHED]);
    assert_eq!(world.reports().consumers("db", true).consumers[0].last_use, before.consumers[0].last_use);
}

#[test]
fn the_watches_of_a_failed_host_end_without_a_report() {
    let (mut world, _watch) = watched();
    let checks = vec![Check { id: SERF_HEALTH.into(), status: Status::Critical, ..Check::default() }];
    let node = Node { name: "a".into(), ..Node::default() };
    let command = Command::Register(Box::new(Registration { node, service: None, checks, skip_node_update: false }));
    world.state.apply(Index(world.state.index().0 + 1), Time(0), &command);
    world.seconds += 10;
    assert_eq!(world.consumers("db"), [NOT_WATCHED]);
}

#[test]
fn names_without_room_follow_later_and_their_watches_end() {
    let mut world = World::new();
    world.report_after(2);
    let names: Vec<_> = (0..100).map(|number| format!("absent-{number}")).collect();
    let watches: Vec<_> = names.iter().map(|name| world.usage.watch(name, Interface::Grpc, None)).collect();
    assert_eq!([60; 4].map(|seconds| world.report_after(seconds)), [REPORTED_UNKNOWN, 100 - REPORTED_UNKNOWN, 0, 0]);
    drop(watches);
    world.report_after(2);
    assert!(names.iter().all(|name| world.consumers(name) == [NOT_WATCHED]));
}

#[test]
fn a_leader_of_the_former_release_gets_all_active_lookups_each_time() {
    let (mut world, _watch) = watched();
    world.ledger = Ledger::default();
    world.sequence.restart();
    for _ in 0..3 {
        let report = of_former_release(world.take_report_after(2));
        let receipt = world.ledger.record(report, &world.state, world.now());
        assert!(!receipt.takes_changes);
        world.sequence.record(receipt);
        assert_eq!(world.consumers("db"), [WATCHED]);
    }

    // It is upgraded, and leads again.
    world.ledger = Ledger::default();
    assert_eq!([2; 3].map(|seconds| world.report_after(seconds)), [1, 1, 0]);
}

#[test]
fn an_agent_of_the_former_release_ends_a_watch_by_leaving_it_out() {
    let mut world = World::new();
    let watch = world.usage.watch("db", Interface::Grpc, None);
    let report = |world: &mut World| {
        world.seconds += 60;
        let report = world.usage.report("a", Scope::Active, world.start + Duration::from_secs(world.seconds));
        world.ledger.record(of_former_release(report), &world.state, world.now());
    };
    (0..4).for_each(|_| report(&mut world));
    assert_eq!(world.consumers("db"), [WATCHED]);
    drop(watch);
    report(&mut world);
    assert_eq!(world.consumers("db"), [NOT_WATCHED]);
}

#[test]
fn the_leader_keeps_all_watches_of_names_that_do_not_exist_yet() {
    let mut world = World::new();
    let watches: Vec<_> =
        (0..200).map(|number| world.usage.watch(&format!("n{number}"), Interface::Grpc, None)).collect();
    (0..10).for_each(|_| _ = world.report_after(2));
    assert_eq!(world.reports().missing(HOUR).total, watches.len());
}
