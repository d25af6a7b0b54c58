//! Lookups and followers against servers that the test plays.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::{Credential, Resource};
use lictor_backend::{Fetch, FetchHandler, Fetched, datacenters::CLUSTER_HEADER, fake::Fake};
use lictor_base::{cluster::ClusterId, error_phrases::NO_PATH, tasks::Tasks};
use lictor_registry::{
    command::{Command, QueryCommand, Registration},
    lineage::Lineage,
    model::{Index, Key, Node, PreparedQuery, Service, ServiceQuery},
    state::Topic,
    view,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Caller, Follower, Missing, Mode, Pace, Question, Reads, Resolution, Settings};

const MAX_STALE: Duration = Duration::from_hours(1);
const WEB: &str = r#"[{"Node": {"Node": "n"}, "Service": {"ID": "web", "Service": "web"}}]"#;

/// Returns these statuses and indexes in turn, each with an empty list.
struct Server(Mutex<std::vec::IntoIter<(u16, u64)>>);

#[async_trait]
impl FetchHandler for Server {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        let (status, index) = self.0.lock().next()?;
        let mut fetched = Fetched { status, body: "[]".into(), ..Fetched::default() };
        fetched.headers.insert("x-consul-index", index.into());
        Some(fetched)
    }
}

fn backend(responses: Vec<(u16, u64)>) -> Arc<Fake> {
    let backend = Fake::new();
    backend.server().open(Server(Mutex::new(responses.into_iter())));
    backend
}

fn sidecar(backend: &Arc<Fake>) -> Arc<Reads> {
    Reads::start(
        Settings { max_stale: MAX_STALE, ..Settings::new("n", "dc1") },
        backend.reader(),
        backend.clone(),
        backend.authority(),
        None,
        crate::Usage::new(false, backend.reader()),
        &Tasks::new(),
    )
}

async fn resolve(reads: &Reads, question: &Question<'_>) -> Resolution {
    reads.resolve(question, Caller::agent(&Credential::none())).await
}

#[tokio::test(start_paused = true)]
async fn a_follower_starts_again_after_older_data_or_an_error_and_pauses_longer_each_time() {
    let backend = backend(vec![(200, 7), (404, 9), (200, 8), (500, 0), (500, 0), (200, 3)]);
    let second = Duration::from_secs(1);
    let pace = Pace { wait: 60 * second, shortest_pause: second, longest_pause: 30 * second, max_bytes: 100 };
    let first = Fetch { path_and_query: "/v1/kv/a?raw".into(), ..Fetch::default() };
    let mut follower = Follower::new(backend.clone(), first, pace);
    for (pause_s, parameters, is_older) in [
        (0, "", Some(false)),
        (1, "&stale&index=7&wait=60s", Some(false)),
        (1, "&stale&index=9&wait=60s", Some(true)),
        (1, "", None),
        (2, "", None),
        (4, "", Some(false)),
    ] {
        let started = Instant::now();
        assert_eq!(follower.next().await.ok().map(|followed| followed.is_older), is_older);
        assert!((pause_s * second * 7 / 10..=pause_s * second * 13 / 10).contains(&started.elapsed()), "{pause_s}");
        assert_eq!(backend.fetches().pop().unwrap().path_and_query, format!("/v1/kv/a?raw{parameters}"));
    }
}

#[tokio::test]
async fn concurrent_lookups_share_a_request_only_with_the_same_token() {
    let lookup =
        crate::Lookup { datacenter: "dc1".into(), subject: crate::LookupSubject::Address([10, 0, 0, 1].into()) };
    for (tokens, requests) in [(["a", "a"], 1), (["a", "b"], 2)] {
        let backend = backend(vec![(404, 1); 2]);
        let [one, other] = tokens.map(Credential::new);
        let reads = sidecar(&backend);
        let found = tokio::join!(reads.look_up(&lookup, &one), reads.look_up(&lookup, &other));
        assert!(matches!(found, (Ok(None), Ok(None))));
        assert_eq!(backend.fetches().len(), requests, "{tokens:?}");
    }
}

#[tokio::test]
async fn without_servers_a_prepared_query_gets_the_instances_of_the_view() {
    let backend = backend(Vec::new());
    let node = Node { name: "n".into(), address: "10.0.0.1".into(), ..Node::default() };
    let service = Some(Service { id: "web".into(), name: "web".into(), ..Service::default() });
    backend.apply(&Command::Register(Box::new(Registration {
        node,
        service,
        checks: Vec::new(),
        skip_node_update: false,
    })));
    for (id, name) in [(1, "web"), (2, "absent")] {
        let service = ServiceQuery { service: name.into(), near: "_agent".into(), ..ServiceQuery::default() };
        let query =
            PreparedQuery { id: uuid::Uuid::from_u128(id), name: name.into(), service, ..PreparedQuery::default() };
        backend.apply(&Command::Query(QueryCommand::Create(Box::new(query))));
    }
    // The view has no coordinates.
    let (mut writer, reader) = view::new();
    let services = ["web", "absent"].map(|name| Topic::Service(Key::new(name)));
    writer.replace(backend.reader().load().restricted_to(services));
    let usage = crate::Usage::new(false, reader.clone());
    let reads = Reads::start(
        Settings::new("n", "dc1"),
        reader,
        backend.clone(),
        backend.authority(),
        None,
        usage,
        &Tasks::new(),
    );
    for has_leader in [true, false] {
        if !has_leader {
            backend.lose_leader(Duration::ZERO);
        }
        for (name, expected) in [("web", (1, None)), ("absent", (0, None)), ("unknown", (0, Some(Missing::Query)))] {
            let known = resolve(&reads, &Question::query(name)).await.unwrap();
            assert_eq!((known.served().count(), known.missing), expected, "{name} {has_leader}");
        }
    }
    let asked: Vec<_> = backend.fetches().into_iter().map(|fetch| fetch.path_and_query).collect();
    assert_eq!(asked, ["/v1/query/web/execute?stale&near=n", "/v1/query/absent/execute?stale&near=n"]);
}

#[tokio::test]
async fn an_empty_view_does_not_answer_a_stale_read() {
    let backend = backend(Vec::new());
    let reads = sidecar(&backend);
    assert!(reads.backend.contact().known_leader && reads.without_servers(Mode::Stale(None)).is_none());
    let node = Node { name: "n".into(), address: "10.0.0.1".into(), ..Node::default() };
    let registration = Registration { node, service: None, checks: Vec::new(), skip_node_update: false };
    backend.apply(&Command::Register(Box::new(registration)));
    assert!(matches!(reads.without_servers(Mode::Stale(None)), Some(Ok(_))));
}

/// How another datacenter responds.
#[derive(Clone, Copy)]
struct Remote {
    cluster: ClusterId,
    restored: Index,
    status: u16,
    body: &'static str,
    /// The body for `?passing` and for prepared queries.
    filtered: &'static str,
    index: u64,
    /// `None` if it has a leader.
    age_ms: Option<u64>,
}

struct RemoteServer(Arc<Mutex<Remote>>);

#[async_trait]
impl FetchHandler for RemoteServer {
    async fn fetch(&self, fetch: Fetch) -> Option<Fetched> {
        let Remote { cluster, restored, status, body, filtered, index, age_ms } = *self.0.lock();
        let mut fetched = Fetched { status, body: body.into(), ..Fetched::default() };
        if fetch.path_and_query.starts_with("/v1/status/cluster") {
            fetched.body = serde_json::to_vec(&Lineage { restored, ..Lineage::default() }).unwrap().into();
        } else if fetch.path_and_query.ends_with("?passing") || fetch.path_and_query.starts_with("/v1/query/") {
            fetched.body = filtered.into();
        }
        fetched.headers.insert(crate::copy_terms::HEADER, "00 true true".parse().unwrap());
        fetched.headers.insert(CLUSTER_HEADER, cluster.to_string().parse().unwrap());
        fetched.headers.insert("x-consul-index", index.into());
        fetched.headers.insert("x-consul-knownleader", age_ms.is_none().to_string().parse().unwrap());
        fetched.headers.insert("x-consul-lastcontact", age_ms.unwrap_or(0).into());
        Some(fetched)
    }
}

/// A sidecar, and a datacenter with an instance of `web`.
fn with_remote() -> (Arc<Reads>, Arc<Mutex<Remote>>) {
    let first = Remote {
        cluster: ClusterId::random(),
        restored: Index(0),
        status: 200,
        body: WEB,
        filtered: WEB,
        index: 9,
        age_ms: None,
    };
    let remote = Arc::new(Mutex::new(first));
    let backend = Fake::new();
    backend.remote().open(RemoteServer(remote.clone()));
    (sidecar(&backend), remote)
}

#[tokio::test(start_paused = true)]
async fn a_remote_name_is_denied_only_by_servers_that_can_know() {
    let (reads, remote) = with_remote();
    let first = *remote.lock();
    let successor = Remote { cluster: ClusterId::random(), body: "[]", ..first };
    let no_path = Remote { status: 500, body: NO_PATH.as_str(), ..first };
    let question = Question { datacenter: Some("dc2".into()), ..Question::service("web") };
    let outcome = async || match resolve(&reads, &question).await {
        Ok(known) if !known.is_empty() => "found",
        Err(error) if error.is_outage() => "unknown",
        _ => "denied",
    };
    for (what, response, expected) in [
        ("a datacenter that was never met", no_path, "denied"),
        ("the first cluster", first, "found"),
        ("its departure", no_path, "denied"),
        ("an outdated server", Remote { age_ms: Some(3_600_000), ..first }, "unknown"),
        ("an empty successor", successor, "unknown"),
        ("one that lacks the token", Remote { status: 403, ..successor }, "unknown"),
        ("a backup without the service", Remote { restored: Index(5), ..successor }, "denied"),
        ("the first cluster again", first, "found"),
        ("a registration at the successor", Remote { body: WEB, ..successor }, "found"),
        ("its removal", successor, "denied"),
        ("another empty successor", Remote { body: "[]", ..first }, "unknown"),
    ] {
        *remote.lock() = response;
        assert_eq!(outcome().await, expected, "{what}");
    }
    tokio::time::advance(MAX_STALE).await;
    assert_eq!(outcome().await, "denied");
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_has_a_service_may_select_none_of_its_instances() {
    for (path, subject, filtered) in [
        ("/v1/health/service/web?passing", (Resource::Service, "web"), "[]"),
        ("/v1/query/near/execute", (Resource::Query, "near"), r#"{"Service": "web", "Nodes": []}"#),
    ] {
        let (reads, remote) = with_remote();
        let first = *remote.lock();
        let successor = Remote { cluster: ClusterId::random(), filtered, ..first };
        let fetch = Fetch { path_and_query: path.into(), datacenter: "dc2".into(), ..Fetch::default() };
        for (what, response, is_answered) in [
            ("the first cluster", first, true),
            ("an empty successor", Remote { body: "[]", ..successor }, false),
            ("a critical instance at the successor", successor, true),
            ("its removal", Remote { body: "[]", ..successor }, true),
        ] {
            *remote.lock() = response;
            assert_eq!(
                reads.remote_backend(Some(subject)).fetch(fetch.clone()).await.is_ok(),
                is_answered,
                "{path}: {what}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_outlasts_outdated_servers_and_an_empty_successor() {
    let (reads, remote) = with_remote();
    let first = *remote.lock();
    let empty = Remote { body: "[]", ..first };
    let name = crate::RemoteService { datacenter: "dc2".into(), service: "web".into() };
    let subscription = reads.subscribe(name, &Credential::none()).unwrap();
    for (what, response, instances) in [
        ("the first response", first, 1),
        ("a server that has missed changes", Remote { index: 8, age_ms: Some(1), ..empty }, 1),
        ("one that is too old", Remote { age_ms: Some(3_600_000), ..empty }, 1),
        ("a successor", Remote { cluster: ClusterId::random(), ..empty }, 1),
        ("a recovered leader", Remote { index: 8, ..empty }, 0),
    ] {
        *remote.lock() = response;
        tokio::time::sleep(Duration::from_secs(40)).await;
        let known = subscription.resolve(&Question::service("web")).unwrap();
        assert_eq!(known.served().count(), instances, "{what}");
    }
}

#[test]
fn a_recorded_failover_keeps_its_form() {
    lictor_backend::json_call::assert_round_trip::<crate::FailoverRequest>(include_str!(
        "../recorded/0.5.0/failover.json"
    ));
}
