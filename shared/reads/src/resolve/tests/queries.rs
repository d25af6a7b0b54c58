//! The conditions and the order of prepared queries.

use std::{net::IpAddr, sync::Arc, time::Duration};

use lictor_base::{coordinate::Coordinate, time::Time};
use lictor_registry::{
    command::{Command, Registration},
    model::{
        Check, Index, MeshFields, Node, NodeCoordinate, PreparedQuery, SERF_HEALTH, Service, ServiceQuery, Status,
    },
    state::{Hint, Instance, Protection, Requester, StateWithKeys},
};
use smol_str::SmolStr;

use crate::{Execution, Host, Question, Snapshot, resolve::select::Selector};

/// The parts of a question and of the agent's settings that the tests vary.
#[derive(Clone, Copy, Debug, Default)]
struct Asked<'a> {
    near: &'a str,
    own_node: &'a str,
    requester: Option<IpAddr>,
    passing: bool,
    connect: bool,
    limit: usize,
    protection: Option<Protection>,
}

fn apply(state: &mut StateWithKeys, command: &Command) {
    let index = Index(state.index().0 + 1);
    state.apply(index, Time(index.0), command);
}

/// Instances of `db` on the nodes n1 to n5. The higher the number, the farther the node is from n1.
fn state() -> StateWithKeys {
    let mut state = StateWithKeys::default();
    for (number, tags, version, checks) in [
        (1, &["a", "B"][..], "1", &[][..]),
        (2, &["a"], "1", &[("own", Status::Warning)]),
        (3, &["b"], "2", &[("own", Status::Critical)]),
        (4, &[], "2", &[("own", Status::Passing), ("other", Status::Critical)]),
        (5, &["a", "c"], "2", &[]),
    ] {
        let pair = |value: String| [("v".into(), value.into())].into();
        let node = Node {
            name: format!("n{number}").into(),
            address: format!("10.0.0.{number}").into(),
            meta: pair(format!("node-{version}")),
            ..Node::default()
        };
        let service = Service {
            id: "db".into(),
            name: "db".into(),
            tags: tags.iter().map(|tag| SmolStr::from(*tag)).collect(),
            meta: pair(version.into()),
            ..Service::default()
        };
        let check = |(id, status): &(&str, Status)| Check {
            id: (*id).into(),
            service_id: "db".into(),
            status: *status,
            ..Check::default()
        };
        let checks = checks.iter().map(check).collect();
        let registration = Registration { node, service: Some(service), checks, skip_node_update: false };
        apply(&mut state, &Command::Register(Box::new(registration)));
        let mut coordinate = Coordinate::default();
        coordinate.position[0] = f64::from(number);
        let update = NodeCoordinate { node: format!("n{number}").into(), coordinate };
        apply(&mut state, &Command::UpdateCoordinates(vec![update]));
    }
    state
}

/// The node numbers of the result, in order.
fn numbers(state: &StateWithKeys, service: ServiceQuery, asked: &Asked<'_>) -> Vec<u32> {
    let query = PreparedQuery { service: ServiceQuery { service: "db".into(), ..service }, ..PreparedQuery::default() };
    let question = Question {
        worst: if asked.passing { Status::Passing } else { Status::Warning },
        wants_proxies: asked.connect,
        execution: Execution {
            near: asked.near.into(),
            client: asked.requester,
            limit: asked.limit.try_into().ok(),
            ..Execution::default()
        },
        ..Question::query("")
    };
    let host = Host {
        requester: Requester { node: asked.own_node.into(), ..Requester::default() },
        protection: asked.protection,
    };
    let known =
        Snapshot { state, host: &host, rights: None, may_miss_names: false }.execute(&query, &question).unwrap();
    known.served().map(|candidate| candidate.instance.node.name[1..].parse().unwrap()).collect()
}

fn found(service: ServiceQuery, asked: &Asked<'_>) -> Vec<u32> {
    let mut numbers = numbers(&state(), service, asked);
    numbers.sort_unstable();
    numbers
}

fn texts<T: From<&'static str>>(texts: &[&'static str]) -> Vec<T> {
    texts.iter().map(|text| T::from(*text)).collect()
}

#[test]
fn which_instances_are_wanted() {
    let any = ServiceQuery::default;
    let tags = |tags| ServiceQuery { tags: texts(tags), ..any() };
    let pair = |value: &str| [("v".into(), value.into())].into();
    for (service, expected) in [
        (any(), &[1, 2, 5][..]),
        (ServiceQuery { only_passing: true, ..any() }, &[1, 5]),
        (ServiceQuery { ignored_checks: texts(&["OWN"]), ..any() }, &[1, 2, 3, 5]),
        (ServiceQuery { ignored_checks: texts(&["own"]), only_passing: true, ..any() }, &[1, 2, 3, 5]),
        (ServiceQuery { ignored_checks: texts(&["own", "other"]), ..any() }, &[1, 2, 3, 4, 5]),
        (tags(&["A"]), &[1, 2, 5]),
        (tags(&["a", "b"]), &[1]),
        (tags(&["a", "!b"]), &[2, 5]),
        (tags(&["!A"]), &[]),
        (tags(&[""]), &[]),
        (tags(&["!"]), &[1, 2, 5]),
        (ServiceQuery { node_meta: pair("node-2"), ..any() }, &[5]),
        (ServiceQuery { service_meta: pair("1"), ..any() }, &[1, 2]),
        (ServiceQuery { service_meta: pair("1"), node_meta: pair("node-2"), ..any() }, &[]),
        (ServiceQuery { connect: true, ..any() }, &[]),
    ] {
        assert_eq!(found(service.clone(), &Asked::default()), expected, "{service:?}");
    }
    assert_eq!(found(any(), &Asked { passing: true, ..Asked::default() }), [1, 5]);
    assert_eq!(found(any(), &Asked { connect: true, ..Asked::default() }), [0; 0]);
}

#[test]
fn connect_queries_find_proxies_and_native_instances() {
    let mut state = state();
    let proxy = |number: u32, status, of: &str| {
        let mesh = MeshFields { kind: "connect-proxy".into(), destination: of.into(), ..MeshFields::default() };
        let service = Service { id: "p".into(), name: "db-proxy".into(), mesh: mesh.into(), ..Service::default() };
        let check = Check { id: "own-p".into(), service_id: "p".into(), status, ..Check::default() };
        let node = Node { name: format!("n{number}").into(), ..Node::default() };
        Registration { node, skip_node_update: true, service: Some(service), checks: vec![check] }
    };
    for registration in [
        proxy(2, Status::Warning, "db"),
        proxy(3, Status::Critical, "db"),
        proxy(4, Status::Passing, "other"),
        proxy(5, Status::Passing, "DB"),
    ] {
        apply(&mut state, &Command::Register(Box::new(registration)));
    }
    let connect = || ServiceQuery { connect: true, near: "n1".into(), ..ServiceQuery::default() };
    let any = Asked::default();
    assert_eq!(numbers(&state, connect(), &any), [2, 5]);
    assert_eq!(numbers(&state, connect(), &Asked { passing: true, ..any }), [5]);
    assert_eq!(numbers(&state, ServiceQuery { ignored_checks: texts(&["own-p"]), ..connect() }, &any), [2, 3, 5]);
    let asked = Asked { connect: true, ..any };
    assert_eq!(numbers(&state, ServiceQuery { connect: false, ..connect() }, &asked), [2, 5]);
}

#[test]
fn the_nearest_come_first_where_a_place_is_known() {
    let near = |near: &str| ServiceQuery { near: near.into(), ..ServiceQuery::default() };
    let asked = Asked { own_node: "n5", ..Asked::default() };
    let from = |ip: &str| Asked { requester: Some(ip.parse().unwrap()), ..asked };
    for (service, asked, expected) in [
        (near("n1"), asked, [1, 2, 5]),
        (near("N5"), asked, [5, 2, 1]),
        (near("n2"), asked, [2, 1, 5]),
        (near("n4"), asked, [5, 2, 1]),
        (near("_agent"), asked, [5, 2, 1]),
        (near("_ip"), from("10.0.0.1"), [1, 2, 5]),
        (near("_ip"), from("::ffff:10.0.0.5"), [5, 2, 1]),
        (near("n1"), Asked { near: "n5", ..asked }, [5, 2, 1]),
        (near(""), Asked { near: "_ip", ..from("10.0.0.5") }, [5, 2, 1]),
    ] {
        assert_eq!(numbers(&state(), service.clone(), &asked), expected, "{service:?} {asked:?}");
    }
    // The own node's instances come first even if no distances are known.
    let mut state = StateWithKeys::default();
    for number in 1..=8 {
        let node = Node { name: format!("n{number}").into(), ..Node::default() };
        let service = Service { id: "db".into(), name: "db".into(), ..Service::default() };
        let registration = Registration { node, service: Some(service), ..Registration::default() };
        apply(&mut state, &Command::Register(Box::new(registration)));
    }
    assert!((0..20).all(|_| numbers(&state, near("n4"), &asked)[0] == 4));
}

#[test]
fn the_order_is_drawn_where_no_place_is_known_and_the_limit_cuts_what_was_ordered() {
    for near in ["", "_ip", "never"] {
        let service = || ServiceQuery { near: near.into(), ..ServiceQuery::default() };
        let asked = Asked { requester: Some("10.9.9.9".parse().unwrap()), limit: 1, ..Asked::default() };
        let first: std::collections::BTreeSet<_> = (0..200).map(|_| numbers(&state(), service(), &asked)).collect();
        assert_eq!(first, [vec![1], vec![2], vec![5]].into(), "{near:?}");
    }
    let nearest = Asked { near: "n1", limit: 2, ..Asked::default() };
    assert_eq!(numbers(&state(), ServiceQuery::default(), &nearest), [1, 2]);
}

#[test]
fn instances_of_nodes_that_vanished_together_are_served_where_that_is_wanted() {
    let mut state = state();
    for number in [1, 2] {
        let node = Node { name: format!("n{number}").into(), ..Node::default() };
        let check = Check { id: SERF_HEALTH.into(), status: Status::Critical, ..Check::default() };
        let gone = Registration { node, skip_node_update: true, service: None, checks: vec![check] };
        apply(&mut state, &Command::Register(Box::new(gone)));
    }
    let protection = Some(Protection { threshold: 0.5, window: Duration::from_secs(60) });
    for (ignored, protection, expected) in
        [(&[][..], None, &[5][..]), (&[], protection, &[1, 2, 5]), (&["own"], protection, &[1, 2, 3, 5])]
    {
        let service = ServiceQuery { ignored_checks: texts(ignored), ..ServiceQuery::default() };
        let mut numbers = numbers(&state, service, &Asked { protection, ..Asked::default() });
        numbers.sort_unstable();
        assert_eq!(numbers, expected);
    }
}

#[test]
fn a_hint_counts_unless_it_may_be_about_an_ignored_check() {
    let with_own_check = Instance::clone(state().instances("db").nth(1).unwrap());
    for (hint, ignored, expected) in [
        (Hint::Reported, &[][..], true),
        (Hint::Reported, &["other", SERF_HEALTH], true),
        (Hint::Reported, &["OWN"], false),
        (Hint::HostGone, &["own"], true),
        (Hint::HostGone, &[SERF_HEALTH], false),
        (Hint::Reachable, &[], false),
    ] {
        let doubted = Arc::new(Instance { hint: Some(hint), ..with_own_check.clone() });
        let other = Arc::new(with_own_check.clone());
        let query = ServiceQuery { ignored_checks: texts(ignored), ..ServiceQuery::default() };
        let selector = Selector { question: &Question::query(""), query: Some(&query), rights: None, requester: None };
        let known = selector.select([(&doubted, false), (&other, false)].into_iter());
        assert_eq!(known.served().count() == 1, expected, "{hint:?} {ignored:?}");
    }
}
