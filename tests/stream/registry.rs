//! Servers that run the real Registry service on loopback. Consensus is replaced
//! by one shared log, which each server applies as far as the test allows.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use lictor_acl::Authority;
use lictor_backend::{
    LocalInterface, ServersReport,
    datacenters::Datacenters,
    forward::{AskError, Timeouts},
};
use lictor_base::{cluster::OwnCluster, tasks::Tasks, time::Time};
use lictor_net::limits::{Acceptor, Connections, Port};
use lictor_proto::client::Client;
use lictor_registry::{
    command::{Command, Outcome, Written},
    model::Index,
    state::{Change, ChangedTopics, Record, StateWithKeys},
    view::{self, Contact, Reader, Writer},
};
use lictor_server::{
    backend::{LocalServer, server_backend},
    backups::{ArchiveService, ArchiveSettings},
    consensus::Consensus,
    execute::Executor,
    fanout::Fanout,
    grpc::{self, RegistryService, ServerParts, Watchers},
    leader::sessions::SessionTimers,
    raft::AwaitedAt,
    remote_client::RemoteDatacenterClient,
};
use lictor_test_support::ReservedPort;
use tokio::{net::TcpListener, sync::Semaphore};

/// The log that all servers share.
pub struct Log {
    commands: Mutex<Vec<Command>>,
    leader: Mutex<Option<SocketAddr>>,
    addresses: Mutex<Vec<SocketAddr>>,
    ids: Vec<u64>,
    /// The number of read index requests, and the permits that they need to complete.
    pub barriers: AtomicU64,
    pub barrier_permits: Semaphore,
}

impl Log {
    pub fn new(ids: &[u64]) -> Arc<Self> {
        Arc::new(Self {
            commands: Mutex::default(),
            leader: Mutex::default(),
            addresses: Mutex::default(),
            ids: ids.to_vec(),
            barriers: AtomicU64::new(0),
            barrier_permits: Semaphore::new(1_000_000),
        })
    }

    pub fn lead(&self, leader: Option<&Server>) {
        *self.leader.lock().unwrap() = leader.map(|server| server.address);
    }

    pub fn append(&self, command: Command) -> Index {
        let mut commands = self.commands.lock().unwrap();
        commands.push(command);
        Index(commands.len() as u64)
    }
}

/// The state that a server has applied. It survives restarts of the server.
pub struct Store {
    pub log: Arc<Log>,
    applied: Mutex<Applied>,
    pub reader: Reader,
    pub interface: LocalInterface,
    /// Since when the server reports that it lacks changes.
    pub stuck_since: Mutex<Option<Instant>>,
    fanout: Arc<Fanout>,
    port: ReservedPort,
}

struct Applied {
    state: StateWithKeys,
    writer: Writer,
    /// Changes that are visible in the view but not yet published by the fan-out.
    untold: Vec<Change>,
}

impl Store {
    pub fn records(&self) -> Vec<Record> {
        self.reader.read_keys(|state| state.records().collect())
    }

    fn applied(&self) -> MutexGuard<'_, Applied> {
        self.applied.lock().unwrap()
    }

    /// A store without applied commands, with a ring of at most `ring` changes.
    pub fn new(log: &Arc<Log>, ring: usize) -> Arc<Self> {
        let (writer, reader) = view::new();
        Arc::new(Self {
            log: log.clone(),
            applied: Mutex::new(Applied { state: StateWithKeys::default(), writer, untold: Vec::new() }),
            reader,
            interface: LocalInterface::default(),
            stuck_since: Mutex::default(),
            fanout: Arc::new(Fanout::with_limits(ring, usize::MAX)),
            port: ReservedPort::free(),
        })
    }

    /// The Registry service, set up as in a server.
    pub fn service(self: &Arc<Self>, tasks: &Tasks) -> RegistryService {
        let archives =
            ArchiveSettings { node_name: "server".into(), datacenter: "dc1".into(), ..ArchiveSettings::default() };
        let executor = Executor::new(
            self.clone(),
            SessionTimers::new(self.reader.clone()),
            ArchiveService::new(self.clone(), self.reader.clone(), archives),
            Arc::new(Authority::open(self.reader.clone())),
            self.reader.clone(),
            tasks,
        );
        let reader = self.reader.clone();
        let fanout = self.fanout.clone();
        let datacenters = Datacenters::new(None, RemoteDatacenterClient::new(Arc::default(), None), tasks);
        let own = LocalServer {
            executor: executor.clone(),
            address: self.port.address.to_string(),
            datacenters,
            timeouts: Timeouts::default(),
        };
        let backend = Arc::new(server_backend(own, Client::new(), reader.clone(), tasks));
        let cluster = OwnCluster::default();
        let interface = self.interface.clone();
        let parts = ServerParts {
            executor,
            backend,
            cluster,
            expected_cluster: None,
            enrollment: None,
            interface,
            reader,
            fanout,
            pool: None,
        };
        RegistryService::new(parts, "dc1", tasks)
    }

    /// Applies the log up to `index`, with one view swap and one publication for all changes.
    pub fn apply_to(&self, index: Index) -> Option<Outcome> {
        let outcome = self.show_to(index);
        self.tell();
        outcome
    }

    /// The first half of [`Store::apply_to`]: updates the view without publishing the changes.
    pub fn show_to(&self, index: Index) -> Option<Outcome> {
        let mut applied = self.applied();
        let commands = self.log.commands.lock().unwrap();
        let mut touched = ChangedTopics::default();
        let mut outcome = None;
        while applied.state.index() < index {
            let at = applied.state.index().0;
            let Some(command) = commands.get(usize::try_from(at).unwrap()) else { break };
            let done = applied.state.apply(Index(at + 1), Time(at * 1000), command);
            applied.untold.push(done.change);
            touched.extend(done.touched);
            outcome = Some(done.outcome);
        }
        let state = applied.state.clone();
        applied.writer.publish(state, &touched);
        outcome
    }

    /// The second half of [`Store::apply_to`]: publishes the changes.
    pub fn tell(&self) {
        let untold = std::mem::take(&mut self.applied().untold);
        self.fanout.push(&untold);
    }

    /// Applies the rest of the log as a snapshot from the leader.
    pub fn install_snapshot(&self) {
        let mut applied = self.applied();
        let commands = self.log.commands.lock().unwrap();
        let mut state = applied.state.clone();
        for command in commands.iter().skip(usize::try_from(state.index().0).unwrap()) {
            let next = state.index().0 + 1;
            state.apply(Index(next), Time((next - 1) * 1000), command);
        }
        applied.state = state.clone();
        applied.writer.replace(state);
        applied.untold.clear();
        self.fanout.restart(applied.state.index());
    }
}

#[async_trait]
impl Consensus for Store {
    async fn propose_all(&self, commands: Vec<Command>, _: AwaitedAt) -> Vec<Result<Written, AskError>> {
        let propose = |command| {
            if *self.log.leader.lock().unwrap() != Some(self.port.address) {
                return Err(AskError::NotLeader { leader: self.leader() });
            }
            let index = self.log.append(command);
            let outcome = self.apply_to(index).unwrap_or(Outcome::Done);
            Ok(Written { index, outcome })
        };
        commands.into_iter().map(propose).collect()
    }

    async fn read_index(&self) -> Result<Index, AskError> {
        if *self.log.leader.lock().unwrap() != Some(self.port.address) {
            return Err(AskError::NotLeader { leader: self.leader() });
        }
        self.log.barriers.fetch_add(1, Ordering::SeqCst);
        self.log.barrier_permits.acquire().await.unwrap().forget();
        Ok(self.reader.load().index())
    }

    fn leader(&self) -> Option<String> {
        self.log.leader.lock().unwrap().map(|leader| leader.to_string())
    }

    fn servers(&self) -> Vec<String> {
        self.log.addresses.lock().unwrap().iter().map(ToString::to_string).collect()
    }

    fn server_ids(&self) -> Vec<u64> {
        self.log.ids.clone()
    }

    fn contact(&self) -> Contact {
        let age = self.stuck_since.lock().unwrap().map_or(Duration::ZERO, |since| since.elapsed());
        Contact::new(self.leader().is_some(), age)
    }

    fn report(&self, _: bool) -> Result<ServersReport, AskError> {
        Err(AskError::NotLeader { leader: self.leader() })
    }
}

/// A running server.
pub struct Server {
    pub store: Arc<Store>,
    pub address: SocketAddr,
    pub watchers: Arc<Watchers>,
    pub tasks: Tasks,
}

impl Server {
    /// Starts a new server on a free port, with a ring of at most `ring` changes.
    pub async fn start(log: &Arc<Log>, ring: usize) -> Self {
        let store = Store::new(log, ring);
        log.addresses.lock().unwrap().push(store.port.address);
        Self::restart(store).await
    }

    /// Restarts a server with its state, on the same port.
    pub async fn restart(store: Arc<Store>) -> Self {
        let tasks = Tasks::new();
        let address = store.port.address;
        let listener = TcpListener::bind(address).await.unwrap();
        let service = store.service(&tasks);
        let watchers = service.watchers();
        let acceptor = Acceptor::new(Port::Rpc, 1000, Connections::default());
        let incoming = lictor_proto::connection::accept(listener, None, Arc::new(acceptor));
        let routes = tonic::service::Routes::new(service.into_server());
        tasks.spawn("rpc", grpc::serve(routes, incoming, tasks.stopping()));
        Self { store, address, watchers, tasks }
    }

    /// Stops the server and returns its state.
    pub async fn stop(self) -> Arc<Store> {
        assert!(self.tasks.shutdown(Duration::from_secs(10)).await, "a stream holds the server open");
        self.store
    }

    /// Appends a command and applies the log up to it.
    pub fn write(&self, command: Command) -> Index {
        let index = self.store.log.append(command);
        self.store.apply_to(index);
        index
    }
}
