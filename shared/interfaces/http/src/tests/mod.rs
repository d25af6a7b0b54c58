//! Tests of the whole HTTP interface over real connections, with [`Fake`] as the backend.

mod access;
mod agent;
mod blocking;
mod cache;
mod connections;
mod datacenters;
mod diagnostics;
mod events;
mod health;
mod history;
mod key_listing;
mod kubernetes;
mod kv;
mod large_responses;
mod page;
mod prepared;
mod profile;
mod robustness;
mod scans;
mod tenants;

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, client::conn::http1::SendRequest};
use hyper_util::rt::TokioIo;
use lictor_agent::Agent;
use lictor_backend::fake::Fake;
use lictor_base::tasks::Tasks;
use lictor_config::http::{Limits, Page};
use lictor_reads::RemoteService;
use lictor_registry::{
    command::{Command, Registration, TimelineCommand},
    level::{ClusterLevel, LevelRise},
    model::{Check, Node, SERF_HEALTH, SERVER_SERVICE, Service, Status, timeline::Exclusions},
};
use lictor_telemetry::monitor::Monitor;
use serde_json::Value;
use tokio::{net::TcpStream, sync::mpsc};
use uuid::Uuid;

use super::*;
use crate::{
    control,
    fixture::{Fixture, Started},
};

/// Longer than any step of a test takes.
const PATIENCE: Duration = Duration::from_secs(20);

/// A response as the client receives it.
#[derive(Debug)]
struct Reply {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    fn index(&self) -> u64 {
        self.header("x-consul-index").unwrap().parse().unwrap()
    }
}

/// The HTTP interface of one node on a free port.
struct TestServer {
    backend: Arc<Fake>,
    address: SocketAddr,
    agent: Agent,
    requests: Mutex<mpsc::Receiver<control::Request>>,
    monitor: Monitor,
    context: Arc<Context>,
    tasks: Tasks,
}

impl TestServer {
    async fn start() -> Self {
        Self::with(|_| ()).await
    }

    async fn with(change: impl FnOnce(&mut Fixture)) -> Self {
        Self::with_copies(&[], change).await
    }

    /// Starts a server that has copies of these services of other datacenters.
    async fn with_copies(copied: &[RemoteService], change: impl FnOnce(&mut Fixture)) -> Self {
        Self::over(Fake::new(), copied, change).await
    }

    /// Starts a server with this backend.
    async fn over(backend: Arc<Fake>, copied: &[RemoteService], change: impl FnOnce(&mut Fixture)) -> Self {
        Self::of(backend, copied, Some(profile::fake), change).await
    }

    /// Starts a server with this backend and profiler.
    async fn of(
        backend: Arc<Fake>,
        copied: &[RemoteService],
        profiler: Option<TakeProfile>,
        change: impl FnOnce(&mut Fixture),
    ) -> Self {
        let mut fixture = Fixture { profiler, ..Fixture::default() };
        fixture.http.page_files = lictor_ui::FILES;
        fixture.reads.cached_services = copied.to_vec();
        change(&mut fixture);
        let tasks = Tasks::new();
        let Started { address, context, requests } =
            fixture.start(backend.reader(), backend.clone(), backend.authority(), &tasks).await;
        let agent = context.agent.clone();
        let monitor = context.monitor.clone();
        Self { backend, address, agent, requests: Mutex::new(requests), monitor, context, tasks }
    }

    /// Starts a server whose agent runs, so that it writes registrations to the registry.
    async fn start_with_agent() -> Self {
        let server = Self::start().await;
        server.agent.start(&server.tasks);
        server.agent.adopted().await;
        server
    }

    /// Finishes the upgrade to this program.
    fn raise_level(&self) {
        self.backend.apply(&Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::SUPPORTED).into()));
    }

    /// Begins the history, as a leader with the default settings does.
    fn record_history(&self) {
        let exclusions = Some(Arc::new(Exclusions { prefixes: vec!["vault/".into()], locked: true }));
        self.backend.apply(&Command::Timeline(TimelineCommand::Lead { leader: "node-a".into(), term: 2, exclusions }));
    }

    /// Registers what the leader registers for its own node.
    fn register_itself(&self) {
        let address = |network: &str| (network.into(), "127.0.0.1".into());
        let node = Node {
            name: "node-a".into(),
            id: Some(Uuid::from_u128(1)),
            address: "127.0.0.1".into(),
            tagged_addresses: ["lan", "lan_ipv4", "wan", "wan_ipv4"].map(address).into(),
            meta: [("consul-network-segment".into(), "".into())].into(),
            ..Node::default()
        };
        let meta = [
            ("non_voter", "false"),
            ("raft_version", "3"),
            ("read_replica", "false"),
            ("serf_protocol_current", "2"),
            ("serf_protocol_max", "5"),
            ("serf_protocol_min", "1"),
            ("version", "1.10.12"),
        ];
        let service = Service {
            id: SERVER_SERVICE.into(),
            name: SERVER_SERVICE.into(),
            port: 8300,
            meta: meta.map(|(key, value)| (key.into(), value.into())).into(),
            ..Service::default()
        };
        let check = Check {
            id: SERF_HEALTH.into(),
            name: "Serf Health Status".into(),
            status: Status::Passing,
            output: "Agent alive and reachable".into(),
            ..Check::default()
        };
        let registration = Registration { node, service: Some(service), checks: vec![check], skip_node_update: false };
        self.backend.apply(&Command::Register(Box::new(registration)));
        self.backend.apply(&Command::SetAutopilot { autopilot: Box::default(), expected: None });
    }

    /// Registers an instance of `service` with this port on a separate node.
    fn register(&self, service: &str, port: u16) {
        let node = Node { name: format!("on-{service}").into(), address: "10.0.0.1".into(), ..Node::default() };
        let service = Service { id: service.into(), name: service.into(), port, ..Service::default() };
        let registration = Registration { node, service: Some(service), ..Registration::default() };
        self.backend.apply(&Command::Register(Box::new(registration)));
    }

    async fn get(&self, path: &str) -> Reply {
        self.send(Method::GET, path, "").await
    }

    async fn send(&self, method: Method, path: &str, body: &str) -> Reply {
        self.send_with(method, path, body, &[]).await
    }

    async fn send_with(&self, method: Method, path: &str, body: &str, headers: &[(&str, &str)]) -> Reply {
        let mut request = http::Request::builder().method(&method).uri(path).header("host", "test");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap();
        let reply = tokio::time::timeout(PATIENCE, exchange(self.address, request)).await.expect("no answer came");
        if !reply.headers.contains_key("content-encoding") {
            let kind = reply.header("content-type").unwrap_or_default();
            let problem = openapi::tests::problem(method.as_str(), path, reply.status.as_u16(), kind, &reply.body);
            assert_eq!(problem, None, "{method} {path} against its description: {reply:?}");
        }
        reply
    }
}

async fn exchange(address: SocketAddr, request: http::Request<Full<Bytes>>) -> Reply {
    let stream = TcpStream::connect(address).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    let answer = async {
        let response = sender.send_request(request).await.unwrap();
        let (head, body) = response.into_parts();
        Reply { status: head.status, headers: head.headers, body: body.collect().await.unwrap().to_bytes() }
    };
    tokio::pin!(connection, answer);
    tokio::select! {
        reply = &mut answer => reply,
        _ = &mut connection => answer.await,
    }
}

/// A response without an end.
struct Stream {
    body: Incoming,
    /// The connection ends when its sender is dropped.
    _sender: SendRequest<Full<Bytes>>,
}

impl Stream {
    async fn open(server: &TestServer, path: &str) -> Self {
        let stream = TcpStream::connect(server.address).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        server.tasks.spawn_short(async move {
            let _ = connection.await;
        });
        let request = http::Request::builder().uri(path).header("host", "test").body(Full::<Bytes>::default()).unwrap();
        let response = tokio::time::timeout(PATIENCE, sender.send_request(request)).await.expect("no head").unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        Self { body: response.into_body(), _sender: sender }
    }

    async fn piece(&mut self) -> Option<Bytes> {
        let frame = tokio::time::timeout(PATIENCE, self.body.frame()).await.expect("nothing more came");
        frame.map(|frame| frame.unwrap().into_data().unwrap())
    }
}
