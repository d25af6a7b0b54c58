//! The server role of a node: Raft, the RPC port, the watch fan-out and the leader's tasks.

use std::{collections::BTreeMap, io, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use lictor_acl::Authority;
use lictor_backend::{Backend, datacenters::Datacenters, tokens::ServerTokens};
use lictor_base::{cluster::OwnCluster, tasks::Tasks, threads::Threads, time::Time};
use lictor_config::{Config, RoleConfig};
use lictor_doctor::Notices;
use lictor_gossip::Pool;
use lictor_mesh::ca::CertificateAuthority;
use lictor_net::tls::Tls;
use lictor_node::{ConnectionProbe, DataDirLock, JoinTargets, NodeContext, Role, RoleError, StartCheck, rpc_gate};
use lictor_proto::{client::Client, metering::Metered, origin::Origin, trace_spans::TracedService};
use lictor_registry::view::{Reader, Writer};
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::{
    backend::{LocalServer, ServerBackend, server_backend},
    backups::{ArchiveService, ArchiveSettings, KeptAccess, listing::Places, scheduled},
    consensus::Consensus,
    disk_symptom,
    enrollment::EnrollmentService,
    execute::Executor,
    fanout::Fanout,
    grpc::{self, CallMemory, DirectRaft, PeerAuthorization, RegistryService, ServerParts},
    last_seen,
    leader::{
        Duties, drains, hanging_disk, leaving, reachability,
        replication::{Replicator, RoundRequests},
        sessions::{self, SessionTimers},
        timeline,
        upgrade::Upgrades,
        watch_streams::WatchStreamMonitor,
    },
    mesh::{self, BuiltInCa},
    raft::{
        RaftNode, RaftSettings, ServerAddress,
        data_dir::{DataDir, Owner, new_raft_id},
    },
    remote_client::RemoteDatacenterClient,
    remote_lookups::RemoteLookups,
    state_age,
    trust::{Trust, TrustParts},
};

/// How long a leaving server waits for another server to become the leader.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(2);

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
    raft_threads: Option<Threads>,
    /// Locks the directory until the process ends.
    data_dir: Option<DataDir>,
    /// Until `prepare` opens the directory.
    lock: Option<DataDirLock>,
}

/// What a server needs in order to stop.
struct Running {
    raft: RaftNode,
    node_id: Uuid,
    client: Client,
    authority: Arc<Authority>,
}

/// The results of `prepare`, until `start` takes them.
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
        // Among the tasks of thousands of sidecars, a busy leader's heartbeats would be late. One thread sends them while
        // the other applies a large command.
        let threads =
            Threads::start("raft", 2).map_err(|error| format!("cannot start the threads of Raft: {error}"))?;
        let threads = self.raft_threads.insert(threads);
        Ok(threads.run(async move { RaftNode::start(settings, writer, fanout, &tasks).await }).await??)
    }
}

fn check_data(config: &Config) -> Result<(), RoleError> {
    mesh::duties::check_key(config.mesh.switch.as_ref())?;
    let Some(path) = &config.data_dir else { return Ok(()) };
    DataDir::check(path, &owner(config))?;
    Ok(crate::raft::check_peers_file(path)?)
}

fn owner(config: &Config) -> Owner {
    Owner {
        node_id: config.node_id,
        name: config.node_name.as_str().into(),
        datacenter: config.datacenter.as_str().into(),
    }
}

#[async_trait]
impl Role for ServerRole {
    fn connection_probe(&self) -> ConnectionProbe {
        lictor_proto::client::probe::connect
    }

    fn start_check(&self) -> StartCheck {
        StartCheck { load_config: |flags| Ok(Config::load(&flags)?), check_data }
    }

    fn mesh_ca(&self) -> Option<&'static dyn CertificateAuthority> {
        Some(&BuiltInCa)
    }

    fn lock(&mut self, data_dir: &Path) -> Result<(), RoleError> {
        self.lock = Some(DataDir::lock(data_dir)?);
        Ok(())
    }

    async fn prepare(&mut self, config: &Config, cluster: &OwnCluster) -> Result<Uuid, RoleError> {
        mesh::duties::check_key(config.mesh.switch.as_ref())?;
        let address = SocketAddr::new(config.listen.bind, config.listen.server);
        let listener = grpc::listen(address).map_err(|reason| BindError { address, reason })?;

        let (raft_id, node_id) = match self.lock.take() {
            None => (new_raft_id(), config.node_id.unwrap_or_else(Uuid::new_v4)),
            Some(lock) => {
                let data_dir = DataDir::open(lock, &owner(config))?;
                last_seen::check(data_dir.path(), config.rejoin_age_max, Time::now())?;

                let ids = (data_dir.identity().raft_id, data_dir.identity().node_id);
                if let Some(id) = data_dir.cluster()? {
                    cluster.set(id);
                }
                self.data_dir = Some(data_dir);
                ids
            }
        };

        self.prepared = Some(Prepared { listener, raft_id, node_id });
        Ok(node_id)
    }

    async fn start(&mut self, node: NodeContext) -> Result<Arc<dyn Backend>, RoleError> {
        let Prepared { listener, raft_id, node_id } =
            self.prepared.take().ok_or("the server role was not prepared exactly once")?;
        let NodeContext { config, cluster, pool, wan, tags, writer, reader, tls, interface, authority, notices, tasks } =
            node;
        let RoleConfig::Server { expect, .. } = config.role else {
            return Err("not a server configuration".into());
        };

        // Raft loads the stored state into the view.
        let address = own_address(&config, node_id);
        let parts = TrustParts {
            raft_id,
            address: address.clone(),
            pool: pool.clone(),
            tls: tls.clone(),
            authority: authority.clone(),
            reader: reader.clone(),
            notices: notices.clone(),
        };
        let trust = Trust::new(&config, parts);
        let defaults = RaftSettings {
            preamble: Some(trust.clone()),
            cluster: cluster.clone(),
            level_file: self.data_dir.as_ref().map(DataDir::level_file),
            ..RaftSettings::new(raft_id, address.clone())
        };
        let settings = raft_settings(&config, defaults, &tls);
        let fanout = Arc::new(Fanout::new());
        let raft = self.start_raft(settings, writer, fanout.clone(), tasks.clone()).await?;
        trust.start(raft.members().await?, &tasks)?;
        state_age::start(config.data_dir.clone(), &reader.base(), raft.clone(), &tasks);
        raft.watch_disk();
        tasks.spawn_loop("the check of the disk", disk_symptom::report(raft.clone(), notices.clone()));

        let replication = RoundRequests::default();
        let server = ServerContext {
            config,
            address,
            cluster,
            pool,
            raft,
            reader,
            tls,
            trust,
            authority,
            replication,
            notices,
            tasks,
        };
        self.running = Some(Running {
            raft: server.raft.clone(),
            node_id,
            client: server.new_client(),
            authority: server.authority.clone(),
        });

        // The parts that execute and forward requests.
        let timers = SessionTimers::new(server.reader.clone());
        let executor = server.start_executor(timers.clone())?;
        self.executor = Some(executor.clone());
        let enrollment = server.start_enrollment(&executor.consensus, wan.clone());
        let issues_certificates = enrollment.is_some();
        let backend = server.start_backend(executor.clone(), wan);
        let upgrades = executor.upgrades.clone();

        // The RPC port.
        let parts = ServerParts {
            executor,
            backend: backend.clone(),
            cluster: server.cluster.clone(),
            expected_cluster: server.config.expected_cluster,
            enrollment,
            interface,
            reader: server.reader.clone(),
            fanout,
            pool: Some(server.pool.clone()),
        };
        let registry = RegistryService::new(parts, &server.config.datacenter, &server.tasks);
        let stream_monitor = WatchStreamMonitor::new(registry.watchers(), server.new_client());
        // Before the port opens: until then, a token that the view still lacks would be called unknown.
        server.authority.connect(Arc::new(ServerTokens { backend: backend.clone(), reader: server.reader.clone() }));
        server.serve_rpc(listener, registry);

        // Background tasks.
        last_seen::start(server.config.data_dir.clone(), server.config.rejoin_age_max, &server.tasks);
        server.start_leader_tasks(timers, backend.clone());
        server.start_duties(backend.clone(), upgrades, expect, tags, stream_monitor, issues_certificates)?;
        Ok(backend)
    }

    fn reload(&mut self, config: &Config) {
        if let Some(executor) = &self.executor {
            executor.limiter.set(config.request_limits);
        }
    }

    async fn hand_over(&mut self) {
        let Some(Running { raft, .. }) = &self.running else { return };
        // Without a majority there is no server to transfer leadership to.
        if raft.is_leader() && raft.servers().len() > 1 {
            match tokio::time::timeout(HAND_OVER_LIMIT, raft.transfer_leadership(None)).await {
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

/// The handles that the steps of a server's start share, once Raft runs.
struct ServerContext {
    config: Arc<Config>,
    address: ServerAddress,
    cluster: OwnCluster,
    pool: Pool,
    raft: RaftNode,
    reader: Reader,
    tls: Arc<Tls>,
    trust: Arc<Trust>,
    authority: Arc<Authority>,
    replication: RoundRequests,
    notices: Notices,
    tasks: Tasks,
}

impl ServerContext {
    /// A client for the other servers of this datacenter.
    fn new_client(&self) -> Client {
        let origin = Origin { cluster: self.cluster.clone(), view: Some(self.reader.clone()) };
        let authority = self.authority.clone();
        Client::secured(self.tls.clone(), &self.config.datacenter)
            .with_origin(origin)
            .with_preamble(self.trust.clone())
            .of_node(self.config.node_name.as_str().into(), move || authority.own_credential())
    }

    /// Starts the execution of requests, with the scheduled backups and the upgrades that share its archives.
    fn start_executor(&self, timers: Arc<SessionTimers>) -> Result<Arc<Executor>, RoleError> {
        let Self { config, raft, reader, authority, notices, tasks, .. } = self;
        let consensus: Arc<dyn Consensus> = Arc::new(raft.clone());
        let settings = ArchiveSettings {
            node_name: config.node_name.clone(),
            datacenter: config.datacenter.clone(),
            data_dir: config.data_dir.clone(),
            places: Places::of(config)?,
            kept_access: KeptAccess::new(&config.acl),
            expected_cluster: config.expected_cluster,
            has_mesh_switch: config.mesh.switch.is_some(),
        };
        let archives = ArchiveService::new(consensus.clone(), reader.clone(), settings);
        scheduled::start(config, archives.clone(), raft.clone(), notices.clone(), tasks)?;

        let executor = Executor::new(consensus, timers, archives, authority.clone(), reader.clone(), tasks);
        executor.limiter.set(config.request_limits);
        executor.upgrades.clone().start(reader.clone(), notices.clone());
        Ok(executor)
    }

    /// Returns `None` if this server issues no certificates.
    fn start_enrollment(&self, consensus: &Arc<dyn Consensus>, wan: Option<Pool>) -> Option<Arc<EnrollmentService>> {
        let Self { config, pool, raft, reader, tls, authority, tasks, .. } = self;
        let enrollment = EnrollmentService::new(config, pool, wan, reader, tls, authority, consensus)?;
        enrollment.start(raft, tasks);
        Some(enrollment)
    }

    /// Starts the forwarding of requests to the leader and to other datacenters.
    fn start_backend(&self, executor: Arc<Executor>, wan: Option<Pool>) -> Arc<ServerBackend> {
        let Self { config, address, reader, tls, authority, tasks, .. } = self;
        let client = RemoteDatacenterClient::new(tls.clone(), wan.clone());
        let lookups = RemoteLookups::new(client, reader.clone(), authority.clone());
        let datacenters = Datacenters::new(wan, lookups, tasks);

        let local = LocalServer { executor, address: address.rpc.clone(), datacenters, timeouts: config.rpc_timeouts };
        Arc::new(server_backend(local, self.new_client(), reader.clone(), tasks))
    }

    /// Serves Raft and the Registry service on the RPC port.
    fn serve_rpc(&self, listener: TcpListener, registry: RegistryService) {
        let Self { config, raft, tls, trust, authority, tasks, .. } = self;
        let policy = CallMemory::new(config.http_limits.memory_per_client);
        let registry = Metered { service: TracedService::nodes(registry.into_server()), policy };
        let registry = PeerAuthorization::new(registry, tls, &config.datacenter);

        let raft_service = raft.service();
        let direct = DirectRaft::new(raft.clone(), raft_service.direct(), trust.clone(), tls, &config.datacenter);
        let raft_service = PeerAuthorization::new(raft_service, tls, &config.datacenter).with_proof(trust.clone());

        let routes = tonic::service::Routes::new(registry).add_service(raft_service);
        let gate = rpc_gate(config, tls, authority);
        let incoming = grpc::accept(listener, direct, tls.clone(), gate, config.rpc_limits, tasks.stopping());
        tasks.spawn("RPC", grpc::serve(routes, incoming, tasks.stopping()));
    }

    /// Starts the tasks that act only while this server leads.
    fn start_leader_tasks(&self, timers: Arc<SessionTimers>, backend: Arc<dyn Backend>) {
        let Self { config, raft, reader, tasks, .. } = self;
        reachability::start(raft.clone(), self.new_client().relayed(), tasks);
        hanging_disk::start(raft.clone(), tasks);
        timeline::start(config, raft.clone(), reader.clone(), tasks);
        drains::start(raft.clone(), reader.clone(), tasks);
        sessions::start(timers, raft.clone(), reader.clone(), tasks);

        let replicator = Replicator {
            setup_token: config.acl.replication_setup.clone(),
            backend,
            raft: raft.clone(),
            reader: reader.clone(),
            authority: self.authority.clone(),
            tokens: config.acl.replicates_tokens,
            requests: self.replication.clone(),
            notices: self.notices.clone(),
        };
        replicator.start(tasks);
    }

    /// Starts the loop that forms the cluster, and keeps it consistent with the pool.
    fn start_duties(
        self,
        backend: Arc<dyn Backend>,
        upgrades: Arc<Upgrades>,
        expect: usize,
        tags: BTreeMap<String, String>,
        stream_monitor: WatchStreamMonitor,
        issues_certificates: bool,
    ) -> io::Result<()> {
        let client = self.new_client();
        let Self { config, address, cluster, pool, raft, reader, trust, authority, notices, tasks, .. } = self;
        let duties = Duties {
            raft_id: raft.id(),
            address,
            expect,
            join_targets: JoinTargets::new(config.clone(), pool.clone()),
            data_dir: config.data_dir.clone(),
            datacenter: config.datacenter.clone(),
            tags,
            pool,
            cluster,
            expected_cluster: config.expected_cluster,
            raft,
            upgrades,
            client,
            trust,
            authority,
            reader,
            stream_monitor,
            failing_nodes_share: config.gossip.failing_nodes_share,
            forget_after: config.gossip.reconnect_timeout,
            acl: config.acl.clone(),
            autopilot: config.autopilot.clone(),
            issues_certificates,
            mesh: config.mesh.switch.clone(),
            replication: self.replication,
            backend,
            notices,
            tasks,
            exclusions: timeline::exclusions(&config),
        };
        duties.start()
    }
}

/// This server, as the other servers know it.
fn own_address(config: &Config, node_id: Uuid) -> ServerAddress {
    let rpc = SocketAddr::new(config.advertise, config.listen.server).to_string();
    ServerAddress { rpc, node_id, name: config.node_name.as_str().into() }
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
