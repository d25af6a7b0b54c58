//! Two proxies of the mesh: `web` calls `db`. Each has its own agent in memory.

mod agent;
mod certificates;
mod decisions;
mod instances;

use lictor_base::time::Time;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::agent::{AUTHORIZE, Authority, FakeAgent, HOUR, INTENTIONS, ROOTS, uri};
use super::*;
use crate::mesh::{Engine, ProblemKind, RunningProxy, Source};

const REGISTRATION: &str = "/v1/agent/service/proxy";
const INSTANCES: &str = "/v1/health/connect/db";
const POLL: Duration = Duration::from_millis(10);

/// A proxy with its agent.
struct Host {
    agent: Arc<FakeAgent>,
    engine: Arc<Engine>,
    port: ReservedPort,
    proxy: Option<RunningProxy>,
}

impl Host {
    fn start(agent: Arc<FakeAgent>, registration: impl FnOnce(u16) -> Value) -> Self {
        let port = ReservedPort::free();
        agent.set(REGISTRATION, registration(port.address.port()));
        let engine = Engine::new(256, lictor_net::sources::Sources::default());
        let proxy = Some(engine.start(agent.clone(), Source::Registered("proxy".into())));
        Self { agent, engine, port, proxy }
    }

    /// A proxy of `db` in front of this application.
    async fn callee(agent: Arc<FakeAgent>, application: &TcpListener) -> Self {
        let proxy =
            json!({"DestinationServiceName": "db", "LocalServicePort": application.local_addr().unwrap().port()});
        agent.set("/v1/config/service-defaults/db", json!({}));
        let host = Self::start(agent, |port| json!({"Address": "127.0.0.1", "Port": port, "Proxy": proxy}));
        host.agent.wait_for_requests(&format!("{INTENTIONS}?"), 1).await;
        until(async || TcpStream::connect(host.port.address).await.is_ok()).await;
        host
    }

    /// Changes a document, and waits until the proxy has asked for the next change.
    async fn change(&self, path: &str, content: Value) {
        let blocking = format!("{path}?");
        self.agent.wait_for_requests(&blocking, 1).await;
        let before = self.agent.requests(&blocking);
        self.agent.set(path, content);
        self.agent.wait_for_requests(&blocking, before + 1).await;
    }

    fn has_problem(&self, kind: ProblemKind) -> bool {
        self.engine.problems(Duration::ZERO).iter().any(|problem| problem.kind == kind)
    }
}

pub(super) struct Pair {
    authority: Authority,
    web: Host,
    db: Host,
    pub application: TcpListener,
}

impl Pair {
    pub async fn start() -> Self {
        let authority = Authority::new();
        let application = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let db = Host::callee(FakeAgent::new(&authority, "db"), &application).await;

        let agent = FakeAgent::new(&authority, "web");
        agent.set(INSTANCES, json!([instance(db.port.address, 1)]));
        let web = Host::start(agent, |port| caller(&json!([{"DestinationName": "db", "LocalBindPort": port}])));
        let pair = Self { authority, web, db, application };
        until(async || pair.call().await.is_some()).await;
        pair
    }

    /// The local port of `web` for `db`.
    pub fn address(&self) -> SocketAddr {
        self.web.port.address
    }

    /// Returns the ends of the client and of the application, or `None` if the client is reset before the application is reached.
    async fn call(&self) -> Option<[Wire; 2]> {
        call(self.address(), &self.application).await
    }
}

async fn call(address: SocketAddr, application: &TcpListener) -> Option<[Wire; 2]> {
    let mut client = Wire::new(TcpStream::connect(address).await.ok()?);
    let accepted = tokio::select! {
        biased;
        stream = accept(application) => stream,
        end = client.rest() => {
            assert_eq!(end, Err(io::ErrorKind::ConnectionReset));
            return None;
        }
    };
    Some([client, Wire::new(accepted)])
}

fn caller(upstreams: &Value) -> Value {
    json!({"Proxy": {"DestinationServiceName": "web", "Upstreams": upstreams}})
}

fn instance(address: SocketAddr, weight: u32) -> Value {
    json!({"Node": {"Address": address.ip()}, "Service": {"Port": address.port(), "Weights": {"Passing": weight, "Warning": 1}}})
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    soon(async {
        while !condition().await {
            sleep(POLL).await;
        }
    })
    .await;
}

async fn assert_open([client, application]: &mut [Wire; 2]) {
    client.send("question\n").await;
    assert_eq!(application.until("\n").await.unwrap(), "question\n");
    application.send("answer\n").await;
    assert_eq!(client.until("\n").await.unwrap(), "answer\n");
}

async fn assert_reset(ends: [Wire; 2]) {
    for mut end in ends {
        assert_eq!(end.rest().await, Err(io::ErrorKind::ConnectionReset));
    }
}

#[tokio::test]
async fn a_close_and_a_reset_arrive_as_on_a_direct_connection() {
    let pair = Pair::start().await;
    for (side, is_reset) in [(0, false), (0, true), (1, false), (1, true)] {
        let mut ends = pair.call().await.unwrap();
        assert_open(&mut ends).await;
        ends.rotate_left(side);
        let [mut first, mut second] = ends;

        if is_reset {
            first.reset();
            assert_eq!(second.rest().await, Err(io::ErrorKind::ConnectionReset), "{side}");
        } else {
            first.0.shutdown().await.unwrap();
            assert_eq!(second.rest().await.as_deref(), Ok(""), "{side}");
            second.send("answer").await;
            drop(second);
            assert_eq!(first.rest().await.as_deref(), Ok("answer"), "{side}");
        }
    }
}

#[tokio::test]
async fn an_end_without_close_notify_arrives_as_a_reset() {
    let pair = Pair::start().await;
    let middle = TcpListener::bind("127.0.0.1:0").await.unwrap();
    pair.web.change(INSTANCES, json!([instance(middle.local_addr().unwrap(), 1)])).await;

    let client = Wire::new(connect(pair.address()).await);
    let mut from_web = accept(&middle).await;
    let mut to_db = connect(pair.db.port.address).await;
    let opening = async {
        let mut ends = [client, Wire::accept(&pair.application).await];
        assert_open(&mut ends).await;
        ends
    };
    let ends = tokio::select! {
        ends = opening => ends,
        copied = tokio::io::copy_bidirectional(&mut from_web, &mut to_db) => panic!("{copied:?}"),
    };
    from_web.shutdown().await.unwrap();
    to_db.shutdown().await.unwrap();
    assert_reset(ends).await;
}

#[tokio::test]
async fn limits_of_a_config_entry_apply_while_it_runs() {
    let pair = Pair::start().await;
    pair.db.change("/v1/config/service-defaults/db", json!({"MaxInboundConnections": 1})).await;
    let mut first = None;
    until(async || {
        // This ends the one before it.
        first = pair.call().await;
        first.is_some() && pair.call().await.is_none()
    })
    .await;
    drop(first);
    until(async || pair.call().await.is_some()).await;

    pair.db.agent.set("/v1/config/proxy-defaults/global", json!({"Config": {"handshake_timeout_ms": 50}}));
    until(async || {
        let mut silent = Wire::new(connect(pair.db.port.address).await);
        timeout(Duration::from_secs(1), silent.rest()).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn a_taken_port_is_a_problem_until_it_is_free() {
    let pair = Pair::start().await;
    let port = ReservedPort::free();
    let taken = TcpListener::bind(port.address).await.unwrap();
    let mut open = pair.call().await.unwrap();

    pair.web
        .change(REGISTRATION, caller(&json!([{"DestinationName": "db", "LocalBindPort": port.address.port()}])))
        .await;
    until(async || pair.web.has_problem(ProblemKind::Port)).await;
    assert!(TcpStream::connect(pair.address()).await.is_err());
    drop(taken);
    until(async || call(port.address, &pair.application).await.is_some()).await;
    assert!(!pair.web.has_problem(ProblemKind::Port));
    assert_open(&mut open).await;
}

#[tokio::test]
async fn a_stopped_proxy_keeps_no_port_and_no_connection() {
    let mut pair = Pair::start().await;
    let open = pair.call().await.unwrap();
    pair.db.proxy = None;
    assert_reset(open).await;
    assert!(TcpStream::connect(pair.db.port.address).await.is_err());
}
