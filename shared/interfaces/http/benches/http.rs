//! What an HTTP read costs: encoding instances, and one round trip to an interface that has the answer.
//!
//! `cargo bench -p lictor-http --bench http`. The round trip is that of one caller on one connection over loopback, so
//! it is mostly the system's; how many answers a processor gives with many callers is measured with a load generator
//! against `lictor agent -dev`.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use lictor_acl::{Authority, Credential};
use lictor_backend::{Backend, BackendError, Request, Response};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_consul_json::rows::InstanceRow;
use lictor_http::fixture::Fixture;
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Node, Service, Status},
    state::State,
    view::{self, Contact, Reader},
};
use tokio::runtime::Runtime;
use uuid::Uuid;

const SIZES: [usize; 3] = [1, 10, 100];

/// A backend without servers, which is sufficient for stale reads.
struct Silent;

#[async_trait]
impl Backend for Silent {
    async fn send(&self, _: Request, _: &Credential) -> Result<Response, BackendError> {
        Err(BackendError::NoLeader)
    }

    fn contact(&self) -> Contact {
        Contact { known_leader: true, last: Duration::ZERO }
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A catalog with a service of each size, called by its number of instances.
fn catalog() -> State {
    let mut state = State::default();
    let mut index = 10;
    for size in SIZES {
        for number in 0..size {
            let node = Node {
                name: format!("node-{size}-{number}").into(),
                id: Some(Uuid::from_u128(index.into())),
                address: "10.0.0.1".into(),
                ..Node::default()
            };
            let id = format!("{size}-{number}");
            let service = Service {
                id: id.clone().into(),
                name: size.to_string().into(),
                tags: vec!["primary".into(), "v1".into()],
                port: 8080,
                ..Service::default()
            };
            let check = |id: &str, service: &str| Check {
                id: id.into(),
                service_id: service.into(),
                status: Status::Passing,
                output: "HTTP GET http://10.0.0.1:8080/health: 200 OK".into(),
                ..Check::default()
            };
            let checks = vec![check("serfHealth", ""), check(&format!("service:{id}"), &id)];
            let registration = Registration { node, service: Some(service), checks, skip_node_update: false };
            state.apply(Index(index), Time(index), &Command::Register(Box::new(registration)));
            index += 1;
        }
    }
    state
}

async fn interface(reader: Reader, tasks: &Tasks) -> SocketAddr {
    let mut fixture = Fixture::default();
    let authority = Arc::new(Authority::open(reader.clone()));
    fixture.http.identity.server_address = None;
    fixture.start(reader, Arc::new(Silent), authority, tasks).await.address
}

/// Sends the request, and reads as many bytes as the first answer to it had.
fn exchange(stream: &mut TcpStream, request: &[u8], answer: &mut [u8]) {
    stream.write_all(request).expect("the interface reads");
    stream.read_exact(answer).expect("the interface answers");
}

/// How long the answer is: asked once, with the connection closed after it.
fn length(address: SocketAddr, path: &str) -> usize {
    let mut stream = TcpStream::connect(address).expect("the interface listens");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: bench\r\nConnection: close\r\n\r\n").expect("the interface reads");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("the interface answers");
    answer.len() - "connection: close\r\n".len()
}

fn encode(criterion: &mut Criterion) {
    let state = catalog();
    let mut group = criterion.benchmark_group("encode");
    for size in SIZES {
        let name = size.to_string();
        let rows = || state.instances(&name).map(|instance| InstanceRow::new(instance, "dc1")).collect::<Vec<_>>();
        let bytes = serde_json::to_vec(&rows()).expect("rows are JSON").len();
        group.throughput(Throughput::Bytes(bytes as u64));
        group.bench_function(BenchmarkId::from_parameter(size), |bencher| bencher.iter(|| serde_json::to_vec(&rows())));
    }
}

fn kept(criterion: &mut Criterion) {
    let runtime = Runtime::new().expect("a runtime");
    let tasks = Tasks::new();
    let (mut writer, reader) = view::new();
    writer.replace(catalog());
    let address = runtime.block_on(interface(reader, &tasks));
    let mut group = criterion.benchmark_group("kept");
    for size in SIZES {
        let path = format!("/v1/health/service/{size}?passing&stale");
        let request = format!("GET {path} HTTP/1.1\r\nHost: bench\r\n\r\n");
        let mut answer = vec![0; length(address, &path)];
        let mut stream = TcpStream::connect(address).expect("the interface listens");
        group.bench_function(BenchmarkId::from_parameter(size), |bencher| {
            bencher.iter(|| exchange(&mut stream, request.as_bytes(), &mut answer));
        });
    }
    group.finish();
    runtime.block_on(tasks.shutdown(Duration::from_secs(2)));
}

criterion_group!(benches, encode, kept);
criterion_main!(benches);
