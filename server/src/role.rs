//! The server role of a node: Raft, the RPC port, the watch fan-out and the leader's tasks.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::Authority;
use lictor_backend::{Backend, datacenters::Datacenters, tokens::ServerTokens};
use lictor_base::{cluster::OwnCluster, tasks::Tasks, time::Time};
use lictor_config::{Config, RoleConfig};
use lictor_doctor::Notices;
use lictor_gossip::Pool;
use lictor_net::tls::Tls;
use lictor_node::{ConnectionProbe, JoinTargets, NodeContext, Role, RoleError};
use lictor_proto::{client::Client, metering::Metered, origin::Origin, trace_spans::TracedService};
use lictor_registry::view::{Reader, Writer};
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::{
    backend::{LocalServer, server_backend},
    backups::{ArchiveService, InitialTokens, scheduled},
    consensus::Consensus,
    enrollment::{EnrollmentService, RemoteLookups},
    execute::Executor,
    fanout::Fanout,
    grpc::{self, CallMemory, DirectRaft, PeerAuthorization, RegistryService, ServerParts},
    last_seen,
    leader::{
        Duties, drains, leaving, reachability,
        replication::Replicator,
        sessions::{self, SessionTimers},
        timeline,
        watch_streams::WatchStreamMonitor,
    },
    raft::{
        RaftNode, RaftSettings, RaftThreads, ServerAddress,
        data_dir::{DataDir, Owner, new_raft_id},
    },
    remote_client::RemoteDatacenterClient,
};

/// How long a leaving server waits for another server to become the leader.
const HAND_OVER: Duration = Duration::from_secs(2);

/// Why the RPC port cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("RPC: cannot listen on {address}: {reason} (choose another port with -server-port or ports.server)")]
struct BindError {
    address: SocketAddr,
    reason: io::Error,
}

/// The role of a node that takes part in Raft.
#[derive(Default)]
pub struct ServerRole {
    prepared: Option<Prepared>,
    running: Option<Running>,
    executor: Option<Arc<Executor>>,
    /// Dropped before the lock, because these threads write to the directory.
    raft_threads: Option<RaftThreads>,
    /// Locks the directory until the process ends.
    data_dir: Option<DataDir>,
}

/// What a server needs in order to stop.
struct Running {
    raft: RaftNode,
    node_id: Uuid,
    client: Client,
    authority: Arc<Authority>,
}

struct Prepared {
    listener: TcpListener,
    raft_id: u64,
    node_id: Uuid,
}

impl ServerRole {
    async fn start_raft(
        &mut self,
        settings: RaftSettings,
        writer: Writer,
        fanout: Arc<Fanout>,
        tasks: Tasks,
    ) -> Result<RaftNode, RoleError> {
        let threads = RaftThreads::start().map_err(|error| format!("cannot start the threads of Raft: {error}"))?;
        let threads = self.raft_threads.insert(threads);
        Ok(threads.run(async move { RaftNode::start(settings, writer, fanout, &tasks).await }).await??)
    }
}

#[async_trait]
impl Role for ServerRole {
    const CONNECTION_PROBE: ConnectionProbe = lictor_proto::client::probe::connect;

    async fn prepare(&mut self, config: &Config, cluster: &OwnCluster) -> Result<Uuid, RoleError> {
        let address = SocketAddr::new(config.listen.bind, config.listen.server);
        let listener = grpc::listen(address).map_err(|reason| BindError { address, reason })?;
        let (raft_id, node_id) = match &config.data_dir {
            None => (new_raft_id(), config.node_id.unwrap_or_else(Uuid::new_v4)),
            Some(path) => {
                let owner = Owner {
                    node_id: config.node_id,
                    name: config.node_name.as_str().into(),
                    datacenter: config.datacenter.as_str().into(),
                };
                let data_dir = DataDir::open(path, &owner)?;
                last_seen::check(path, config.rejoin_age_max, Time::now())?;
                let ids = (data_dir.identity().raft_id, data_dir.identity().node_id);
                data_dir.cluster()?.into_iter().for_each(|id| cluster.set(id));
                self.data_dir = Some(data_dir);
                ids
            }
        };
        self.prepared = Some(Prepared { listener, raft_id, node_id });
        Ok(node_id)
    }

    async fn start(&mut self, node: NodeContext) -> Result<Arc<dyn Backend>, RoleError> {
        let prepared = self.prepared.take().ok_or("the server role was not prepared exactly once")?;
        let NodeContext { config, cluster, pool, wan, tags, writer, reader, tls, interface, authority, notices, tasks } =
            node;
        let RoleConfig::Server { expect, .. } = config.role else {
            return Err("not a server configuration".into());
        };
        let address = own_address(&config, prepared.node_id);
        let defaults = RaftSettings {
            cluster: cluster.clone(),
            level_file: self.data_dir.as_ref().map(DataDir::level_file),
            ..RaftSettings::new(prepared.raft_id, address.clone())
        };
        let settings = raft_settings(&config, defaults, &tls);
        let fanout = Arc::new(Fanout::new());
        let raft = self.start_raft(settings, writer, fanout.clone(), tasks.clone()).await?;
        let origin = Origin { cluster: cluster.clone(), view: Some(reader.clone()) };
        let own_client = || own_client(&config, &tls, &authority, &origin);
        let node_id = prepared.node_id;
        let client = own_client();
        let rpc = address.rpc.clone();
        self.running = Some(Running { raft: raft.clone(), node_id, client, authority: authority.clone() });

        let timers = SessionTimers::new(reader.clone());
        let executor = start_executor(&config, timers.clone(), &raft, &reader, &authority, notices.clone(), &tasks)?;
        self.executor = Some(executor.clone());
        let enrollment = EnrollmentService::new(&config, &pool, &reader, &tls, &authority, &executor.consensus);
        enrollment.iter().for_each(|enrollment| enrollment.start(&raft, &tasks));
        let datacenters = start_datacenters(wan, &tls, &reader, &authority, &tasks);
        let own = LocalServer { executor: executor.clone(), address: rpc, datacenters, timeouts: config.rpc_timeouts };
        let backend = Arc::new(server_backend(own, own_client(), reader.clone(), &tasks));
        let issues_certificates = enrollment.is_some();
        let parts = ServerParts {
            executor,
            backend: backend.clone(),
            cluster: cluster.clone(),
            enrollment,
            interface,
            reader: reader.clone(),
            fanout,
            pool: Some(pool.clone()),
        };
        let registry = RegistryService::new(parts, &config.datacenter, &tasks);
        let stream_monitor = WatchStreamMonitor::new(registry.watchers(), own_client());
        // Before the port opens: until then, a token that the view still lacks would be called unknown.
        authority.connect(Arc::new(ServerTokens { backend: backend.clone(), reader: reader.clone() }));
        serve(prepared.listener, &config, registry, &raft, &tls, &tasks);
        last_seen::start(config.data_dir.clone(), config.rejoin_age_max, &tasks);
        reachability::start(raft.clone(), own_client().relayed(), &tasks);
        start_expiry(&config, timers, &raft, &reader, &tasks);
        start_replication(&config, backend.clone(), &raft, &reader, &authority, notices, &tasks);
        let duties = Duties {
            raft_id: prepared.raft_id,
            address,
            expect,
            join_targets: JoinTargets::new(config.clone(), pool.clone()),
            data_dir: config.data_dir.clone(),
            datacenter: config.datacenter.clone(),
            tags,
            pool,
            cluster,
            raft,
            client: own_client(),
            authority,
            reader,
            stream_monitor,
            failing_nodes_share: config.gossip.failing_nodes_share,
            forget_after: config.gossip.reconnect_timeout,
            acl: config.acl.clone(),
            issues_certificates,
            exclusions: timeline::exclusions(&config),
        };
        duties.start(&tasks)?;
        Ok(backend)
    }

    fn reload(&mut self, config: &Config) {
        self.executor.iter().for_each(|executor| executor.limiter.set(config.request_limits));
    }

    async fn hand_over(&mut self) {
        let Some(Running { raft, .. }) = &self.running else { return };
        // Without a majority there is no server to transfer leadership to.
        let (confirmed, _) = raft.contact();
        if raft.is_leader() && confirmed && raft.servers().len() > 1 {
            match tokio::time::timeout(HAND_OVER, raft.transfer_leadership(None)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leadership transfer failed; the other servers will elect a \
                    leader"),
                Err(_) => tracing::warn!("leadership transfer timed out; the other servers will elect a leader"),
            }
        }
    }

    async fn finish_leaving(&mut self) -> Result<(), RoleError> {
        let Some(Running { raft, node_id, client, authority }) = &self.running else { return Ok(()) };
        Ok(leaving::wait_for_removal(raft, *node_id, client, &authority.own_credential()).await?)
    }

    async fn stop(&mut self) {
        if let Some(Running { raft, .. }) = self.running.take() {
            raft.shutdown().await;
        }
    }
}

/// Starts the execution of requests, with the scheduled backups and the upgrades that share its archives.
fn start_executor(
    config: &Config,
    timers: Arc<SessionTimers>,
    raft: &RaftNode,
    reader: &Reader,
    authority: &Arc<Authority>,
    notices: Notices,
    tasks: &Tasks,
) -> Result<Arc<Executor>, RoleError> {
    let consensus: Arc<dyn Consensus> = Arc::new(raft.clone());
    let name = config.node_name.as_str();
    let archives = ArchiveService::new(
        consensus.clone(),
        reader.clone(),
        name,
        &config.datacenter,
        config.data_dir.clone(),
        InitialTokens::new(&config.acl),
    );
    scheduled::start(config, archives.clone(), raft.clone(), notices.clone(), tasks)?;

    let executor = Executor::new(consensus, timers, archives, authority.clone(), reader.clone(), tasks);
    executor.limiter.set(config.request_limits);
    executor.upgrades.clone().start(reader.clone(), notices, tasks);
    Ok(executor)
}

/// Starts to follow the servers of other datacenters.
fn start_datacenters(
    wan: Option<Pool>,
    tls: &Arc<Tls>,
    reader: &Reader,
    authority: &Arc<Authority>,
    tasks: &Tasks,
) -> Datacenters {
    let client = RemoteDatacenterClient::new(tls.clone(), wan.clone());
    let lookups = RemoteLookups { client, reader: reader.clone(), authority: authority.clone() };
    Datacenters::new(wan, lookups, tasks)
}

/// Starts the leader's tasks that remove what has expired.
fn start_expiry(config: &Config, timers: Arc<SessionTimers>, raft: &RaftNode, reader: &Reader, tasks: &Tasks) {
    timeline::start(config, raft.clone(), reader.clone(), tasks);
    drains::start(raft.clone(), reader.clone(), tasks);
    sessions::start(timers, raft.clone(), reader.clone(), tasks);
}

/// Starts the leader's task that copies access control from the primary datacenter.
fn start_replication(
    config: &Config,
    backend: Arc<dyn Backend>,
    raft: &RaftNode,
    reader: &Reader,
    authority: &Arc<Authority>,
    notices: Notices,
    tasks: &Tasks,
) {
    let raft = raft.clone();
    let reader = reader.clone();
    let authority = authority.clone();
    Replicator { backend, raft, reader, authority, tokens: config.acl.replicates_tokens, notices }.start(tasks);
}

/// This server, as the other servers know it.
fn own_address(config: &Config, node_id: Uuid) -> ServerAddress {
    let rpc = SocketAddr::new(config.advertise, config.listen.server).to_string();
    ServerAddress { rpc, node_id, name: config.node_name.as_str().into() }
}

/// A client for the other servers of this datacenter.
fn own_client(config: &Config, tls: &Arc<Tls>, authority: &Arc<Authority>, origin: &Origin) -> Client {
    let authority = authority.clone();
    let client = Client::secured(tls.clone(), &config.datacenter).with_origin(origin.clone());
    client.of_node(config.node_name.as_str().into(), move || authority.own_credential())
}

/// The `defaults` with the values of the configuration.
fn raft_settings(config: &Config, defaults: RaftSettings, tls: &Arc<Tls>) -> RaftSettings {
    let RoleConfig::Server { raft_multiplier, snapshot_entries, kept_entries, .. } = config.role else {
        return defaults;
    };
    RaftSettings {
        data_dir: config.data_dir.clone(),
        holds_level: config.values.upgrade_hold,
        raft_multiplier,
        snapshot_entries: snapshot_entries.unwrap_or(defaults.snapshot_entries),
        kept_entries: kept_entries.unwrap_or(defaults.kept_entries),
        tls: tls.clone(),
        datacenter: config.datacenter.clone(),
        ..defaults
    }
}

/// Serves Raft and the Registry service on the RPC port.
fn serve(
    listener: TcpListener,
    config: &Config,
    registry: RegistryService,
    raft: &RaftNode,
    tls: &Arc<Tls>,
    tasks: &Tasks,
) {
    let policy = CallMemory::new(config.http_limits.memory_per_client);
    let registry = Metered { service: TracedService::nodes(registry.into_server()), policy };
    let registry = PeerAuthorization::new(registry, tls, &config.datacenter);
    let service = raft.service();
    let direct = DirectRaft::new(raft.clone(), service.direct(), tls, &config.datacenter);
    let raft = PeerAuthorization::new(service, tls, &config.datacenter);
    let router = grpc::server().add_service(registry).add_service(raft);
    let incoming = grpc::accept(listener, direct, tls.clone(), config.rpc_limits, tasks.stopping());
    tasks.spawn("RPC", grpc::serve(router, incoming, tasks.stopping()));
}
