//! Lookups and followers against servers that the test plays.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::Credential;
use lictor_backend::{Fetch, FetchHandler, Fetched, fake::Fake};
use lictor_base::tasks::Tasks;
use lictor_registry::{
    command::{Command, QueryCommand, Registration},
    model::{Node, PreparedQuery, Service, ServiceQuery},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Follower, Lookup, LookupSubject, Mode, Pace, Reads, Settings};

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
        Settings::new("n", "dc1"),
        backend.reader(),
        backend.clone(),
        backend.authority(),
        None,
        crate::Usage::new(false, backend.reader()),
        &Tasks::new(),
    )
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
    let lookup = Lookup { datacenter: "dc1".into(), subject: LookupSubject::Service("web".into()) };
    for (tokens, requests) in [(["a", "a"], 1), (["a", "b"], 2)] {
        let backend = backend(vec![(200, 1); 2]);
        let [one, other] = tokens.map(Credential::new);
        let reads = sidecar(&backend);
        let found = tokio::join!(reads.look_up(&lookup, &one), reads.look_up(&lookup, &other));
        assert!(matches!(found, (Ok(Some(_)), Ok(Some(_)))));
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
    let reads = sidecar(&backend);
    for has_leader in [true, false] {
        if !has_leader {
            backend.lose_leader(Duration::ZERO);
        }
        for (name, instances) in [("web", Some(1)), ("absent", Some(0)), ("unknown", None)] {
            let lookup = Lookup { datacenter: "".into(), subject: LookupSubject::Query(name.into(), None) };
            let rows = reads.look_up(&lookup, &Credential::none()).await.unwrap();
            assert_eq!(rows.map(|rows| rows.state.instance_count()), instances, "{name} {has_leader}");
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
