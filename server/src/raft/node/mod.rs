//! [`RaftNode`], the handle through which the rest of a server uses Raft.
//!
//! Clones share the same node. `propose` stamps commands with the leader's clock, so applying them needs none. The
//! leader is taken from openraft, unless it is out of date: a leader that no majority has confirmed
//! recently, or that has been silent for too long, is ignored. Leader tasks then stop, and callers find out in time.
//!
//! openraft's metrics are protected by a lock that its core takes for every update. Never call
//! a function that may read the metrics again while holding a borrow of them: the second read
//! would wait for the core, which waits for the first borrow.

mod compaction;
mod departures;
mod disk;
mod errors;
mod leader_death;
mod leadership;
mod level;
mod members;
mod membership;
mod propose;
mod report;
mod settings;
mod start;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use lictor_base::tasks::Tasks;
use lictor_registry::{model::Index, view::Reader};
use openraft::{Raft, ReadPolicy, async_runtime::WatchReceiver};
use tokio::{
    runtime::Handle,
    sync::{Mutex, Semaphore, watch},
    time::timeout,
};

pub(super) use self::leader_death::LatestConnection;
pub use self::{
    errors::{BootstrapError, MembershipError, ProposeError, RaiseError, ReadError, StartError, TransferError},
    level::Initiator,
    members::Members,
    membership::{MembershipLock, ServerInfo},
    settings::RaftSettings,
};
use super::{
    RaftService, ServerAddress, TypeConfig,
    admission::Admission,
    contact::LeaderContact,
    environment,
    levels::Levels,
    log::{DiskFault, LogReader},
    machine::Machine,
    network::{LastAppend, Peers, Server},
    room::DiskRoom,
    store::StateStore,
};

/// A running Raft node.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
}

struct Inner {
    settings: RaftSettings,
    raft: Raft<TypeConfig, Machine>,
    log: LogReader,
    store: Arc<StateStore>,
    disk: Arc<DiskRoom>,
    contact: Arc<LeaderContact>,
    leader_connection: Arc<LatestConnection>,
    admission: Arc<Admission>,
    levels: Arc<Levels>,
    tasks: Tasks,
    runtime: Handle,
    peers: Peers,
    reader: Reader,
    /// One permit is one KiB of commands.
    in_flight: Semaphore,
    leader: watch::Sender<Option<u64>>,
    membership_lock: Mutex<()>,
    departures: Mutex<departures::Departures>,
    stability: report::Stability,
    log_ages: report::LogAges,
    /// Whether `shutdown` was called. openraft reports the failure of its state machine as an ordinary stop.
    is_stopping: AtomicBool,
}

impl fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftNode").field("id", &self.id()).finish_non_exhaustive()
    }
}

impl RaftNode {
    /// This server's Raft ID.
    pub fn id(&self) -> u64 {
        self.inner.settings.raft_id
    }

    /// The runtime on which this node was started.
    pub fn runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    /// The gRPC service for the other servers. Add it to the RPC port.
    pub fn service(&self) -> RaftService {
        let inner = &self.inner;
        RaftService::new(Server {
            id: self.id(),
            address: inner.settings.server.clone(),
            raft: inner.raft.clone(),
            log: inner.log.clone(),
            contact: inner.contact.clone(),
            leader_connection: inner.leader_connection.clone(),
            admission: inner.admission.clone(),
            levels: inner.levels.clone(),
            store: inner.store.clone(),
            disk: inner.disk.clone(),
            tasks: inner.tasks.clone(),
            last_append: LastAppend::default(),
            receiving: Semaphore::new(1),
        })
    }

    /// The index that a view must have reached to have every acknowledged write. A majority confirms first that this server
    /// leads (`ReadIndex`, Raft dissertation section 6.4), so the result does not depend on clocks.
    pub async fn read_index(&self) -> Result<Index, ReadError> {
        let read = async {
            let (id, _) = self.inner.raft.get_read_log_id(ReadPolicy::ReadIndex).await?;
            Ok::<_, ReadError>(self.registry_index(id.log_id().index).await)
        };
        let limit = self.inner.settings.leader_limit();
        match timeout(limit, read).await.map_err(|_| ReadError::NoQuorum)? {
            Err(ReadError::NotLeader { leader }) => Err(ReadError::NotLeader { leader: self.live_leader_hint(leader) }),
            read => read,
        }
    }

    /// Converts a log index to the registry's index, or a later one. The offset between them is known
    /// only once the entry has been applied here, because the entry may be a restore or follow one.
    async fn registry_index(&self, log_index: u64) -> Index {
        loop {
            let (applied, index) = {
                let state = self.inner.reader.load();
                (state.log_index(), state.next_index(log_index))
            };
            if applied >= log_index {
                return index;
            }
            self.inner.reader.reach(index).await;
        }
    }

    /// openraft's hint at the leader's address, unless that leader is gone.
    fn live_leader_hint(&self, hint: Option<ServerAddress>) -> Option<ServerAddress> {
        hint.filter(|_| self.leader().is_some())
    }

    /// Forms a cluster of `members`, which must include this server. Call this once on one
    /// server. Calling it on several servers with the same members is harmless.
    ///
    /// # Errors
    /// [`BootstrapError::AlreadyInitialized`] if this server has ever been in a cluster, or another [`BootstrapError`].
    pub async fn bootstrap(&self, members: BTreeMap<u64, ServerAddress>) -> Result<(), BootstrapError> {
        Ok(self.inner.raft.initialize(members).await?)
    }

    /// Whether this server has ever been in a cluster.
    ///
    /// # Errors
    /// If the node is stopping or its storage failed.
    pub async fn is_initialized(&self) -> Result<bool, ReadError> {
        self.inner.raft.is_initialized().await.map_err(|error| ReadError::Stopped(errors::stopped(error)))
    }

    /// Sets the current addresses of servers (`ip:port` by Raft ID). They take precedence over
    /// the addresses in the membership and replace those of the previous call.
    pub fn set_peer_addresses(&self, addresses: BTreeMap<u64, String>) {
        self.inner.peers.set_addresses(addresses);
    }

    /// Asks the server at an address whether it has this identity.
    pub async fn verify(&self, id: u64, claimed: &ServerAddress) -> Result<(), impl std::error::Error + use<>> {
        self.inner.peers.client(id, &claimed.rpc).verify(claimed).await
    }

    /// Waits until the view contains every entry known to be committed when this server started, and a leader
    /// has confirmed it. From then on its reads are as fresh as any other server's. Returns false on a timeout.
    pub async fn wait_recovered(&self, limit: Duration) -> bool {
        self.inner.raft.wait_for_recovery(Some(limit)).await.is_ok()
    }

    /// The index of the first entry in this server's log. Followers that need earlier entries receive a snapshot.
    pub fn first_index(&self) -> Index {
        let metrics = self.inner.raft.data_metrics();
        let purged = metrics.borrow_watched().purged;
        Index(purged.map_or(0, |id| id.index + 1))
    }

    /// The number of log commits (one fsync each) since the start. Concurrent writes share a commit.
    pub fn log_commits(&self) -> u64 {
        self.inner.log.commits()
    }

    pub fn disk_fault(&self) -> Option<DiskFault> {
        self.inner.log.disk_fault()
    }

    /// The index of the first entry that a majority has committed, although this server has not stored it yet.
    pub fn first_unstored_commit(&self) -> Option<u64> {
        self.inner.log.first_unstored_commit()
    }

    pub fn term(&self) -> u64 {
        self.inner.raft.metrics().borrow_watched().current_term
    }

    /// Stops the node. It no longer votes, writes or applies entries, and its files can be opened
    /// again. Does not transfer leadership; see [`RaftNode::transfer_leadership`].
    pub async fn shutdown(&self) {
        self.inner.is_stopping.store(true, Ordering::Relaxed);
        // `monitor` reports a failure.
        drop(self.inner.raft.shutdown().await);
        let store = self.inner.store.clone();
        if let Err(error) = environment::blocking(move || store.close()).await {
            tracing::warn!(%error, "Raft shutdown failed");
        }
    }
}
