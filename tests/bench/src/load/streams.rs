//! The watch streams of many hosts, proxies or applications at one agent, each on its own connection.
//!
//! No other program speaks the protocol between sidecars and servers, and a thousand sidecars do not fit on one
//! machine. This module reads streams like a sidecar, but discards the data.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use lictor_proto::{
    client::{Client, PROTOCOL_VERSION},
    discovery::{DeltaDiscoveryRequest, aggregated_discovery_service_client::AggregatedDiscoveryServiceClient},
    internal::{
        Heartbeat, SubscribeEvent, SubscribeRequest, Subscription, WatchRequest, subscription::Topic,
        watch_event::Event,
    },
    v1::{WatchKeysRequest, registry_client::RegistryClient, watch_keys_request, watch_keys_response},
};
use lictor_tests::wait;
use tokio::runtime::Runtime;
use tonic::Streaming;

use super::etcd;

/// Longest time until every stream is open, or has received a change.
const LIMIT: Duration = Duration::from_secs(90);

/// Size limit of a response to a proxy.
const MOST_BYTES: usize = 64 << 20;

/// Open streams, closed when dropped.
#[derive(Debug)]
pub struct Streams {
    count: usize,
    seen: Arc<Seen>,
    _runtime: Runtime,
}

#[derive(Debug, Default)]
struct Seen {
    /// Number of streams that have received the complete state.
    complete: AtomicUsize,
    /// Number of changes received after the state, over all streams.
    changes: AtomicUsize,
    /// The times at which streams received changes.
    times: Mutex<Vec<Instant>>,
}

impl Streams {
    /// Opens `count` streams at the server with this RPC port on loopback, and waits until each has received the state.
    ///
    /// # Panics
    /// A stream cannot be opened, or does not receive the state in time.
    pub fn open(port: u16, count: usize) -> Self {
        Self::start(count, |number, seen| follow(port, request(number), seen))
    }

    /// As [`Streams::open`], for hosts that already have the server's state. A large one would take too long to send.
    ///
    /// # Panics
    /// As [`Streams::open`].
    pub fn resume(port: u16, count: usize) -> Self {
        let Heartbeat { index, server_ids, .. } = runtime().block_on(heartbeat(port));
        let resumed = |number| WatchRequest { resume_index: index, server_ids: server_ids.clone(), ..request(number) };
        Self::start(count, |number, seen| follow(port, resumed(number), seen))
    }

    /// As [`Streams::open`], for hosts that copy only their own node and some services. `services` returns those of each host.
    ///
    /// # Panics
    /// As [`Streams::open`].
    pub fn subscribe(port: u16, count: usize, services: impl Fn(usize) -> Vec<String>) -> Self {
        Self::start(count, |number, seen| subscribe(port, number, services(number), seen))
    }

    /// As [`Streams::open`], for proxies that follow all `services` services at the agent with this gRPC port.
    ///
    /// # Panics
    /// As [`Streams::open`].
    pub fn discover(port: u16, count: usize, services: usize) -> Self {
        Self::start(count, move |number, seen| discover(port, number, services, seen))
    }

    /// As [`Streams::open`], for applications that watch a prefix with `keys` keys at the agent with this gRPC port.
    ///
    /// # Panics
    /// As [`Streams::open`].
    pub fn watch_keys(port: u16, count: usize, prefix: &'static str, keys: usize) -> Self {
        Self::start(count, move |_, seen| watch_keys(port, prefix, keys, seen))
    }

    /// As [`Streams::open`], for watchers of all keys at the server of etcd with this client port.
    ///
    /// # Panics
    /// As [`Streams::open`].
    pub fn watch_etcd(port: u16, count: usize) -> Self {
        Self::start(count, move |_, seen| watch_etcd(port, seen))
    }

    fn start<F: Future<Output = ()> + Send + 'static>(count: usize, follow: impl Fn(usize, Arc<Seen>) -> F) -> Self {
        let runtime = runtime();
        let seen = Arc::new(Seen::default());
        for number in 0..count {
            runtime.spawn(follow(number, seen.clone()));
        }
        let streams = Self { count, seen, _runtime: runtime };
        wait::timed("every stream has the state", LIMIT, || {
            let complete = streams.seen.complete.load(Ordering::Relaxed);
            wait::ensure(complete == count, || format!("{complete} of {count} have"))
        });
        streams
    }

    /// Number of changes received so far, over all streams.
    pub fn changes(&self) -> usize {
        self.seen.changes.load(Ordering::Relaxed)
    }

    /// Waits until [`Streams::changes`] has reached `count`.
    ///
    /// # Panics
    /// This takes too long.
    pub fn wait_for_changes(&self, count: usize) {
        wait::timed("every stream has the changes", LIMIT, || {
            wait::ensure(self.changes() >= count, || format!("{} of {count} have arrived", self.changes()))
        });
    }

    /// Calls `change`, which must make one change. Returns the time at which each stream received it.
    ///
    /// # Panics
    /// A stream does not receive the change in time.
    pub fn times_of(&self, change: impl FnOnce()) -> Vec<Instant> {
        self.times().clear();
        change();
        wait::until("every stream has the change", LIMIT, || {
            let seen = self.times().len();
            wait::ensure(seen >= self.count, || format!("{seen} of {} have", self.count))
        });
        std::mem::take(&mut *self.times())
    }

    fn times(&self) -> MutexGuard<'_, Vec<Instant>> {
        self.seen.times()
    }
}

impl Seen {
    fn times(&self) -> MutexGuard<'_, Vec<Instant>> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn runtime() -> Runtime {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.unwrap_or_else(|error| panic!("a runtime: {error}"))
}

/// The request of the host with this number, which has nothing yet.
fn request(number: usize) -> WatchRequest {
    WatchRequest {
        has_sparse_view: true,
        node_id: Default::default(),
        node: format!("host-{number}"),
        datacenter: "dc1".into(),
        resume_index: 0,
        protocol_version: PROTOCOL_VERSION,
        server_ids: Vec::new(),
        position: None,
    }
}

/// Opens the stream of a host that copies its own node and these services.
async fn open_subscriptions(port: u16, number: usize, services: Vec<String>) -> Streaming<SubscribeEvent> {
    let begin = request(number);
    let topics = services.into_iter().map(Topic::Service).chain([Topic::Node(begin.node.clone())]);
    let subscribe = topics.map(|topic| Subscription { topic: Some(topic), index: 0 }).collect();
    let first = SubscribeRequest { begin: Some(begin), subscribe, ..SubscribeRequest::default() };
    let client = Client::new();
    let server = format!("127.0.0.1:{port}");
    loop {
        // The host never ends its requests.
        let requests = stream::iter([first.clone()]).chain(stream::pending());
        // A thousand connections at the same time take longer than a client waits for one.
        if let Ok(stream) = client.subscribe(&server, requests).await {
            return stream;
        }
    }
}

/// The first heartbeat of a stream, which has the server's index and identifies its cluster.
async fn heartbeat(port: u16) -> Heartbeat {
    match open_subscriptions(port, 0, Vec::new()).await.message().await {
        Ok(Some(SubscribeEvent { heartbeat: Some(heartbeat), .. })) => heartbeat,
        other => panic!("expected a heartbeat: {other:?}"),
    }
}

/// Reads the stream of a host that copies some services, until the runtime stops.
async fn subscribe(port: u16, number: usize, services: Vec<String>, seen: Arc<Seen>) {
    let mut stream = open_subscriptions(port, number, services).await;
    let mut is_complete = false;
    loop {
        let event = stream.message().await.unwrap_or_else(|error| panic!("stream {number}: {error}"));
        let event = event.unwrap_or_else(|| panic!("stream {number}: the server closed it"));
        if is_complete {
            seen.changes.fetch_add(event.parts.len(), Ordering::Relaxed);
        } else if event.index > 0 {
            is_complete = true;
            seen.complete.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Reads the stream of a proxy, until the runtime stops.
async fn discover(port: u16, number: usize, services: usize, seen: Arc<Seen>) {
    let ask = |kind: &str, names| DeltaDiscoveryRequest {
        type_url: format!("type.googleapis.com/envoy.config.{kind}"),
        resource_names_subscribe: names,
        ..DeltaDiscoveryRequest::default()
    };
    let names = (0..services).map(|number| format!("service-{number}")).collect();
    let requests = [ask("cluster.v3.Cluster", Vec::new()), ask("endpoint.v3.ClusterLoadAssignment", names)];
    let client = AggregatedDiscoveryServiceClient::connect(format!("http://127.0.0.1:{port}")).await;
    let mut client =
        client.unwrap_or_else(|error| panic!("stream {number}: {error}")).max_decoding_message_size(MOST_BYTES);
    let stream = client.delta_aggregated_resources(stream::iter(requests).chain(stream::pending())).await;
    let mut stream = stream.unwrap_or_else(|error| panic!("stream {number}: {error}")).into_inner();
    let mut endpoints = 0;
    loop {
        let response = stream.message().await.unwrap_or_else(|error| panic!("stream {number}: {error}"));
        let response = response.unwrap_or_else(|| panic!("stream {number}: the agent closed it"));
        if !response.type_url.ends_with("ClusterLoadAssignment") {
            continue;
        }
        if endpoints < services {
            endpoints += response.resources.len();
            seen.complete.fetch_add(usize::from(endpoints >= services), Ordering::Relaxed);
        } else {
            seen.changes.fetch_add(response.resources.len(), Ordering::Relaxed);
            seen.times().push(Instant::now());
        }
    }
}

/// Reads the stream of an application that watches keys, until the runtime stops.
async fn watch_keys(port: u16, prefix: &str, keys: usize, seen: Arc<Seen>) {
    let subject = Some(watch_keys_request::Subject::Prefix(prefix.into()));
    let mut client =
        RegistryClient::connect(format!("http://127.0.0.1:{port}")).await.expect("the agent accepts a watcher");
    let stream = client.watch_keys(WatchKeysRequest { subject, ..WatchKeysRequest::default() }).await;
    let mut stream = stream.expect("the agent accepts a watch of keys").into_inner();

    let mut received = 0;
    loop {
        let message = stream.message().await.expect("a watch of keys stays open");
        match message.expect("the agent does not close a watch of keys").event {
            Some(watch_keys_response::Event::Whole(part)) => {
                received += part.keys.len();
                if part.complete {
                    assert_eq!(received, keys, "the whole folder arrives once");
                    seen.complete.fetch_add(1, Ordering::Relaxed);
                }
            }
            Some(watch_keys_response::Event::Delta(part)) => {
                seen.changes.fetch_add(part.upserted.len(), Ordering::Relaxed);
            }
            _ => {}
        }
    }
}

/// Reads a watch of etcd, until the runtime stops.
async fn watch_etcd(port: u16, seen: Arc<Seen>) {
    let mut stream = etcd::watch(port).await.unwrap_or_else(|error| panic!("etcd: {error}"));
    loop {
        let response = stream.message().await.expect("a watch of etcd stays open");
        let response = response.expect("etcd does not close a watch");
        seen.complete.fetch_add(usize::from(response.created), Ordering::Relaxed);
        seen.changes.fetch_add(response.events.len(), Ordering::Relaxed);
    }
}

/// Reads the stream of a host that copies everything, until the runtime stops.
async fn follow(port: u16, request: WatchRequest, seen: Arc<Seen>) {
    let client = Client::new();
    let server = format!("127.0.0.1:{port}");
    let mut stream = loop {
        if let Ok(stream) = client.watch(&server, request.clone()).await {
            break stream;
        }
    };
    let node = request.node;
    seen.complete.fetch_add(usize::from(request.resume_index > 0), Ordering::Relaxed);
    loop {
        let message = stream.message().await.unwrap_or_else(|error| panic!("stream of {node}: {error}"));
        match message.and_then(|message| message.event) {
            Some(Event::InitDone(_)) => _ = seen.complete.fetch_add(1, Ordering::Relaxed),
            Some(Event::Changes(changes)) => {
                seen.changes.fetch_add(changes.changes.len(), Ordering::Relaxed);
                seen.times().push(Instant::now());
            }
            Some(_) => {}
            None => panic!("stream of {node}: the server closed it"),
        }
    }
}
