//! Sidecars that copy only the services and nodes that are asked for.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use lictor_acl::Credential;
use lictor_config::{CatalogCopy, CopyMode};
use lictor_proto::{
    client::{Client, MAX_MESSAGE_BYTES, PROTOCOL_VERSION},
    decode_part,
    internal::{SubscribeEvent, SubscribeRequest, Subscription, WatchRequest},
};
use lictor_registry::{
    command::{Command, Deregistration, QueryCommand, Registration},
    model::{Check, Index, Key, Node, PreparedQuery, Status},
    state::{Part, State, Topic},
    view::Reader,
};
use lictor_sidecar::CopyLimits;
use proptest::prelude::*;
use tokio::time::timeout;

use super::{
    Event, Host, RING, event, happen, register,
    registry::{Log, Server, Store},
    until,
};

const LIMIT: Duration = Duration::from_secs(20);

/// So few that a test evicts copies all the time.
const FEW_TOPICS: CopyLimits = CopyLimits { topics: 4, instances: usize::MAX };
/// The most topics that a test watches, which leaves room for others.
const MAX_WATCHED: usize = 2;

fn used() -> CatalogCopy {
    CatalogCopy { mode: CopyMode::Used, prefetch: vec!["db-*".into()] }
}

fn service(name: &str) -> Topic {
    Topic::Service(Key::new(name))
}

async fn copy(reader: &Reader, topic: &Topic) -> Arc<State> {
    timeout(LIMIT, reader.copy(topic)).await.expect("a copy")
}

/// The index and the content of a topic, which is copied if necessary.
async fn ask(reader: &Reader, topic: &Topic) -> (Index, String) {
    let state = copy(reader, topic).await;
    (state.index_of(topic), content(&state, topic))
}

/// Everything that answers about a topic contain.
fn content(state: &State, topic: &Topic) -> String {
    match topic {
        Topic::Service(key) => format!("{:?}", state.instances(key.as_str()).collect::<Vec<_>>()),
        Topic::Node(key) => {
            let services = state.node_services(key.as_str());
            let checks = state.node_checks(key.as_str());
            format!("{:?}{:?}{:?}", state.node(key.as_str()), services.collect::<Vec<_>>(), checks.collect::<Vec<_>>())
        }
        _ => unreachable!("only services and nodes are copied"),
    }
}

#[tokio::test]
async fn only_used_services_are_copied() {
    let log = Log::new(&[1]);
    let server = Server::start(&log, RING).await;
    log.lead(Some(&server));
    for name in ["web", "api", "db-1"] {
        (0..100).for_each(|n| _ = server.write(register(&format!("n{n}"), name, Status::Passing)));
    }
    let host = Host::with_copies(&[&server], used());
    until("services with the prefix are copied", || host.reader.load().instance_count() == 100).await;
    let web = service("web");
    assert!(!host.reader.load().covers(&web));
    copy(&host.reader, &web).await;
    copy(&host.reader, &service("absent")).await;
    assert_eq!(host.reader.load().instance_count(), 200);
    let index = server.write(register("n7", "web", Status::Critical));
    host.reach(index).await;
    let state = host.reader.load_full();
    assert_eq!(content(&state, &web), content(&server.store.reader.load(), &web));
    assert!(state.instances("db-1").nth(7).is_some(), "the whole state is not needed for this");
    let written = host.backend.write(register("n8", "db-2", Status::Passing), &Credential::none()).await.unwrap();
    assert!(host.reader.load().index() >= written.index, "read your writes");
    until("new services with the prefix are copied", || host.reader.load().instances("db-2").count() == 1).await;
    let records = content(&host.reader.load(), &web);
    let store = server.stop().await;
    until("no leader is known", || !host.backend.contact().known_leader).await;
    assert_eq!(content(&host.reader.load(), &web), records, "lookups work without servers");
    assert!(host.backend.copy(&host.reader, &service("api")).await.is_err());
    let server = Server::restart(store).await;
    copy(&host.reader, &service("api")).await;
    host.stop().await;
    server.stop().await;
}

#[tokio::test]
async fn size_of_the_registry_decides_in_auto_mode() {
    let log = Log::new(&[1]);
    let server = Server::start(&log, RING).await;
    let add = |from: usize, to: usize| {
        for n in from..to {
            log.append(register(&format!("n{}", n / 50), &format!("s{}", n % 50), Status::Passing));
        }
        server.store.apply_to(Index(to as u64));
    };
    add(0, 20_000);
    let host = Host::start(&[&server]);
    until("everything is copied", || host.reader.load().instance_count() == 20_000).await;
    assert!(!host.reader.load().is_partial());
    let waiting = host.reader.wait_for(&service("s7"));
    assert!(host.reader.load().covers(&service("s9")));
    let reader = host.reader.clone();
    let client = tokio::spawn(async move {
        let waiting = reader.wait_for(&service("s8"));
        let mut last = Index(0);
        loop {
            let next = waiting.next();
            let state = reader.load_full();
            let index = state.index_of(&service("s8"));
            assert!(index >= last && state.instances("s8").count() > 300, "a gap in the answers");
            last = index;
            next.await;
        }
    });
    until("the client waits", || host.reader.is_waited_for(&service("s8"))).await;
    add(20_000, 20_001);
    until("used services are copied", || host.reader.load().is_partial()).await;
    assert_eq!(host.reader.load().instances("s7").count(), 400, "a client waits for its changes");
    assert_eq!(host.reader.load().instances("s9").count(), 400, "it was used before");
    assert!(host.reader.load().instance_count() < 1400);
    let whole = host.reader.require_whole();
    until("everything is copied again", || host.reader.load().instance_count() == 20_001).await;
    drop((whole, waiting));
    until("used services are copied again", || host.reader.load().is_partial()).await;
    (0..81).for_each(|n| _ = server.write(Command::Deregister(Deregistration::Node(format!("n{n}").into()))));
    until("a small registry is copied whole", || host.reader.load().instance_count() == 15_951).await;
    assert!(!client.is_finished());
    client.abort();
    host.stop().await;
    server.stop().await;
}

#[tokio::test]
async fn copies_of_a_former_cluster_are_replaced() {
    let log = Log::new(&[1]);
    let server = Server::start(&log, RING).await;
    (0..100).for_each(|n| _ = server.write(register(&format!("old{n}"), "web", Status::Passing)));
    let host = Host::with_limits(&[&server], used(), FEW_TOPICS);
    let web = service("web");
    until("the cluster is known", || !host.backend.peers().is_empty()).await;
    copy(&host.reader, &web).await;
    let shown = host.reader.load().index_of(&web);
    server.stop().await;
    let server = Server::start(&Log::new(&[2]), RING).await;
    server.write(register("new", "web", Status::Passing));
    host.servers.send_replace(vec![server.address]);
    until("its registry is shown", || host.reader.load().instances("web").count() == 1).await;
    assert!(host.reader.load().index_of(&web) > shown);

    // The indexes of this host are now above the servers'. Copies must still make room, and keep their indexes.
    host.reach(server.write(register("new", "web", Status::Warning))).await;
    let before = ask(&host.reader, &web).await;
    let others = (0..1000).take_while(|_| host.reader.load().instances("web").count() > 0);
    for name in others.map(|number| format!("x{number}")) {
        server.write(register("other", &name, Status::Passing));
        copy(&host.reader, &service(&name)).await;
    }
    assert!(!host.reader.load().covers(&web));
    server.write(register("new", "web", Status::Critical));
    let after = ask(&host.reader, &web).await;
    assert!(after.0 > before.0 && after.1 != before.1, "{before:?}, then {after:?}");
    host.stop().await;
    server.stop().await;
}

#[tokio::test]
async fn copies_above_the_limit_are_evicted_unless_watched() {
    let log = Log::new(&[1]);
    let server = Server::start(&log, RING).await;
    let host = Host::with_limits(&[&server], used(), CopyLimits { instances: 5, ..CopyLimits::default() });
    let _watches = ["a", "b"].map(|name| host.reader.wait_for(&service(name)));
    for name in ["a", "b", "c", "d"] {
        (0..10).for_each(|n| _ = server.write(register(&format!("n{n}"), name, Status::Passing)));
        copy(&host.reader, &service(name)).await;
    }
    until("only watched services are left", || host.reader.load().instance_count() == 20).await;
    for name in ["a", "b"] {
        host.reach(server.write(register("new", name, Status::Passing))).await;
        assert_eq!(host.reader.load().instances(name).count(), 11, "{name}");
    }
    host.stop().await;
    server.stop().await;
}

/// Opens a stream without a sidecar.
async fn subscribe_to_node(server: &Server, name: &str) -> BoxStream<'static, Result<SubscribeEvent, String>> {
    let node = "host".into();
    let datacenter = "dc1".into();
    let begin = WatchRequest { node, datacenter, protocol_version: PROTOCOL_VERSION, ..WatchRequest::default() };
    let subscribe = Subscription::new(&Topic::Node(Key::new(name)), Index(0)).into_iter().collect();
    let first = SubscribeRequest { begin: Some(begin), subscribe, ..SubscribeRequest::default() };
    let requests = stream::iter([first]).chain(stream::pending());
    let events = Client::new().subscribe(&server.address.to_string(), requests).await.unwrap();
    events.map_err(|status| status.message().to_owned()).boxed()
}

#[tokio::test]
async fn only_changed_rows_of_a_node_are_sent() {
    let server = Server::start(&Log::new(&[1]), RING).await;
    (0..100).for_each(|n| _ = server.write(register("n", &format!("s{n}"), Status::Passing)));
    let events = subscribe_to_node(&server, "n").await;
    let mut parts = events.flat_map(|event| stream::iter(event.unwrap().parts));
    let mut next_node = async || loop {
        let part = timeout(LIMIT, parts.next()).await.unwrap().unwrap();
        if let Part::Node(node) = decode_part(&part).unwrap() {
            return node;
        }
    };
    assert!(next_node().await.is_whole);
    server.write(register("n", "a", Status::Passing));
    let part = next_node().await;
    assert_eq!((part.is_whole, part.services.len()), (false, 1));
    server.stop().await;
}

#[tokio::test]
async fn node_and_common_tables_may_be_larger_than_a_message() {
    let log = Log::new(&[1]);
    let text = "x".repeat(16 << 10);
    let server = Server::start(&log, RING).await;
    let rows = MAX_MESSAGE_BYTES / text.len() + 1;
    for number in 0..rows {
        let node = Node { name: "n".into(), ..Node::default() };
        let checks = vec![Check { id: format!("c{number}").into(), output: text.as_str().into(), ..Check::default() }];
        server.write(Command::Register(Box::new(Registration { node, checks, ..Registration::default() })));
        let id = format!("{number:032}").parse().unwrap();
        let name = format!("{number}{text}").into();
        let query = PreparedQuery { id, name, ..PreparedQuery::default() };
        server.write(Command::Query(QueryCommand::Create(Box::new(query))));
    }
    let host = Host::with_copies(&[&server], used());
    let state = copy(&host.reader, &Topic::Node(Key::new("n"))).await;
    assert_eq!((state.node_checks("n").count(), state.queries().count()), (rows, rows));
    assert!(state.node_checks("n").all(|check| check.output.len() == text.len()));
    host.stop().await;
    server.stop().await;
}

/// What happens in a test of interleavings.
#[derive(Clone, Debug)]
enum Step {
    Servers(Event),
    /// Clients ask for these topics at the same time, which evicts others.
    Ask(Vec<Topic>),
    /// A client watches a topic until the end.
    Watch(Topic),
    /// The sidecar gets a moment to work.
    Pause,
}

/// The index of a topic never decreases, and grows with every change.
fn assert_follows(topic: &Topic, last: &mut (Index, String), now: (Index, String)) {
    assert!(now.0 > last.0 || now == *last, "{topic:?}: {last:?}, then {now:?}");
    *last = now;
}

async fn watch(reader: Reader, topic: Topic) {
    let waiting = reader.wait_for(&topic);
    let mut last = Default::default();
    loop {
        let next = waiting.next();
        assert_follows(&topic, &mut last, ask(&reader, &topic).await);
        next.await;
    }
}

/// Every copy equals the servers' state at the index of the view, and the host finally answers everything as they do.
async fn any_interleaving(steps: Vec<Step>, limits: CopyLimits) {
    let log = Log::new(&[1, 2]);
    let mut servers = vec![Server::start(&log, RING).await, Server::start(&log, RING).await];
    let first = log.append(register("first", "db-1", Status::Passing));
    servers.iter().for_each(|server| _ = server.store.apply_to(first));
    let host = Host::with_limits(&servers.iter().collect::<Vec<_>>(), used(), limits);
    let model = Store::new(&log, RING);
    let mut answers = BTreeMap::new();
    let mut observers = Vec::new();
    for step in steps {
        match step {
            Step::Servers(event) => happen(&log, &mut servers, event).await,
            Step::Ask(topics) => topics.iter().for_each(|topic| host.reader.request_copy(topic)),
            Step::Watch(topic) if observers.len() < MAX_WATCHED => {
                observers.push(tokio::spawn(watch(host.reader.clone(), topic)));
            }
            Step::Watch(_) | Step::Pause => tokio::time::sleep(Duration::from_millis(2)).await,
        }
        let copies = host.reader.load_full();
        model.apply_to(copies.index());
        for topic in copies.copied_topics() {
            let now = (copies.index_of(topic), content(&copies, topic));
            assert_eq!(now.1, content(&model.reader.load(), topic), "{topic:?} at {}", copies.index());
            assert_follows(topic, answers.entry(topic.clone()).or_default(), now);
        }
    }
    let last = log.append(register("last", "web", Status::Passing));
    servers.iter().for_each(|server| _ = server.store.apply_to(last));
    host.reach(last).await;
    let whole = servers[0].store.reader.load_full();
    for topic in &topics() {
        assert_eq!(ask(&host.reader, topic).await, (whole.index_of(topic), content(&whole, topic)), "{topic:?}");
    }
    // This node, the servers and the prefetched service are copied besides.
    assert!(host.reader.load().copied_topics().count() <= limits.topics + 3);
    for observer in observers {
        assert!(!observer.is_finished());
        observer.abort();
    }
    host.stop().await;
    for server in servers {
        server.stop().await;
    }
}

fn topics() -> Vec<Topic> {
    let nodes = (0..6).map(|node| Topic::Node(Key::new(&format!("n{node}"))));
    nodes.chain(["web", "db-1", "db-2", "absent"].map(service)).collect()
}

fn any_step() -> impl Strategy<Value = Step> {
    let topic = || prop::sample::select(topics());
    prop_oneof![
        8 => event().prop_map(Step::Servers),
        6 => prop::collection::vec(topic(), 1..6).prop_map(Step::Ask),
        1 => topic().prop_map(Step::Watch),
        4 => Just(Step::Pause),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn copies_equal_the_servers_state_after_any_interleaving(
        steps in prop::collection::vec(any_step(), 1..100),
        limits in prop_oneof![3 => Just(FEW_TOPICS), 1 => Just(CopyLimits::default())],
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(any_interleaving(steps, limits));
    }
}
