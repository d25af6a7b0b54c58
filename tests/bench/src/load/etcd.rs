//! etcd: three servers with their default settings, which store each write on disk, and clients that write and watch.
//!
//! The clients use gRPC, because etcd's JSON gateway adds a hop. The messages are the needed parts of `etcdserverpb`.

use std::{
    error::Error,
    path::Path,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, future::try_join_all, stream};
use hyper::http::uri::PathAndQuery;
use lictor_tests::{http, ports, process::Process, wait};
use prost::Message;
use tokio::runtime::Runtime;
use tonic::{Request, Streaming, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

use super::{
    command,
    store::{self, SERVERS, Store, VALUE},
    wrk::Answers,
};
use crate::processor::Processes;

const ELECTION_LIMIT: Duration = Duration::from_secs(30);
/// Connections that create keys.
const CREATORS: usize = 16;
/// etcd's limit for the operations of a transaction.
const CREATED_AT_ONCE: usize = 128;

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub struct Etcd {
    /// The client port of each server.
    ports: [u16; SERVERS],
    servers: Vec<Process>,
}

impl Etcd {
    /// Starts the servers.
    ///
    /// # Panics
    /// A server does not start.
    pub fn start(directory: &Path) -> Self {
        let ports = [(); SERVERS].map(|()| ports::free());
        let peers = [(); SERVERS].map(|()| url(ports::free()));
        let members: Vec<String> = (0..SERVERS).map(|server| format!("etcd-{server}={}", peers[server])).collect();

        let start = |server: usize| {
            let name = format!("etcd-{server}");
            let client = url(ports[server]);
            let mut etcd = command("etcd");
            etcd.args(["--name", &name, "--initial-cluster", &members.join(",")]);
            etcd.args(["--listen-peer-urls", &peers[server], "--initial-advertise-peer-urls", &peers[server]]);
            etcd.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            Process::start(&name, directory, etcd.arg("--data-dir").arg(directory.join(&name)))
        };
        Self { ports, servers: (0..SERVERS).map(start).collect() }
    }

    /// The client port of a server that does not lead.
    pub fn follower(&self) -> u16 {
        let leader = self.leader();
        self.ports.into_iter().find(|port| *port != leader).expect("there are several servers")
    }

    /// A function that writes the key with a number, on one connection to the leader.
    pub fn writer(&self) -> impl FnMut(usize) + use<> {
        let runtime = runtime();
        let mut client =
            runtime.block_on(Client::connect(self.leader())).unwrap_or_else(|error| panic!("etcd: {error}"));
        move |number| {
            let written = runtime.block_on(client.call("/etcdserverpb.KV/Put", put(store::key(number))));
            written.unwrap_or_else(|error| panic!("etcd: {error}"));
        }
    }

    fn leader(&self) -> u16 {
        wait::until("a leader of etcd", ELECTION_LIMIT, || {
            self.ports.into_iter().find(|port| is_leader(*port)).ok_or("no server reports that it leads")
        })
    }

    /// Runs clients of the leader on one thread, and returns their results.
    fn clients<T>(&self, count: usize, work: impl AsyncFn(&mut Client, usize) -> Outcome<T>) -> Vec<T> {
        let leader = self.leader();
        let work = &work;
        let clients = (0..count).map(|number| async move { work(&mut Client::connect(leader).await?, number).await });
        runtime().block_on(try_join_all(clients)).unwrap_or_else(|error| panic!("etcd: {error}"))
    }
}

impl Store for Etcd {
    fn fill(&self, count: usize) {
        self.clients(CREATORS, async |client, creator| {
            let numbers: Vec<usize> = (creator..count).step_by(CREATORS).collect();
            for numbers in numbers.chunks(CREATED_AT_ONCE) {
                let success = numbers.iter().map(|number| RequestOp { put: Some(put(store::key(*number))) }).collect();
                client.call("/etcdserverpb.KV/Txn", TxnRequest { success }).await?;
            }
            Ok(())
        });
    }

    fn write(&self, callers: usize, seconds: u64) -> Answers {
        store::answers(&self.clients(callers, async |client, caller| {
            let end = Instant::now() + Duration::from_secs(seconds);
            let write = async |key| client.call("/etcdserverpb.KV/Put", put(key)).await;
            store::write_until(end, caller, callers, write).await
        }))
    }

    fn processes(&self) -> Processes {
        Processes::all(&self.servers.iter().map(|server| ("etcd", server.id())).collect::<Vec<_>>())
    }
}

/// Opens a watch of all keys of [`store::key`], on its own connection.
pub async fn watch(port: u16) -> Outcome<Streaming<WatchResponse>> {
    // The range ends with the character after the slash.
    let request = WatchRequest { create: Some(WatchCreateRequest { key: "/".into(), range_end: "0".into() }) };
    let requests = Request::new(stream::iter([request]).chain(stream::pending()));
    let Client(mut client) = Client::connect(port).await?;
    client.ready().await?;
    let method = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
    Ok(client.streaming(requests, method, ProstCodec::default()).await?.into_inner())
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

fn is_leader(port: u16) -> bool {
    http::Client::new(port).get("/metrics").is_ok_and(|metrics| metrics.text().contains("\netcd_server_is_leader 1"))
}

/// A connection to a server.
struct Client(Grpc<Channel>);

impl Client {
    async fn connect(port: u16) -> Outcome<Self> {
        Ok(Self(Grpc::new(Channel::from_shared(url(port))?.connect().await?)))
    }

    /// Calls a method, and ignores the fields of its response.
    async fn call<M: Message + 'static>(&mut self, method: &'static str, message: M) -> Outcome<()> {
        self.0.ready().await?;
        self.0.unary(Request::new(message), PathAndQuery::from_static(method), ProstCodec::<M, ()>::default()).await?;
        Ok(())
    }
}

fn put(key: String) -> PutRequest {
    PutRequest { key, value: VALUE.to_vec() }
}

#[derive(Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<WatchCreateRequest>,
}

#[derive(Message)]
struct WatchCreateRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
}

#[derive(Message)]
pub struct WatchResponse {
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Encoded events, one for each changed key.
    #[prost(bytes = "vec", repeated, tag = "11")]
    pub events: Vec<Vec<u8>>,
}
