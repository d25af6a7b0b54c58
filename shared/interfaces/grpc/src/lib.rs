//! The gRPC API for applications: `lictor.v1` (its `.proto` file documents the events), gRPC health v1 and server
//! reflection. Servers and sidecars serve it on the agent's gRPC port and answer from the node's own view.
//!
//! A change reaches an application as follows. The view's writer touches a topic, which wakes the streams that
//! watch it. Each stream loads the newest snapshot (`stream`), takes its rows from the feed that all streams of
//! the same subject share (`feed`, with rows from `subject`), compares them with the last sent set (`sent_set`)
//! and sends the difference (`outbox`), split into messages (`chunks`). A burst of changes therefore becomes one delta. A
//! stream that is not read does not affect others, and only two messages (`queue`) and the last sent rows are kept for it.
//!
//! `lookup_watch` follows other datacenters and prepared queries, and `key_watch` follows keys. Both get their data from
//! `lictor_reads`, which may ask a server. `repeated_lookup` says when a question must be asked again.
//!
//! `xds` is another API on the same port, for proxies and gRPC clients. `consul` has a few calls of Consul's own API.
//!
//! `selection` defines what each method selects, `service` implements the methods, `memory` limits their calls, and
//! `lictor_proto::connection` limits connections. `lictor_net::http2` finds dead peers and stalled streams.
//!
//! `lictor.v1` never changes the registry.

mod chunks;
mod consul;
mod feed;
mod key_guard;
mod key_watch;
mod lookup_watch;
mod memory;
mod outbox;
mod queue;
mod repeated_lookup;
mod selection;
mod sent_set;
mod service;
mod stream;
mod subject;
#[cfg(test)]
mod tests;
mod xds;

use std::{error::Error, future::ready, io, sync::Arc, time::Duration};

use futures_util::{Stream, TryStreamExt};
use lictor_backend::LocalInterface;
use lictor_base::tasks::Tasks;
use lictor_net::{
    http2::Settings,
    limits::{Acceptor, Connections, Port},
    sources::Gate,
    tls::{self, Tls},
};
use lictor_proto::{
    V1_DESCRIPTORS,
    connection::{self, Connection},
    consul::{
        acl_service_server::AclServiceServer, dataplane_service_server::DataplaneServiceServer,
        server_discovery_service_server::ServerDiscoveryServiceServer,
    },
    discovery::aggregated_discovery_service_server::AggregatedDiscoveryServiceServer,
    serving,
    trace_spans::TracedService,
    v1::registry_server::RegistryServer,
};
use lictor_reads::Reads;
use lictor_registry::{model::Index, view::Reader};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::{service::Routes, transport::server::Connected};
use tonic_health::{ServingStatus, server::HealthReporter};

use self::{
    consul::ConsulServices,
    memory::CallMemory,
    xds::{DiscoveryService, ServiceLists},
};
pub use self::{
    key_guard::{HttpReach, KeyGuard},
    key_watch::MAX_KEY_BYTES,
    queue::Events,
    selection::{MAX_NAME_BYTES, MAX_RESOLVED, MAX_TAGS},
    service::{MAX_STREAMS, RegistryService},
    stream::{HEARTBEAT, STALL_LIMIT},
    xds::MeshHost,
};

/// The most connections. Further ones are closed immediately.
pub const MAX_CONNECTIONS: usize = 1024;
/// The most concurrent requests and streams of one connection.
pub const MAX_STREAMS_OF_CONNECTION: u32 = 256;
/// The largest request, in bytes. Larger than the longest name, tags and filter together.
pub const MAX_REQUEST_BYTES: usize = 64 << 10;

/// The most bytes of requests that a connection holds before they are read.
const WINDOW_BYTES: u32 = 256 << 10;
/// The limits of each connection.
const HTTP2: Settings = Settings {
    max_streams: MAX_STREAMS_OF_CONNECTION,
    max_header_bytes: serving::MAX_HEADER_BYTES,
    stream_window_bytes: WINDOW_BYTES,
    connection_window_bytes: WINDOW_BYTES,
    ping_interval: Duration::from_secs(10),
    ping_limit: Duration::from_secs(5),
    stall_limit: STALL_LIMIT,
    idle_limit: None,
    drain_limit: Duration::from_secs(1),
};
/// The name of the service in gRPC health.
const REGISTRY: &str = "lictor.v1.Registry";

/// The resources of the gRPC service.
pub struct Applications {
    /// The domain of DNS names, without a dot at the end.
    pub domain: String,
    /// The node's view, and its access to other data.
    pub reads: Arc<Reads>,
    /// The HTTP interface of a server; `None` on a sidecar.
    pub interface: Option<LocalInterface>,
    /// `None`: no client is a proxy of the mesh.
    pub mesh: Option<MeshHost>,
    pub tasks: Tasks,
    pub connections: Connections,
    /// Limit on concurrent watch streams per client.
    pub streams_per_client: usize,
    /// Limit on the bytes for the open calls of a client.
    pub memory_per_client: usize,
}

/// What the listeners of a node share.
#[derive(Clone)]
pub struct GrpcServer {
    services: Services,
    acceptor: Arc<Acceptor>,
    gate: Gate,
    tasks: Tasks,
}

impl GrpcServer {
    pub fn start(applications: Applications) -> Self {
        let Applications { domain, reads, interface, mesh, tasks, connections, streams_per_client, .. } = applications;
        let reader = reads.reader.clone();
        let registry = RegistryService::new(&reads, streams_per_client, &tasks);
        let discovery = DiscoveryService { registry: registry.clone(), domain, lists: ServiceLists::default(), mesh };
        let consul = interface.map(|interface| ConsulServices { registry: registry.clone(), interface });
        let acceptor = Arc::new(Acceptor::new(Port::Grpc, MAX_CONNECTIONS, connections));
        let memory = CallMemory::new(applications.memory_per_client);
        let health = HealthReporter::new();
        tasks.spawn("gRPC health", report_health(health.clone(), reader, tasks.stopping()));

        Self {
            services: Services { registry, discovery, consul, health, memory },
            acceptor,
            gate: Gate::default(),
            tasks,
        }
    }

    /// The same server, for listeners with this gate.
    #[must_use]
    pub fn behind(&self, gate: Gate) -> Self {
        Self { gate, ..self.clone() }
    }

    /// Serves a listener, with TLS if given, until the tasks of the node stop.
    pub fn serve(&self, listener: TcpListener, tls: Option<Arc<Tls>>, key_guard: KeyGuard) {
        let mut services = Services { registry: self.services.registry.guarded_by(key_guard), ..self.services.clone() };
        services.discovery.registry = services.registry.clone();
        if let Some(consul) = &mut services.consul {
            consul.registry = services.registry.clone();
        }
        let incoming = connection::accept(listener, tls.map(|tls| (tls, tls::Port::Grpc)), self.acceptor.clone());
        let gate = self.gate.clone();
        let admitted = incoming.try_filter_map(move |connection| ready(Ok(admit(&gate, connection))));
        let serving = listen(admitted, services, self.tasks.stopping());
        self.tasks.spawn("gRPC", serving);
    }
}

fn admit(gate: &Gate, connection: Connection) -> Option<Connection> {
    let peer = connection.connect_info().remote?;
    if let Err(stranger) = gate.check(peer.ip()) {
        gate.explain_by_grpc(connection, stranger);
        return None;
    }
    Some(connection)
}

/// The services that all listeners share.
#[derive(Clone)]
struct Services {
    registry: RegistryService,
    discovery: DiscoveryService,
    /// `None` on a sidecar.
    consul: Option<ConsulServices>,
    health: HealthReporter,
    memory: CallMemory,
}

/// Serves the connections of one listener. Watches of the registry end automatically when the node
/// stops. A peer that does not read, or that watches the health status, cannot delay the shutdown.
async fn listen(
    incoming: impl Stream<Item = io::Result<Connection>>,
    services: Services,
    stopping: CancellationToken,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let Services { registry, discovery, consul, health, memory } = services;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(V1_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let health = tonic_health::server::HealthService::from_health_reporter(health);

    let mut routes = Routes::default()
        .add_service(memory.meter(TracedService::applications(RegistryServer::new(registry))))
        .add_service(memory.meter(tonic_health::pb::health_server::HealthServer::new(health)))
        .add_service(memory.meter(reflection().build_v1()?))
        .add_service(memory.meter(reflection().build_v1alpha()?));
    if cfg!(feature = "xds") {
        routes = routes.add_service(memory.meter(AggregatedDiscoveryServiceServer::new(discovery)));
    }
    if let Some(consul) = consul {
        routes = routes
            .add_service(memory.meter(AclServiceServer::new(consul.clone())))
            .add_service(memory.meter(DataplaneServiceServer::new(consul.clone())))
            .add_service(memory.meter(ServerDiscoveryServiceServer::new(consul)));
    }

    serving::serve(routes, incoming, HTTP2, stopping).await;
    Ok(())
}

/// Reports the registry as serving from the time the view has content until the node stops.
async fn report_health(health: HealthReporter, reader: Reader, stopping: CancellationToken) -> Result<(), !> {
    health.set_service_status(REGISTRY, ServingStatus::NotServing).await;
    if stopping.run_until_cancelled(reader.reach(Index(1))).await.is_some() {
        health.set_service_status(REGISTRY, ServingStatus::Serving).await;
        stopping.cancelled().await;
    }
    for service in [REGISTRY, ""] {
        health.set_service_status(service, ServingStatus::NotServing).await;
        // Ends the streams that watch this status.
        health.clone().clear_service_status(service).await;
    }
    Ok(())
}
