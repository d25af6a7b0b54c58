//! Random questions about random services. The interfaces agree, except as the table says.

use std::cell::{Cell, RefCell};

use lictor_proto::v1::Wanted;
use proptest::{
    prelude::*,
    sample::{select, subsequence},
    test_runner::{Config, TestRunner},
};
use serde_json::json;

use crate::{
    ask::{LIMIT, Lookup},
    world::{Health, INSTANCES, Setup, World},
};

const CASES: u32 = 48;
const TAGS: [&str; 2] = ["blue", "v1.2"];

#[derive(Clone, Debug)]
struct Case {
    instances: Vec<(Health, Vec<&'static str>)>,
    policies: Vec<(&'static str, &'static str)>,
    /// The numbers of the hosts that gossip considers gone.
    doubted: Vec<usize>,
    /// The numbers of the nodes that the caller may read.
    readable: Vec<usize>,
    tag: Option<&'static str>,
}

fn cases() -> impl Strategy<Value = Case> {
    use Health::{Critical, Drained, Passing, Vanished, Warning};
    let health = select(&[Passing, Passing, Warning, Critical, Drained, Vanished, Vanished][..]);
    let instances = prop::collection::vec((health, subsequence(&TAGS, 0..=2)), 0..=INSTANCES);
    let policies = subsequence(
        vec![("lookup-prefer", "zone"), ("lookup-prefer", "node"), ("lookup-when-unhealthy", "all")],
        0..=2,
    );
    let numbers = |sizes| subsequence(Vec::from_iter(0..INSTANCES), sizes);
    (instances, policies, numbers(0..=4), numbers(3..=INSTANCES), prop::option::of(select(&TAGS[..])))
        .prop_map(|(instances, policies, doubted, readable, tag)| Case { instances, policies, doubted, readable, tag })
}

fn check(world: &mut World, name: &str, case: &Case) -> Result<(), TestCaseError> {
    for (number, (health, tags)) in case.instances.iter().enumerate() {
        world.server.register(name, number, *health, tags, &case.policies);
    }
    let selected = json!({"Service": name, "Tags": Vec::from_iter(case.tag)});
    world.server.manage("POST", "/v1/query", &json!({"Name": name, "Service": selected}));
    world.sidecar.use_token(&world.token(&case.readable));
    world.sidecar.doubt(&[]);
    world.sync();

    let lookup = Lookup { tag: case.tag, ..Lookup::of(&world.runtime, &world.sidecar, name) };
    let without_hints = lookup.resolve(Wanted::Healthy);
    world.sidecar.doubt(&case.doubted);
    let healthy = lookup.resolve(Wanted::Healthy);
    prop_assert_eq!(healthy.is_empty(), without_hints.is_empty(), "a hint neither empties an answer nor fills one");
    for number in healthy.bytes().map(|digit| usize::from(digit - b'0')) {
        let (health, tags) = &case.instances[number];
        prop_assert!(case.readable.contains(&number) && case.tag.is_none_or(|tag| tags.contains(&tag)));
        prop_assert_ne!(*health, Health::Drained);
    }

    let others = [lookup.dns(), lookup.watch(LIMIT), lookup.xds(LIMIT), lookup.proxy()];
    prop_assert_eq!(others.each_ref(), [&healthy; 4], "DNS, WatchService, xDS, proxy");

    let query = Lookup { is_query: true, tag: None, ..lookup };
    let executed = query.http("");
    let others = [query.dns(), query.resolve(Wanted::Healthy), query.watch(LIMIT), query.proxy()];
    prop_assert_eq!(others.each_ref(), [&executed; 4], "a query in DNS, Resolve, WatchService and the proxy");

    // Neither HTTP nor a prepared query has the policies.
    let passing = lookup.http("");
    prop_assert_eq!([&query.http("&passing"), &query.resolve(Wanted::Passing)], [&passing; 2]);
    if case.policies.is_empty() {
        prop_assert_eq!([passing, executed], [lookup.resolve(Wanted::Passing), healthy]);
    }
    Ok(())
}

fn agree(has_protection: bool) {
    let world = RefCell::new(World::start(Setup { has_access_control: true, has_protection, ..Setup::default() }));
    let number = Cell::new(0);
    let result = TestRunner::new(Config::with_cases(CASES)).run(&cases(), |case| {
        let name = format!("service-{}", number.replace(number.get() + 1));
        check(&mut world.borrow_mut(), &name, &case)
    });
    result.unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn the_interfaces_agree() {
    agree(false);
}

#[test]
fn the_interfaces_agree_with_protection() {
    agree(true);
}
