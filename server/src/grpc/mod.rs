//! The Registry gRPC service of a server: writes, read barriers, watch streams, and requests
//! that a sidecar cannot answer itself. Its clients are sidecars and other servers.
//!
//! Only the leader executes writes and barriers. A follower relays them if the caller asks for that, and otherwise returns the
//! leader's address. Any server provides watch streams, from its own view and the changes in the [`Fanout`].
//!
//! - `requests` and `writes` execute or relay, also in a `series`.
//! - `operator` contains the operators' requests, `enroll` issues certificates, and `fetch` splits responses.
//! - `watch` is a stream with everything, `encoded_state` its initial state, and `subscribe` a stream of some services
//!   and nodes, made of `encoded_parts`. `resumption` decides where they begin. `watchers` tracks which nodes hold one, and `pacer` spaces new ones.
//! - [`listen`] opens the port for this service and Raft's, and [`serve`] serves it; `direct` separates Raft's
//!   connections. With TLS, `peer_authorization` restricts which methods a connection may call, and `memory` how much it may hold. `access` checks
//!   permissions, `same_lineage` the caller's cluster, and `positions` that this server is not behind the caller. `renaming` moves the rows of a renamed host before its stream begins.

mod access;
mod direct;
mod encoded_parts;
mod encoded_state;
mod enroll;
mod fetch;
mod memory;
mod operator;
mod pacer;
mod peer_authorization;
mod positions;
mod renaming;
mod requests;
mod resumption;
mod same_lineage;
mod series;
mod subscribe;
mod watch;
mod watchers;
mod writes;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::Stream;
use lictor_acl::Credential;
use lictor_backend::{self as backend, Backend, LocalInterface, datacenters::CLUSTER_HEADER, forward::AskError};
use lictor_base::{
    cluster::{ClusterId, OwnCluster},
    error_phrases::SHED,
    tasks::Tasks,
};
use lictor_gossip::Pool;
use lictor_net::{
    http2::Settings,
    limits::{Acceptor, Connections, Port},
    peers,
    sources::Gate,
    tls::{self, Tls},
};
use lictor_proto::{
    client::{MAX_MESSAGE_BYTES, PROTOCOL_VERSION},
    connection::{self, ConnectInfo},
    encode_cluster,
    errors::to_status,
    internal::{
        self, BarrierReply, BarrierRequest, ChangeServersReply, ChangeServersRequest, DescribeRequest, EnrollReply,
        EnrollRequest, FetchRequest, FinishUpgradeRequest, Heartbeat, NotLeader, RenewReply, RenewRequest,
        RestoreArchivePiece, RestoreArchiveReply, SaveArchiveRequest, ServersReply, ServersRequest, SubscribeRequest,
        WatchRequest, WatchingReply, WatchingRequest, WriteReply, WriteRequest,
        registry_server::{Registry, RegistryServer},
        renew_reply, servers_reply,
    },
    metering::{self, Meter, MeteredStream},
    serving,
};
use lictor_reads::{ViewFault, awaits_restore};
use lictor_registry::{model::NodeName, view::Reader};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming, service::Routes};
use uuid::Uuid;

pub use self::{
    direct::DirectRaft, fetch::FetchStream, memory::CallMemory, operator::ArchiveStream,
    peer_authorization::PeerAuthorization, same_lineage::SameLineage, subscribe::SubscribeStream, watch::HEARTBEAT,
    watch::WatchStream, watchers::Watchers,
};
use self::{direct::Dispatcher, pacer::Pacer, requests::split_head, series::Replies, watchers::WatcherEntry};
use crate::{backend::ServerBackend, enrollment::EnrollmentService, execute::Executor, fanout::Fanout};

/// The most watch streams.
pub const MAX_STREAMS: usize = 10_000;
/// The most connections. Further ones are closed immediately. A sidecar has two.
pub const MAX_CONNECTIONS: usize = 2 * MAX_STREAMS;
/// The most watch streams that receive an initial state at the same time. Others wait.
pub const MAX_INITS: usize = 32;

/// The limits of each connection.
const HTTP2: Settings = Settings {
    max_streams: 2048,
    max_header_bytes: serving::MAX_HEADER_BYTES,
    stream_window_bytes: 1 << 20,
    connection_window_bytes: 1 << 20,
    ping_interval: Duration::from_secs(5),
    ping_limit: Duration::from_secs(3),
    // A sidecar reads a download only as fast as its own client does, and that one has half of this time.
    stall_limit: Duration::from_mins(1),
    idle_limit: None,
    drain_limit: Duration::from_secs(1),
};
/// The TCP user timeout: a connection is closed if sent data is not acknowledged for this long.
/// A stream sends a heartbeat every 1 to 1.5 seconds ([`HEARTBEAT`]), so it ends at most this time
/// plus that interval after its host has failed, before gossip declares the host failed. A process
/// that is only starved of CPU time is not affected, because its kernel still acknowledges data.
const UNACKNOWLEDGED_LIMIT: Duration = Duration::from_secs(3);

/// Implements the Registry gRPC service.
#[derive(Clone)]
pub struct RegistryService {
    inner: Arc<Inner>,
}

/// The parts of a server that its Registry service uses.
pub struct ServerParts {
    /// Executes requests.
    pub executor: Arc<Executor>,
    /// Reaches the leader.
    pub backend: Arc<ServerBackend>,
    pub cluster: OwnCluster,
    /// Any other cluster gives sidecars its state only after a restore.
    pub expected_cluster: Option<ClusterId>,
    /// Issues the certificates of sidecars.
    pub enrollment: Option<Arc<EnrollmentService>>,
    /// Answers the HTTP requests that sidecars forward.
    pub interface: LocalInterface,
    pub reader: Reader,
    /// The changes of the view.
    pub fanout: Arc<Fanout>,
    /// The LAN pool. Without it, no node is renamed.
    pub pool: Option<Pool>,
}

struct Inner {
    executor: Arc<Executor>,
    backend: Arc<dyn Backend>,
    /// `backend` with its concrete type, which can relay requests to the leader.
    relay: Arc<ServerBackend>,
    cluster: OwnCluster,
    expected_cluster: Option<ClusterId>,
    enrollment: Option<Arc<EnrollmentService>>,
    interface: LocalInterface,
    reader: Reader,
    fanout: Arc<Fanout>,
    pool: Option<Pool>,
    watchers: Arc<Watchers>,
    datacenter: String,
    stream_pacer: Pacer,
    init_permits: Semaphore,
    encoded_state: encoded_state::EncodedStateCache,
    encoded_parts: encoded_parts::EncodedPartCache,
    started: Instant,
    tasks: Tasks,
}

impl RegistryService {
    /// Creates the service for a server of `datacenter`.
    pub fn new(parts: ServerParts, datacenter: &str, tasks: &Tasks) -> Self {
        let ServerParts { executor, backend, cluster, expected_cluster, enrollment, interface, reader, fanout, pool } =
            parts;
        let inner = Inner {
            executor,
            backend: backend.clone(),
            relay: backend,
            cluster,
            expected_cluster,
            enrollment,
            interface,
            reader,
            fanout,
            pool,
            watchers: Arc::new(Watchers::new(MAX_STREAMS)),
            datacenter: datacenter.to_owned(),
            stream_pacer: Pacer::new(),
            init_permits: Semaphore::new(MAX_INITS),
            encoded_state: encoded_state::EncodedStateCache::default(),
            encoded_parts: encoded_parts::EncodedPartCache::default(),
            started: Instant::now(),
            tasks: tasks.clone(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// The nodes that hold a watch stream on this server.
    pub fn watchers(&self) -> Arc<Watchers> {
        self.inner.watchers.clone()
    }

    /// The service for a tonic server.
    #[must_use]
    pub fn into_server(self) -> SameLineage<RegistryServer<Self>> {
        let inner = self.inner.clone();
        let server = RegistryServer::new(self).max_decoding_message_size(MAX_MESSAGE_BYTES);
        SameLineage { service: server.max_encoding_message_size(MAX_MESSAGE_BYTES), inner }
    }
}

/// Opens the RPC port.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    peers::listen(address, UNACKNOWLEDGED_LIMIT)
}

/// Accepts connections at the RPC port, with TLS if the node is configured for it. Serves Raft's direct connections, and yields
/// those with gRPC.
pub(crate) fn accept(
    listener: TcpListener,
    raft: DirectRaft,
    tls: Arc<Tls>,
    gate: Gate,
    limits: Connections,
    stopping: CancellationToken,
) -> impl Stream<Item = io::Result<connection::Connection>> {
    let members = raft.clone();
    let is_server = move |address| members.has_peer_at(address);
    let acceptor = Arc::new(Acceptor::new(Port::Rpc, MAX_CONNECTIONS, limits).with_servers(is_server));

    let tls = tls.secures_rpc().then_some((tls, tls::Port::Rpc));
    Dispatcher { raft, acceptor, gate, tls, handshakes: Pacer::new(), stopping }.start(listener)
}

/// Serves gRPC until `stopping`. Then watch streams end immediately, and requests in progress have one second to finish.
pub async fn serve(
    routes: Routes,
    incoming: impl Stream<Item = io::Result<connection::Connection>>,
    stopping: CancellationToken,
) -> Result<(), !> {
    serving::serve(routes, incoming, HTTP2, stopping).await;
    Ok(())
}

#[tonic::async_trait]
impl Registry for RegistryService {
    type BarrierSeriesStream = Replies<BarrierReply>;
    type FetchStream = MeteredStream<FetchStream>;
    type SaveArchiveStream = MeteredStream<ArchiveStream>;
    type SubscribeStream = MeteredStream<SubscribeStream>;
    type WatchStream = MeteredStream<WatchStream>;
    type WriteSeriesStream = Replies<WriteReply>;

    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteReply>, Status> {
        let (head, batch) = split_head(request);
        self.inner.clone().write(head, batch).await.map(Response::new)
    }

    async fn write_series(
        &self,
        request: Request<Streaming<WriteRequest>>,
    ) -> Result<Response<Replies<WriteReply>>, Status> {
        let (head, batches) = split_head(request);
        let inner = self.inner.clone();
        let write = move |batch| inner.clone().write(head.clone(), batch);
        Ok(Response::new(series::answer("Write", batches, self.inner.tasks.stopping(), write)))
    }

    async fn barrier(&self, request: Request<BarrierRequest>) -> Result<Response<BarrierReply>, Status> {
        let (head, request) = split_head(request);
        self.inner.clone().barrier(head, request).await.map(Response::new)
    }

    async fn barrier_series(
        &self,
        request: Request<Streaming<BarrierRequest>>,
    ) -> Result<Response<Replies<BarrierReply>>, Status> {
        let (head, requests) = split_head(request);
        let inner = self.inner.clone();
        let barrier = move |request| inner.clone().barrier(head.clone(), request);
        Ok(Response::new(series::answer("Barrier", requests, self.inner.tasks.stopping(), barrier)))
    }

    async fn servers(&self, request: Request<ServersRequest>) -> Result<Response<ServersReply>, Status> {
        let report = backend::Request::Servers { any_server: request.get_ref().any_server };
        let reply = match self.inner.execute(report, &self.inner.caller(&request)).await {
            Ok(backend::Response::Servers(report)) => servers_reply::Reply::Report((&report).into()),
            Err(AskError::NotLeader { leader }) => servers_reply::Reply::NotLeader(not_leader(leader)),
            other => return Err(status(other)),
        };
        Ok(Response::new(ServersReply { reply: Some(reply) }))
    }

    async fn fetch(&self, request: Request<FetchRequest>) -> Result<Response<Self::FetchStream>, Status> {
        self.inner.await_write(request.get_ref().awaited_write).await;
        let is_from_state = self.inner.answers_from_state(request.get_ref());
        if is_from_state {
            self.inner.reach_caller(&request).await.map_err(|error| to_status(&error))?;
        }

        let request = fetch::with_verified_sender(request);
        // The HTTP interface counts the request, for the client behind the calling node.
        let meter = Meter::of(request.extensions());
        meter.release();
        let claimant = ConnectInfo::claimant(request.extensions()).behind(request.get_ref().claimant);
        let fetch = backend::Fetch { claimant, ..request.into_inner().into() };

        let is_repeatable = !fetch.once;
        let has_crossed = fetch.crossed;
        let fetched = match self.inner.executor.limiter.sheds_read(&fetch) {
            true => Some(backend::Fetched { status: 429, body: SHED.as_str().into(), ..backend::Fetched::default() }),
            false => self.inner.interface.answer(fetch).await,
        };
        let mut fetched = fetched.ok_or_else(|| Status::resource_exhausted("this server is not ready"))?;
        // The stop may be the cause of the failure, so the caller asks another server.
        if fetched.status >= 500 && is_repeatable && self.inner.tasks.stopping().is_cancelled() {
            return Err(Status::unavailable("this server is stopping"));
        }
        if has_crossed {
            name_cluster(&mut fetched, self.inner.cluster.get());
        }
        if is_from_state {
            fetched.position = Some(self.inner.access_position());
        }
        Ok(Response::new(MeteredStream::new(FetchStream::new(fetched), meter)))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let session = Uuid::try_from(request.get_ref().clone());
        let session = session.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let reply = match self.inner.execute(backend::Request::Renew(session), &self.inner.caller(&request)).await {
            Ok(backend::Response::Renewed(known)) => renew_reply::Reply::Known(known),
            Err(AskError::NotLeader { leader }) => renew_reply::Reply::NotLeader(not_leader(leader)),
            other => return Err(status(other)),
        };
        Ok(Response::new(RenewReply { reply: Some(reply) }))
    }

    async fn watching(&self, request: Request<WatchingRequest>) -> Result<Response<WatchingReply>, Status> {
        self.inner.authorize_node(&request).await?;
        let mut nodes = request.into_inner().nodes;
        nodes.retain(|node| self.inner.watchers.watching(&NodeName::from(node.as_str())));
        Ok(Response::new(WatchingReply { nodes }))
    }

    async fn describe(&self, _: Request<DescribeRequest>) -> Result<Response<Heartbeat>, Status> {
        let heartbeat = self.inner.heartbeat(internal::Resumption::Unspecified, true);
        Ok(Response::new(Heartbeat { index: 0, instances: None, ..heartbeat }))
    }

    async fn save_archive(
        &self,
        request: Request<SaveArchiveRequest>,
    ) -> Result<Response<Self::SaveArchiveStream>, Status> {
        let by = self.inner.caller(&request);
        self.inner.await_write(request.get_ref().awaited_write).await;
        let meter = Meter::of(request.extensions());
        let pieces = self.inner.save_archive(request.into_inner(), &by).await?;
        Ok(Response::new(MeteredStream::new(pieces, meter)))
    }

    async fn restore_archive(
        &self,
        request: Request<Streaming<RestoreArchivePiece>>,
    ) -> Result<Response<RestoreArchiveReply>, Status> {
        let by = self.inner.caller(&request);
        self.inner.restore_archive(request, &by).await.map(Response::new)
    }

    async fn list_backups(
        &self,
        request: Request<internal::ListBackupsRequest>,
    ) -> Result<Response<internal::ListBackupsReply>, Status> {
        self.inner.list_backups(&self.inner.caller(&request)).await.map(Response::new)
    }

    async fn change_servers(
        &self,
        request: Request<ChangeServersRequest>,
    ) -> Result<Response<ChangeServersReply>, Status> {
        let by = self.inner.caller(&request);
        self.inner.change_servers(request.into_inner(), &by).await.map(Response::new)
    }

    async fn finish_upgrade(
        &self,
        request: Request<FinishUpgradeRequest>,
    ) -> Result<Response<ChangeServersReply>, Status> {
        self.inner.finish_upgrade(&self.inner.caller(&request)).await.map(Response::new)
    }

    async fn prove_authorities(
        &self,
        request: Request<internal::ProveAuthoritiesRequest>,
    ) -> Result<Response<internal::ProveAuthoritiesReply>, Status> {
        self.inner.prove_authorities(request.get_ref()).map(Response::new)
    }

    async fn enroll(&self, request: Request<EnrollRequest>) -> Result<Response<EnrollReply>, Status> {
        self.inner.enroll(request).await.map(Response::new)
    }

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (token, registration) = self.inner.admit(&request, request.get_ref()).await?;
        let beginning = self.inner.begin(request.get_ref()).await?;
        let meter = Meter::of(request.extensions());
        let events = watch::start(self.inner.clone(), request.into_inner(), beginning, token, registration);
        Ok(Response::new(MeteredStream::new(events, meter)))
    }

    async fn subscribe(
        &self,
        request: Request<Streaming<SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (metadata, extensions, mut requests) = request.into_parts();
        let first = timeout(subscribe::FIRST_REQUEST_LIMIT, requests.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no first message in time"))??.unwrap_or_default();
        let begin = first.begin.clone().unwrap_or_default();

        let request = Request::from_parts(metadata, extensions, ());
        let (token, registration) = self.inner.admit(&request, &begin).await?;
        let beginning = self.inner.begin(&begin).await?;
        let events = subscribe::start(self.inner.clone(), first, beginning, requests, token, registration)?;
        Ok(Response::new(MeteredStream::new(events, Meter::of(request.extensions()))))
    }
}

impl Inner {
    /// Admits the stream of a node that follows this server. Returns its token, for later checks, and its entry.
    async fn admit<T>(&self, caller: &Request<T>, begin: &WatchRequest) -> Result<(Credential, WatcherEntry), Status> {
        if awaits_restore(self.expected_cluster, &self.reader.load()) {
            return Err(Status::unavailable(ViewFault::AwaitsRestore.to_string()));
        }

        let token = access::request_token(caller);
        self.authorize_token_of(&begin.node, &token).await?;
        self.check_watch_request(begin)?;
        self.complete_rename(begin, &token).await?;

        let registration = self.watchers.enter(&begin.node).map_err(metering::refusal)?;
        self.stream_pacer.wait(ConnectInfo::claimant(caller.extensions())).await;
        Meter::of(caller.extensions()).release();
        Ok((token, registration))
    }

    fn check_watch_request(&self, request: &WatchRequest) -> Result<(), Status> {
        if request.protocol_version != PROTOCOL_VERSION {
            let ours = PROTOCOL_VERSION;
            let theirs = request.protocol_version;
            let reason = format!("this server speaks protocol version {ours}, not {theirs}: upgrade the older of both");
            return Err(Status::failed_precondition(reason));
        }
        if request.datacenter != self.datacenter {
            let ours = &self.datacenter;
            let theirs = &request.datacenter;
            let reason = format!("this server is of datacenter {ours:?}, not {theirs:?}: check -join and -datacenter");
            return Err(Status::failed_precondition(reason));
        }
        if request.node.is_empty() {
            return Err(Status::invalid_argument("WatchRequest.node: empty"));
        }
        Ok(())
    }

    fn heartbeat(&self, resumption: internal::Resumption, is_first: bool) -> Heartbeat {
        let leader = self.executor.consensus.leader();
        // The age comes first, because it must also hold for the index.
        let age = self.backend.contact().age;
        let state = self.reader.load();
        Heartbeat {
            access: is_first.then(|| self.executor.authority.settings().for_sidecars().into()),
            index: state.index().0,
            known_leader: leader.is_some(),
            leader: leader.unwrap_or_default(),
            servers: self.executor.consensus.servers(),
            server_ids: self.executor.consensus.server_ids(),
            leader_contact_ms: age.reported_ms(),
            clock_ms: self.started.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
            instances: Some(state.instance_count() as u64),
            cluster: encode_cluster(self.cluster.get()),
            level: state.level().0,
            resumption: resumption.into(),
            sidecar_authority: self.enrollment.as_ref().map_or_default(|service| service.fingerprint()),
            server_authorities: self.enrollment.as_ref().map_or(0, |service| service.server_authorities_fingerprint()),
        }
    }
}

/// Maps a result for which the reply has no variant.
fn status<T>(result: Result<T, AskError>) -> Status {
    match result {
        Ok(_) => Status::internal("the response does not match the request"),
        Err(error) => to_status(&error),
    }
}

/// Adds [`CLUSTER_HEADER`] to a response that lacks it.
fn name_cluster(fetched: &mut backend::Fetched, cluster: Option<ClusterId>) {
    fetched.headers.entry(CLUSTER_HEADER).or_insert_with(|| {
        let id = cluster.map_or_default(|id| id.to_string());
        id.try_into().expect("an ID has only digits, letters and hyphens")
    });
}

fn not_leader(leader: Option<String>) -> NotLeader {
    NotLeader { leader: leader.unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hundreds_of_hosts_can_connect_while_the_server_accepts_none() {
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        let system_limit = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        for host in 0..system_limit.trim().parse::<usize>().unwrap().min(300) {
            let connected = std::net::TcpStream::connect_timeout(&address, Duration::from_secs(5));
            assert!(connected.is_ok(), "host {host}: {connected:?}");
        }
    }
}
