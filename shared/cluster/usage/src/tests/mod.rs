//! Counters, reports and questions together, with a simulated clock.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Key, Node, SERF_HEALTH, Service, Status},
    state::StateWithKeys,
    view,
};
use uuid::Uuid;

use crate::{
    consumers::CallerKind,
    counters::{MAX_UNKNOWN, prefix},
    ledger::MAX_UNKNOWN_ROWS,
    *,
};

mod changes;

const HOUR: Duration = Duration::from_hours(1);

/// The host `a` runs `shop`, `b` runs `db` and `idle`, and `c` nothing. Only `a` counts.
struct World {
    state: StateWithKeys,
    reader: view::Reader,
    usage: Arc<Usage>,
    sequence: Sequence,
    ledger: Ledger,
    start: Instant,
    seconds: u64,
}

impl World {
    fn new() -> Self {
        let mut state = StateWithKeys::default();
        let (mut writer, reader) = view::new();
        for (node, service) in [("a", "shop"), ("b", "DB"), ("b", "idle"), ("c", "")] {
            let service = (!service.is_empty()).then(|| Service {
                id: service.into(),
                name: service.into(),
                ..Service::default()
            });
            let checks = vec![Check { id: SERF_HEALTH.into(), status: Status::Passing, ..Check::default() }];
            let node = Node { name: node.into(), ..Node::default() };
            let command = Command::Register(Box::new(Registration { node, service, checks, skip_node_update: false }));
            state.apply(Index(state.index().0 + 1), Time(0), &command);
        }
        writer.replace(state.clone());
        Self {
            state,
            usage: Usage::new(true, reader.clone()),
            reader,
            sequence: Sequence::default(),
            ledger: Ledger::default(),
            start: Instant::now(),
            seconds: 0,
        }
    }

    fn now(&self) -> Time {
        Time(1_000_000_000_000 + self.seconds * 1000)
    }

    fn take_report_after(&mut self, seconds: u64) -> Report {
        self.seconds += seconds;
        self.sequence.next_report(&self.usage, "a", self.start + Duration::from_secs(self.seconds))
    }

    /// Returns the number of lookups in the report.
    fn report_after(&mut self, seconds: u64) -> usize {
        let report = self.take_report_after(seconds);
        let lookups = report.lookups.len();
        self.sequence.record(self.ledger.record(report, &self.state, self.now()));
        lookups
    }

    fn reports(&self) -> Reports<'_> {
        self.ledger.reports(&self.state, self.now())
    }

    /// The interface, the rounded rate and the watches of each consumer.
    fn consumers(&self, service: &str) -> Vec<(Interface, f32, u32)> {
        let consumers = self.reports().consumers(service, true).consumers.into_iter();
        consumers.map(|own| (own.interface, own.rate.round(), own.watches)).collect()
    }

    fn unused(&self, period: Option<Duration>) -> Vec<String> {
        self.reports().unused(period).services.into_iter().map(|unused| unused.service).collect()
    }
}

#[test]
fn consumers_have_rates_that_fade_and_a_last_use_that_stays() {
    let mut world = World::new();
    (0..100).for_each(|_| world.usage.count("db", Interface::Dns, None));
    let watch = world.usage.watch("Db", Interface::Grpc, None);
    world.report_after(10);
    assert_eq!(world.consumers("DB"), [(Interface::Dns, 10.0, 0), (Interface::Grpc, 0.0, 1)]);
    let first = world.reports().consumers("db", true);
    assert_eq!((first.consumers[0].node.as_str(), &first.consumers[0].services), ("a", &vec!["shop".to_owned()]));
    assert_eq!(
        (first.coverage.agents, first.coverage.reporting, first.coverage.silent),
        (3, 1, vec!["b".into(), "c".into()])
    );
    drop(watch);
    (0..120).for_each(|_| _ = world.report_after(60));
    assert_eq!(world.consumers("db"), [(Interface::Dns, 0.0, 0), (Interface::Grpc, 0.0, 0)]);
    assert_eq!(world.reports().consumers("db", true).consumers[0].last_use, first.consumers[0].last_use);
    assert_eq!(world.unused(None), ["idle", "shop"]);
    assert_eq!(world.unused(Some(HOUR)), ["DB", "idle", "shop"]);
    world.report_after(8 * 24 * 3600);
    assert_eq!(world.consumers("db"), []);
}

#[test]
fn a_new_leader_learns_the_past_from_a_whole_report() {
    let mut world = World::new();
    world.usage.count("db", Interface::Http, None);
    (0..10).for_each(|_| _ = world.report_after(60));
    let before = world.reports().consumers("db", true);
    world.ledger = Ledger::default();
    world.sequence.restart();
    world.report_after(2);
    let after = world.reports().consumers("db", true);
    assert_eq!(
        (&after.consumers[0].last_use, after.coverage.since),
        (&before.consumers[0].last_use, before.coverage.since)
    );
}

#[test]
fn the_rates_of_a_silent_host_end() {
    let mut world = World::new();
    let _watch = world.usage.watch("db", Interface::Xds, None);
    world.usage.spend_write(None, "", 0);
    world.report_after(1);
    world.seconds += 200;
    assert_eq!(world.consumers("db"), [(Interface::Xds, 0.0, 0)]);
    let top = world.reports().top(10, true);
    assert_eq!((top.hosts.len(), top.coverage.reporting), (0, 0));
}

#[test]
fn a_million_names_displace_nothing_and_take_no_memory() {
    let mut world = World::new();
    let mut typo = Tally::new("shpo".into());
    for round in 0..100 {
        (0..5).for_each(|_| typo.count(&world.usage));
        (0..10_000).for_each(|number| world.usage.count(&format!("n{round}-{number}"), Interface::Dns, None));
        world.usage.count(if round == 99 { "db" } else { "shop" }, Interface::Dns, None);
        assert!(world.usage.unknown.len() <= MAX_UNKNOWN && world.usage.known.len() <= 2);
        world.report_after(2);
    }
    let missing = world.reports().missing(HOUR);
    assert!(missing.total <= MAX_UNKNOWN_ROWS, "{}", missing.total);
    assert_eq!((missing.names[0].name.as_str(), missing.names[0].similar.as_deref()), ("shpo", Some("shop")));
    assert_eq!(world.unused(None), ["idle"]);
}

#[test]
fn a_proxy_of_all_services_consumes_each_and_hides_no_unused_one() {
    let mut world = World::new();
    let _watch = world.usage.watch(ALL_SERVICES, Interface::Xds, None);
    world.report_after(10);
    assert_eq!([world.consumers("idle"), world.consumers("nothing")], [vec![(Interface::Xds, 0.0, 1)], vec![]]);
    assert_eq!((world.unused(None).len(), world.reports().coverage().proxies_of_all), (3, 1));
    assert_eq!((world.reports().missing(HOUR).total, world.reports().map(None, 10).total), (0, 0));
}

#[test]
fn the_map_names_the_services_of_the_asking_host() {
    let mut world = World::new();
    for (service, interface) in
        [("db", Interface::Dns), ("db", Interface::Http), ("gone", Interface::Dns), ("idle", Interface::Wan)]
    {
        world.usage.count(service, interface, None);
    }
    world.report_after(1);
    let edges = |focus| {
        let edges = world.reports().map(focus, 10).edges.into_iter();
        edges
            .map(|edge| (edge.from_kind, format!("{}>{}", edge.from, edge.to), edge.exists, edge.hosts))
            .collect::<Vec<_>>()
    };
    let of_shop =
        [(CallerKind::Service, "shop>DB".into(), true, 1), (CallerKind::Service, "shop>gone".into(), false, 1)];
    assert_eq!(edges(Some("SHOP")), of_shop);
    assert_eq!(edges(Some("idle")), [(CallerKind::Wan, "other datacenters>idle".into(), true, 1)]);
    assert_eq!(edges(None).len(), 3);
}

#[test]
fn the_report_of_one_host_cannot_make_the_figures_infinite() {
    for rate in [3e38, -3e38, f32::INFINITY, f32::NAN] {
        let world = World::new();
        let mut report = world.usage.report("a", Scope::All, world.start);
        report.costs = vec![(Default::default(), Cost { reads: rate, writes: rate, bytes: rate }); 2];
        world.ledger.record(report, &world.state, world.now());
        let top = world.reports().top(2, true);
        assert!(top.total.load().is_finite() && top.tokens.iter().all(|entry| entry.share.is_finite()), "{rate}");
    }
}

#[test]
fn top_ranks_tokens_and_prefixes_also_if_a_client_uses_very_many() {
    let mut world = World::new();
    let [scatterer, reader] = [1, 2].map(|id| Some(Uuid::from_u128(id)));
    (0..100).for_each(|_| world.usage.spend_read(reader, "app/config/a", 10));
    (0..1000).for_each(|number| world.usage.spend_write(scatterer, &format!("jobs/{number}/state"), 0));
    world.report_after(10);
    let top = world.reports().top(2, true);
    assert_eq!([top.total.reads, top.total.writes, top.total.bytes].map(f32::round), [10.0, 100.0, 100.0]);
    let tokens: Vec<_> = top.tokens.iter().map(|entry| (entry.name.parse().ok(), entry.cost.writes.round())).collect();
    assert_eq!(tokens, [(scatterer, 100.0), (reader, 0.0)]);
    assert_eq!(
        (top.prefixes[0].name.as_str(), top.hosts[0].name.as_str(), top.hosts[0].share),
        ("app/config/", "a", 1.0)
    );
}

#[test]
fn a_prefix_has_up_to_two_folders() {
    for (key, expected) in [("", ""), ("a", "a"), ("a/", "a/"), ("a/b", "a/"), ("a/b/c/d", "a/b/")] {
        assert_eq!(prefix(key), expected);
    }
}

#[test]
fn nothing_is_counted_if_it_is_switched_off() {
    let usage = Usage::new(false, view::new().1);
    let _watch = usage.watch("db", Interface::Grpc, None);
    usage.spend_write(None, "a", 1);
    assert!(usage.report("a", Scope::All, Instant::now()).is_empty());
}

#[test]
fn the_traffic_of_a_proxy_is_shown_while_it_lasts() {
    let mut world = World::new();
    let service = Key::new("db");
    for milliseconds in [10, 30].repeat(20) {
        world.usage.count_call(&service, Duration::from_millis(milliseconds));
    }
    (0..10).for_each(|_| world.usage.count_call_error(&service));
    world.report_after(10);

    let proxies = world.reports().consumers("DB", false).proxies;
    let Traffic { requests, errors, latency_ms } = proxies[0].traffic;
    assert_eq!([requests, errors, latency_ms].map(f32::round), [4.0, 1.0, 20.0]);
    assert!(world.reports().consumers("shop", false).proxies.is_empty());

    (0..3).for_each(|_| _ = world.report_after(60));
    assert!(world.reports().consumers("db", false).proxies.is_empty());
}
