//! This host's agent: it keeps the services and checks that are
//! registered here, runs the checks, and keeps the registry up to date.
//!
//! [`definition`] decodes definitions of services and checks. `local_table` is the table of what should be
//! registered. `difference` compares it with a view of the registry, and `sync` writes the differences
//! (anti-entropy) with the right `credentials`, also after their `rotation`. [`check`] runs the checks. `clock` expires TTLs and deregisters
//! services that stay critical for too long. `maintenance` excludes services from lookups. [`containers`] has the
//! services of containers, and [`docker_api`] calls their engine. [`Agent`] is the handle to all of it.
//!
//! After a restart, the agent reads the configuration files again and restores HTTP registrations from the `journal`,
//! which `saver` writes before the `acknowledgement` of a change. Without a whole journal, it restores them from the registry
//! (or, until the servers respond, from the last state that this node received). A check from the registry runs only with a
//! `proof` that it was registered here. While the registry cannot be written, this node's view includes the pending changes,
//! and other hosts learn of its `own_health`.

mod acknowledgement;
pub mod check;
mod clock;
pub mod containers;
mod credentials;
pub mod definition;
mod difference;
pub mod docker_api;
pub mod events;
mod files;
mod host_file;
mod journal;
mod local_table;
mod maintenance;
mod own_health;
mod permissions;
mod proof;
mod rotation;
mod saver;
pub mod sidecar;
mod sync;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    ops::RangeInclusive,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use lictor_acl::{Authority, Credential, Denial, Rights};
use lictor_backend::Backend;
use lictor_base::{
    error_phrases::{NO_LEADER, NO_TTL},
    tasks::Tasks,
};
use lictor_net::outbound::Outbound;
use lictor_registry::{
    model::{Check, CheckId, Key, Node, Origin, Service, ServiceId, Status},
    view::Reader,
};
use parking_lot::{Mutex, MutexGuard};
use smol_str::SmolStr;
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{Instant, timeout_at},
};

pub use self::check::ScriptChecks;
pub use self::files::{ensure_files_runnable, validate_files};
pub use self::host_file::was_used;
pub use self::local_table::{LOCAL_ROWS_MAX, OUTPUT_MAX};
pub use self::maintenance::service_maintenance;
pub use self::own_health::OwnHealth;
pub use self::permissions::LocalChange;
pub use self::saver::{UnreadableJournal, check_journal};
use self::{
    definition::{CheckRegistration, ServiceDefinition},
    host_file::{HostFile, Registered},
    local_table::{LocalTable, PendingCommit},
    proof::Prover,
    saver::Saver,
};

/// Maximum number of services with changes that could not yet be sent to the servers. More are rejected.
pub const UNSENT_GROUPS_MAX: usize = 1024;
/// Maximum number of checks that run concurrently. It is high because most of them only wait for a peer.
const CONCURRENT_REQUESTS_MAX: usize = 1024;
/// Maximum number of concurrent checks that start a process.
const CONCURRENT_PROCESSES_MAX: usize = 64;

/// How long after its start the agent lets callers wait for the registrations of an earlier process.
const LOAD_LIMIT: Duration = Duration::from_secs(3);

/// What to do with a registration while the servers cannot be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OfflineRegistrations {
    /// Accept it, show it in this node's view immediately, and write it when the servers are back.
    #[default]
    Queue,
    /// Reject it.
    Refuse,
}

/// Whether the servers have an agent's registrations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// Later changes may be on their way.
    Synced,
    Unsent,
    Rejected,
}

/// The configuration of an agent.
#[derive(Clone, Debug)]
pub struct AgentSettings {
    /// The node: its name, ID, address, and the configured tagged addresses and meta. The agent adds the default ones.
    pub node: Node,
    pub datacenter: SmolStr,
    /// Whether the leader keeps a `consul` service on this node.
    pub is_server: bool,
    /// How long to delay a write if only a check's output changed; zero: no delay. Consul's default: 5 minutes.
    pub check_update_interval: Duration,
    /// Which commands may be run as checks.
    pub script_checks: ScriptChecks,
    /// The interval between full comparisons with the registry. Consul's default: 1 minute.
    pub sync_interval: Duration,
    /// What to do with registrations while the servers cannot be reached.
    pub without_servers: OfflineRegistrations,
    /// The ports for proxies that are registered with a service and specify none. Empty: they must specify one.
    pub sidecar_ports: RangeInclusive<u16>,
    /// The services whose `sidecar_service` this process serves itself.
    pub proxy_for: Vec<Key>,
}

/// Why the agent rejects a request. `Display` is the message for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentError {
    /// The check's service is not registered here.
    #[error("ServiceID \"{0}\" does not exist")]
    UnknownService(ServiceId),
    /// No service with that ID is registered here.
    #[error("No service registered with ID \"{0}\"")]
    NoService(ServiceId),
    /// The check is not a TTL check, so it accepts no reports.
    #[error("CheckID \"{0}\" {NO_TTL}")]
    NoTtl(CheckId),
    /// The registry lacks the check's service, and the servers reject it.
    #[error("The servers reject the service of check \"{0}\": register it again")]
    NotRegistered(CheckId),
    /// This agent cannot run the check.
    #[error("{0}")]
    Unsupported(check::UnsupportedCheck),
    /// An error in a check from a configuration file.
    #[error("{file}: check {name:?}: {error}")]
    InFile {
        file: SmolStr,
        /// The check's name.
        name: SmolStr,
        error: Box<AgentError>,
    },
    /// The proxy specifies no port, and all ports in this range are in use.
    #[error("Invalid SidecarService: no port provided for sidecar_service and {}", sidecar::no_port(.0))]
    NoSidecarPort(RangeInclusive<u16>),
    /// The [caller](Agent::for_caller) lacks a permission.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The table is full.
    #[error("This agent has reached its limit of {0} services or checks: deregister some first")]
    TooMany(usize),
    /// The servers cannot be reached, and the configuration rejects registrations in that case.
    #[error("{NO_LEADER}: this agent rejects registrations until there is one")]
    NoServers,
    /// The servers cannot be reached, and too many changes are pending already.
    #[error("{NO_LEADER}, and changes of {0} services are already queued: try again when there is one")]
    TooManyUnsent(usize),
    /// The servers do not have the change, and it cannot be written to the data directory.
    #[error(
        "The servers have not confirmed this change, and it cannot be saved locally ({0}): check data_dir and send \
         it again"
    )]
    NotSaved(String),
    /// The servers have the change, but the journal has an older state and can be neither written nor set aside.
    #[error("This change cannot be saved locally ({0}), so a restart may undo it: check data_dir and send it again")]
    JournalOutdated(String),
    /// The servers did not commit the change in time, and there is no data directory.
    #[error("The servers have not confirmed this change within {0:?}: it is lost if this agent stops before they do")]
    NotCommitted(Duration),
    /// The agent has restarted, and does not know all of its registrations.
    #[error("This agent has not loaded its registrations from the servers yet: try again when there is a leader")]
    NotLoaded,
}

impl AgentError {
    /// Adds the check's name and file, if it is defined in a file.
    fn in_file_of(self, check: &CheckRegistration) -> Self {
        if check.file.is_empty() {
            return self;
        }
        Self::InFile { file: check.file.clone(), name: check.name.clone(), error: Box::new(self) }
    }
}

/// This host's agent. Cheap to clone; all clones are the same agent.
#[derive(Clone)]
pub struct Agent {
    inner: Arc<Inner>,
    /// `None`: the node itself, which may change everything.
    caller: Option<Arc<Rights>>,
}

struct Inner {
    node: Node,
    datacenter: SmolStr,
    sync_interval: Duration,
    without_servers: OfflineRegistrations,
    /// The number of groups with changes that could not be sent to the servers.
    unsent: AtomicUsize,
    /// Whether the view may show other rows of this node than the servers have committed.
    has_overlay: AtomicBool,
    /// Whether the servers have had the whole table, at some moment since the start or since their last outage.
    has_synced: AtomicBool,
    /// The groups with a change that is acknowledged before its commit. `sync` takes them, and shows them in the view.
    overdue: Mutex<BTreeSet<Key>>,
    reader: Reader,
    backend: Arc<dyn Backend>,
    authority: Arc<Authority>,
    local: Mutex<LocalTable>,
    /// Wakes `sync`.
    changed: Notify,
    /// Wakes `clock`.
    deadlines: Notify,
    adopted: watch::Sender<bool>,
    /// `None`: there is no data directory.
    saver: OnceLock<Saver>,
    journal_error: Mutex<Option<Arc<std::io::Error>>>,
    /// The file, and the checkpoint that it had at the start.
    host_file: OnceLock<(HostFile, Registered)>,
    started: Instant,
    tasks: OnceLock<Tasks>,
    /// The setting `docker.socket`.
    docker_socket: Mutex<Option<PathBuf>>,
    /// See [`Agent::has_relayed`].
    has_relayed: AtomicBool,
    script_checks: ScriptChecks,
    /// Limits the concurrent runs of checks that send a request.
    request_permits: Semaphore,
    /// Limits the concurrent runs of checks that start a process.
    process_permits: Semaphore,
    outbound: Arc<Outbound>,
}

impl Inner {
    fn overdue(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.overdue.lock()
    }

    fn local(&self) -> MutexGuard<'_, LocalTable> {
        self.local.lock()
    }
}

impl Agent {
    /// Creates an agent that accepts registrations but does not
    /// run checks or write to the registry until [`Agent::start`].
    pub fn new(settings: AgentSettings, reader: Reader, backend: Arc<dyn Backend>, authority: Arc<Authority>) -> Self {
        Self::with_outbound(settings, reader, backend, authority, Outbound::default())
    }

    fn with_outbound(
        settings: AgentSettings,
        reader: Reader,
        backend: Arc<dyn Backend>,
        authority: Arc<Authority>,
        outbound: Outbound,
    ) -> Self {
        let node = with_default_node_fields(settings.node);
        let mut local = LocalTable::new(
            node.clone(),
            settings.is_server,
            settings.check_update_interval,
            settings.script_checks,
            Prover::new(authority.clone()),
        );
        local.sidecar_ports = settings.sidecar_ports;
        local.proxy_for = settings.proxy_for;
        Self {
            caller: None,
            inner: Arc::new(Inner {
                node,
                datacenter: settings.datacenter,
                sync_interval: settings.sync_interval,
                without_servers: settings.without_servers,
                unsent: AtomicUsize::new(0),
                has_overlay: AtomicBool::new(false),
                has_synced: AtomicBool::new(false),
                overdue: Mutex::default(),
                reader,
                backend,
                authority,
                local: Mutex::new(local),
                changed: Notify::new(),
                deadlines: Notify::new(),
                adopted: watch::Sender::new(false),
                saver: OnceLock::new(),
                journal_error: Mutex::default(),
                host_file: OnceLock::new(),
                started: Instant::now(),
                tasks: OnceLock::new(),
                docker_socket: Mutex::default(),
                has_relayed: AtomicBool::new(false),
                script_checks: settings.script_checks,
                request_permits: Semaphore::new(CONCURRENT_REQUESTS_MAX),
                process_permits: Semaphore::new(CONCURRENT_PROCESSES_MAX),
                outbound: Arc::new(outbound),
            }),
        }
    }

    /// Starts the checks and the writes to the registry, until `tasks` stop. Call it once, inside a runtime,
    /// after the first [`Agent::load_files`], so that files take precedence over restored registrations.
    pub fn start(&self, tasks: &Tasks) {
        if self.inner.tasks.set(tasks.clone()).is_ok() {
            tasks.spawn("agent sync", sync::run(self.clone(), tasks.stopping()));
            tasks.spawn("agent clock", clock::run(self.clone(), tasks.stopping()));
            if self.inner.saver.get().is_some() {
                tasks.spawn_loop("agent journal", saver::run(self.clone()));
            }
            self.change(|_| ());
        }
    }

    /// Selects the engine for Docker checks, from their next run on; `None`: the default one.
    pub fn set_docker_socket(&self, socket: Option<PathBuf>) {
        *self.inner.docker_socket.lock() = socket;
    }

    /// Resolves when the registrations of an earlier process have been restored.
    pub async fn adopted(&self) {
        // Cannot fail: the agent owns the sender.
        let _ = self.inner.adopted.subscribe().wait_for(|adopted| *adopted).await;
    }

    /// Returns when the agent knows all of its services and checks. Only then does a missing one not exist.
    pub async fn loaded(&self) -> Result<(), AgentError> {
        let inner = &self.inner;
        let is_loaded = inner.tasks.get().is_none() || inner.local().is_whole;
        if is_loaded || timeout_at(inner.started + LOAD_LIMIT, self.adopted()).await.is_ok() {
            return Ok(());
        }
        match inner.host_file.get() {
            Some((_, Registered::Since(index))) if inner.reader.base().index() >= *index => Ok(()),
            _ => Err(AgentError::NotLoaded),
        }
    }

    /// This node's row, with the default tagged addresses and meta.
    pub fn node(&self) -> &Node {
        &self.inner.node
    }

    pub fn datacenter(&self) -> &str {
        &self.inner.datacenter
    }

    /// The client for connections to other hosts. The agent's parts share it.
    pub fn outbound(&self) -> Arc<Outbound> {
        self.inner.outbound.clone()
    }

    /// The services registered here, by ID. Their indexes are 0 or outdated.
    pub fn services(&self) -> Vec<Arc<Service>> {
        self.inner.local().services.values().cloned().collect()
    }

    /// The service registered here with that ID, in any letter case.
    pub fn service(&self, id: &str) -> Option<Arc<Service>> {
        self.inner.local().services.get(&Key::new(id)).cloned()
    }

    /// The check registered here with that ID, in any letter case.
    pub fn check(&self, id: &str) -> Option<Arc<Check>> {
        self.inner.local().checks.get(&Key::new(id)).map(|check| check.row.clone())
    }

    /// Applies `discard_check_output` to further results.
    pub fn set_discards_output(&self, discards: bool) {
        self.inner.local().discards_output = discards;
    }

    /// The output of a check as `discard_check_output` leaves it.
    pub fn kept_output<'a>(&self, status: Status, output: &'a str) -> &'a str {
        self.inner.local().kept_output(status, output)
    }

    /// Notes whether this process sends requests for other hosts from now on.
    pub fn note_relaying(&self, relays: bool) {
        self.inner.has_relayed.fetch_or(relays, Ordering::SeqCst);
    }

    /// Whether it has ever done so. Such connections outlast the reload that has closed their port.
    pub fn has_relayed(&self) -> bool {
        self.inner.has_relayed.load(Ordering::SeqCst)
    }

    /// Whether checks that are registered over HTTP may run programs.
    pub fn runs_scripts_of_clients(&self) -> bool {
        self.inner.script_checks.allows(Origin::Agent)
    }

    /// The checks registered here, by ID, with their current status and output. Their indexes are 0 or outdated.
    pub fn checks(&self) -> Vec<Arc<Check>> {
        self.inner.local().checks.values().map(|check| check.row.clone()).collect()
    }

    pub fn sync_state(&self) -> SyncState {
        if !self.inner.local().rejections.is_empty() {
            SyncState::Rejected
        } else if self.inner.has_synced.load(Ordering::Relaxed) {
            SyncState::Synced
        } else {
            SyncState::Unsent
        }
    }

    /// Why the servers have rejected the last write of the service with this ID, with the remedy.
    pub fn rejection(&self, id: &ServiceId) -> Option<String> {
        self.inner.local().rejections.get(&id.key()).cloned()
    }

    /// All rejected writes: the ID of the service, which is empty for the node and its own checks, and the reason.
    pub fn rejections(&self) -> Vec<(String, String)> {
        self.inner.local().rejections.iter().map(|(id, reason)| (id.as_str().into(), reason.clone())).collect()
    }

    /// Registers a service with its checks, replacing one with the same ID. Checks of that
    /// service that the definition does not have are kept, unless `replace_existing_checks`. A service
    /// with another name loses its checks and its proxy. Maintenance mode always stays.
    /// On return, the change is durable (see `acknowledgement`) and visible in this node's view.
    ///
    /// # Errors
    /// A check cannot be run here, the table is full, or the servers cannot be reached and the configuration
    /// rejects registrations in that case; then nothing is changed. With [`AgentError::NotSaved`],
    /// [`AgentError::JournalOutdated`] and [`AgentError::NotCommitted`], the change was made but is not durable.
    pub async fn register_service(
        &self,
        definition: ServiceDefinition,
        replace_existing_checks: bool,
        token: &Credential,
    ) -> Result<(), AgentError> {
        self.ensure_runnable(definition.with_sidecar().flat_map(|service| &service.checks), Origin::Agent)?;
        self.ensure_writable()?;

        let now = Instant::now();
        let commits = self.change(|local| {
            self.authorize_in(local, LocalChange::RegisterService(&definition))?;
            let former_sidecar = local.sidecar_group(&definition.service.id.key());
            local.put_service(&definition, Origin::Agent, replace_existing_checks, token, now)?;

            let groups = definition.with_sidecar().map(|service| (service.service.id.key(), service.token.or(token)));
            let commits = groups.map(|(group, token)| {
                local.set_token(&group, token);
                local.pending_commit(group)
            });
            let mut commits: Vec<_> = commits.collect();
            let removed = former_sidecar.filter(|group| !local.services.contains_key(group));
            commits.extend(removed.map(|group| local.pending_commit(group)));
            Ok::<_, AgentError>(commits)
        })?;
        self.acknowledge_all(commits).await
    }

    /// Deregisters a service with its checks; durable on return. Does nothing if the service does not exist.
    ///
    /// # Errors
    /// As [`Agent::register_service`].
    pub async fn deregister_service(&self, id: &ServiceId) -> Result<(), AgentError> {
        self.ensure_writable()?;
        let commits = self.change(|local| {
            self.authorize_in(local, LocalChange::Service(id))?;
            let groups = local.remove_service(id).into_iter();
            Ok::<_, AgentError>(groups.map(|group| local.pending_commit(group)).collect())
        })?;
        self.acknowledge_all(commits).await
    }

    /// Registers a check, replacing one with the same ID; durable on return.
    ///
    /// # Errors
    /// The check's service is not registered here. Also the errors of [`Agent::register_service`].
    pub async fn register_check(&self, registration: CheckRegistration, token: &Credential) -> Result<(), AgentError> {
        self.ensure_runnable([&registration], Origin::Agent)?;
        self.ensure_writable()?;

        let now = Instant::now();
        let group = registration.service_id.key();
        let token = registration.token.or(token);
        let commit = self.change(|local| {
            self.authorize_in(local, LocalChange::RegisterCheck(&registration))?;
            local.put_check(&registration, &token, now)?;
            local.set_token_if_missing(&group, token);
            Ok::<_, AgentError>(local.pending_commit(group))
        })?;
        self.acknowledge(commit).await
    }

    /// Deregisters a check; durable on return. Does nothing if the check does not exist.
    ///
    /// # Errors
    /// As [`Agent::register_service`].
    pub async fn deregister_check(&self, id: &CheckId) -> Result<(), AgentError> {
        self.ensure_writable()?;
        let state = self.inner.reader.load_full();
        let commit = self.change(|local| {
            self.authorize_in(local, LocalChange::Check(id))?;
            let group = local.remove_check(id, &state);
            Ok::<_, AgentError>(local.pending_commit(group))
        })?;
        self.acknowledge(commit).await
    }

    /// Records a report for a TTL check: its status and output. A new status is durable on
    /// return; a change of the output alone is written later (`check_update_interval`). The registration may take over `token`.
    ///
    /// # Errors
    /// There is no TTL check with that ID, or lookups lack its service. Also the errors of [`Agent::register_service`].
    pub async fn report(
        &self,
        id: &CheckId,
        status: Status,
        output: &str,
        token: &Credential,
    ) -> Result<(), AgentError> {
        let inner = &self.inner;
        let has_journal = inner.saver.get().is_some();
        let (group, commit) = self.change(|local| {
            self.authorize_in(local, LocalChange::Check(id))?;
            let (group, is_due) = local.report(id, status, output, Instant::now())?;
            let is_retried = local.follow_token(&group, token, &inner.authority) && !local.is_committed(&group);
            // A repeated report does not confirm a status that could not be saved.
            let waits = is_due || is_retried || (has_journal && local.is_unsaved(&group));
            Ok::<_, AgentError>((group.clone(), waits.then(|| local.pending_commit(group))))
        })?;
        if let Some(commit) = commit {
            self.acknowledge(commit).await?;
        }

        let local = inner.local();
        let is_lost = local.rejections.contains_key(&group) && local.is_new(&group, &inner.reader.base());
        if is_lost { Err(AgentError::NotRegistered(id.clone())) } else { Ok(()) }
    }

    async fn acknowledge_all(&self, commits: Vec<PendingCommit>) -> Result<(), AgentError> {
        for commit in commits {
            self.acknowledge(commit).await?;
        }
        Ok(())
    }

    /// Fails if the servers cannot be reached and the change may not wait for them.
    fn ensure_writable(&self) -> Result<(), AgentError> {
        let inner = &self.inner;
        if inner.backend.contact().known_leader {
            return Ok(());
        }
        let unsent = inner.unsent.load(Ordering::Relaxed) + inner.local().dirty_count();
        match inner.without_servers {
            OfflineRegistrations::Refuse => Err(AgentError::NoServers),
            OfflineRegistrations::Queue if unsent >= UNSENT_GROUPS_MAX => {
                Err(AgentError::TooManyUnsent(UNSENT_GROUPS_MAX))
            }
            OfflineRegistrations::Queue => Ok(()),
        }
    }

    fn ensure_runnable<'a>(
        &self,
        checks: impl IntoIterator<Item = &'a CheckRegistration>,
        origin: Origin,
    ) -> Result<(), AgentError> {
        ensure_runnable(checks, origin, self.inner.script_checks)
    }

    /// Records the result of a run. Wakes `sync` and `clock` only if it affects them.
    fn record(&self, key: &Key, run: u64, status: Status, output: &str) {
        let mut local = self.inner.local();
        if local.record(key, run, status, output, Instant::now()) {
            self.inner.changed.notify_one();
        }
        if local.take_new_deadline() {
            self.inner.deadlines.notify_one();
        }
    }

    /// Changes the local table, starts new checks, and wakes `sync` and `clock`.
    fn change<T>(&self, change: impl FnOnce(&mut LocalTable) -> T) -> T {
        let mut local = self.inner.local();
        let result = change(&mut local);
        if let Some(tasks) = self.inner.tasks.get() {
            check::start(self, tasks, &mut local);
        }
        drop(local);
        self.inner.changed.notify_one();
        self.inner.deadlines.notify_one();
        result
    }
}

fn ensure_runnable<'a>(
    checks: impl IntoIterator<Item = &'a CheckRegistration>,
    origin: Origin,
    scripts: ScriptChecks,
) -> Result<(), AgentError> {
    checks.into_iter().try_for_each(|check| match check::runnable_kind(&check.definition, origin, scripts) {
        Ok(_) => Ok(()),
        Err(reason) => Err(AgentError::Unsupported(reason).in_file_of(check)),
    })
}

/// Adds the tagged addresses and the meta that every Consul node has.
fn with_default_node_fields(mut node: Node) -> Node {
    for (scope, family) in [("lan", ["lan_ipv4", "lan_ipv6"]), ("wan", ["wan_ipv4", "wan_ipv6"])] {
        let address = node.tagged_addresses.entry(scope.into()).or_insert_with(|| node.address.clone()).clone();
        match address.parse::<std::net::IpAddr>() {
            Ok(ip) => node.tagged_addresses.entry(family[usize::from(ip.is_ipv6())].into()).or_insert(address),
            Err(_) => continue,
        };
    }
    node.meta.entry("consul-network-segment".into()).or_default();
    node
}
