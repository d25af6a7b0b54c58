//! Bytes on a connection to the complete HTTP API: hyper, limits, router and
//! handlers, with a backend that accepts every write and stores nothing.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::{Arc, LazyLock},
    time::Duration,
};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential};
use lictor_backend::{Backend, BackendError, Request, Response, ServersReport};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_http::fixture::Fixture;
use lictor_registry::{
    command::{Command, KeyCommand, KeyEntry, Outcome, Registration, Written},
    model::{Check, Index, Node, Service, Status},
    state::StateWithKeys,
    view::{self, Contact, Reader, Writer},
};
use tokio::runtime::Runtime;

/// Sent after every input: a request that closes the connection, if the input leaves the parser able to read it.
const LAST: &[u8] = b"\r\n\r\nGET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
/// Timeout for a response. Many inputs are incomplete requests, which get none.
const PATIENCE: Duration = Duration::from_millis(30);
/// More than the size of any valid response.
const ANSWER_BYTES: usize = 4 << 20;

struct Servers;

#[async_trait]
impl Backend for Servers {
    async fn send(&self, request: Request, _: &Credential) -> Result<Response, BackendError> {
        match request {
            Request::Write(_) | Request::Commit(_) => {
                Ok(Response::Written(Written { index: Index(100), outcome: Outcome::Done }))
            }
            Request::Barrier => Ok(Response::Index(Index(1))),
            Request::Servers { .. } => Ok(Response::Servers(ServersReport::default())),
            Request::Renew(_) => Err(BackendError::NoLeader),
            _ => Err(BackendError::NoServers),
        }
    }

    fn contact(&self) -> Contact {
        Contact::new(true, Duration::ZERO)
    }

    fn leader(&self) -> Option<String> {
        Some("127.0.0.1:8300".into())
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

struct Interface {
    address: SocketAddr,
    _writer: Writer,
    _tasks: Tasks,
    _runtime: Runtime,
}

static INTERFACE: LazyLock<Interface> = LazyLock::new(|| {
    let runtime = Runtime::new().unwrap();
    let tasks = Tasks::new();
    let (mut writer, reader) = view::new();
    writer.replace(state());
    let address = runtime.block_on(start(reader, &tasks));
    Interface { address, _writer: writer, _tasks: tasks, _runtime: runtime }
});

fn state() -> StateWithKeys {
    let mut state = StateWithKeys::default();
    let service =
        Service { id: "web".into(), name: "web".into(), tags: vec!["a".into()], port: 80, ..Service::default() };
    let check = Check { id: "c".into(), service_id: "web".into(), status: Status::Passing, ..Check::default() };
    let node = Node { name: "n".into(), address: "127.0.0.1".into(), ..Node::default() };
    let registration = Registration { node, service: Some(service), checks: vec![check], ..Registration::default() };
    state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
    let entry = KeyEntry { key: "a/b".into(), value: "value".into(), flags: 7 };
    state.apply(Index(2), Time(0), &Command::Key(KeyCommand::Set(entry)));
    state
}

async fn start(reader: Reader, tasks: &Tasks) -> SocketAddr {
    let mut fixture = Fixture::default();
    let authority = Arc::new(Authority::open(reader.clone()));
    let http = &mut fixture.http;
    http.access.blocked =
        ["/v1/agent/join", "/v1/agent/service/register", "/v1/agent/check/register"].map(String::from).into();
    http.limits.connections_per_client = usize::MAX;
    http.page.is_on = true;
    http.page_files = lictor_ui::FILES;
    http.identity.node_name = "n".into();
    fixture.start(reader, Arc::new(Servers), authority, tasks).await.address
}

/// Sends the input and reads the responses.
pub fn run(data: &[u8]) {
    let mut stream = TcpStream::connect(INTERFACE.address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(data).and_then(|()| stream.write_all(LAST));
    let mut answer = Vec::new();
    let mut buffer = [0; 16 << 10];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        answer.extend_from_slice(&buffer[..length]);
        assert!(answer.len() < ANSWER_BYTES, "an answer without an end");
    }
    assert!(answer.is_empty() || answer.starts_with(b"HTTP/1."), "no HTTP");
}
