//! Tasks of a server for the whole cluster: it takes part in forming the cluster and, as the
//! leader, keeps the catalog and the set of servers consistent with the LAN gossip pool.
//!
//! One loop ([`Duties`]) runs on every server. It makes a pass when a member or the leadership changes, after a
//! restore, and at least every five seconds. In a pass, every server
//!
//! 1. verifies which members of the pool are servers (`proofs`), and gives Raft their addresses;
//! 2. takes the next step towards a cluster, until it is in one (`bootstrap`, `formation`).
//!
//! The leader then
//!
//! 3. proposes the first commands of a cluster and of a term (`setup`), and those of the mesh (`mesh`);
//! 4. confirms the failures that gossip reports (`watch_streams`);
//! 5. updates the catalog and the tokens (`reconcile`, `reaper`, `access`);
//! 6. adds, updates and removes members of Raft (`identity`, `servers`).
//!
//! All these commands are idempotent, so consecutive leaders may propose the same ones.
//!
//! Separate tasks run `drains`, `hanging_disk`, `reachability`, `replication`, `sessions`, `timeline` and `upgrade`.

pub mod access;
mod bootstrap;
pub mod drains;
pub mod formation;
pub mod hanging_disk;
mod identity;
pub mod leaving;
mod mesh;
mod proofs;
pub mod reachability;
pub mod reaper;
pub mod reconcile;
pub mod replication;
pub mod servers;
pub mod sessions;
mod setup;
#[cfg(test)]
mod test_members;
pub mod timeline;
pub mod upgrade;
pub mod watch_streams;

use std::{
    collections::{BTreeMap, HashSet},
    error::Error,
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use lictor_acl::{Authority, Credential, Level, Resource, Settings};
use lictor_backend::Backend;
use lictor_base::{
    cluster::{ClusterId, OwnCluster},
    tasks::Tasks,
    time::Time,
};
use lictor_config::{Acl, MeshSwitch};
use lictor_doctor::{Notices, SymptomKind};
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_http::json::operator::HealthRow;
use lictor_node::JoinTargets;
use lictor_proto::client::Client;
use lictor_registry::{
    command::{Command, Outcome},
    model::{
        Autopilot, Index, Key, NodeName,
        timeline::{Cause, Exclusions},
    },
    state::Topic,
    view::Reader,
};
use lictor_telemetry::metrics::{
    CONNECTED_SUSPECTS,
    consul::{AUTOPILOT_HEALTHY, FAILURE_TOLERANCE, RECONCILE},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use uuid::Uuid;

use self::{
    bootstrap::Bootstrap,
    mesh::MeshProgress,
    proofs::Proofs,
    reconcile::MissingMembers,
    upgrade::Upgrades,
    watch_streams::{FailureLimiter, WatchStreamMonitor},
};
use crate::{
    raft::{BootstrapError, MembershipError, RaftNode, ReadError, ServerAddress, ServerInfo},
    trust::Trust,
};

/// The longest time between two passes.
const PASS_INTERVAL: Duration = Duration::from_secs(5);
/// The longest time between two passes while a failure or the claim of a server is unconfirmed. The loop must poll,
/// because no event is sent when a watch stream ends on another server.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Changes of the pool within this time are handled in one pass.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// The most concurrent proposals. Concurrent proposals share a commit.
const MAX_CONCURRENT_PROPOSALS: usize = 64;
/// How long one pass waits for a server to catch up or for a membership change; the next pass
/// continues. This way, an unreachable server does not delay the handling of other failures.
const SERVER_CHANGE_LIMIT: Duration = Duration::from_secs(1);

/// The parts and settings of the server that the loop uses.
pub struct Duties {
    pub raft_id: u64,
    /// The address for the other servers.
    pub address: ServerAddress,
    /// The number of servers that form the cluster. 0 waits to be added to one.
    pub expect: usize,
    /// Where a cluster may exist already.
    pub join_targets: JoinTargets,
    /// The data directory, which stores with whom this server has agreed to form a cluster (`agreed.json`). `None` with
    /// `-dev`.
    pub data_dir: Option<PathBuf>,
    pub datacenter: String,
    /// This server's tags in the pool, without those for formation.
    pub tags: BTreeMap<String, String>,
    /// The LAN pool.
    pub pool: Pool,
    pub cluster: OwnCluster,
    /// The setting `expected_cluster_id`.
    pub expected_cluster: Option<ClusterId>,
    pub raft: RaftNode,
    pub upgrades: Arc<Upgrades>,
    /// Asks other servers for their cluster.
    pub client: Client,
    /// Checks the proofs of other servers.
    pub(crate) trust: Arc<Trust>,
    /// Provides this server's token, and the permissions of anonymous callers.
    pub authority: Arc<Authority>,
    pub reader: Reader,
    /// Confirms that nodes are alive by their watch or subscription streams.
    pub stream_monitor: WatchStreamMonitor,
    /// The share of all nodes that may turn critical in 10 seconds; ten nodes always may. 1 disables the limit.
    pub failing_nodes_share: f64,
    /// How long a critical node that is missing from the pool stays in the catalog.
    pub forget_after: Duration,
    pub acl: Acl,
    /// The stanza `autopilot`.
    pub autopilot: Autopilot,
    /// Whether this server issues certificates to sidecars.
    pub issues_certificates: bool,
    /// `None` without the setting `mesh.enabled`.
    pub mesh: Option<MeshSwitch>,
    pub replication: replication::RoundRequests,
    /// Forwards requests to the primary datacenter.
    pub backend: Arc<dyn Backend>,
    pub notices: Notices,
    pub tasks: Tasks,
    /// The keys that the timeline does not record. `None` disables the timeline.
    pub exclusions: Option<Arc<Exclusions>>,
}

impl Duties {
    /// The configuration of access control, with the stricter settings of the other servers.
    fn acl_in_effect(&self) -> Acl {
        Acl { settings: Settings::clone(&self.authority.settings()), ..self.acl.clone() }
    }

    /// Starts the loop.
    ///
    /// # Errors If the data directory contains an `agreed.json` that cannot be read.
    pub fn start(self) -> io::Result<()> {
        let tasks = self.tasks.clone();
        let duty_loop = DutyLoop {
            bootstrap: Bootstrap::load(self.data_dir.as_deref())?,
            proofs: Proofs::new(self.raft.clone(), self.trust.clone(), self.address.clone(), self.datacenter.clone()),
            missing_members: MissingMembers::new(self.expected_cluster),
            duties: self,
            failure_limiter: FailureLimiter::default(),
            has_deferred_failures: false,
            mesh: MeshProgress::default(),
            pending_server_changes: HashSet::new(),
        };

        let stopping = tasks.stopping();
        tasks.spawn("leader's duties", async move {
            tokio::select! {
                () = stopping.cancelled() => Ok(()),
                error = duty_loop.run() => Err(error),
            }
        });
        Ok(())
    }
}

/// Why the loop has ended, which ends the process.
#[derive(Debug, thiserror::Error)]
enum DutyError {
    #[error("the pool or Raft has stopped")]
    Stopped,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error("{}: cannot write agreed.json: {reason}", data_dir.display())]
    SaveAgreement { data_dir: PathBuf, reason: io::Error },
}

/// The state that the loop carries from one pass to the next.
struct DutyLoop {
    duties: Duties,
    proofs: Proofs,
    bootstrap: Bootstrap,
    missing_members: MissingMembers,
    failure_limiter: FailureLimiter,
    /// Whether the last pass kept a failed node from turning critical, for its watch stream or by `failure_limiter`.
    has_deferred_failures: bool,
    mesh: MeshProgress,
    /// The Raft IDs of servers whose addition or removal has outlasted a pass. Raft may complete it before the next
    /// pass, which then only logs it.
    pending_server_changes: HashSet<u64>,
}

impl DutyLoop {
    /// Runs until an error, which it returns.
    async fn run(mut self) -> DutyError {
        let mut pool_changes = self.duties.pool.changes();
        let mut leadership = self.duties.raft.leadership();
        loop {
            let last_restore = self.duties.reader.base().restored();

            let has_unproven_claims = self.proofs.verify(&self.duties.pool.known()).await;
            self.update_peer_addresses();

            if let Err(error) = self.bootstrap.advance(&self.duties, &self.proofs).await {
                return error;
            }
            self.bootstrap.publish_tags(&self.duties);

            if self.duties.raft.is_leader() {
                self.run_leader_pass().await;
            } else {
                self.reset_leader_state();
            }

            self.duties.trust.refresh();

            let must_poll = self.has_deferred_failures || has_unproven_claims;
            let pause = if must_poll { POLL_INTERVAL } else { PASS_INTERVAL };
            tokio::select! {
                changed = next_change(&mut pool_changes, &mut leadership, pause) => if changed.is_err() {
                    return DutyError::Stopped;
                },
                // A restore brings back nodes that have failed, left or been replaced since its archive was saved.
                () = next_restore(&self.duties.reader, last_restore) => {}
            }
        }
    }

    /// Updates Raft with the servers' current addresses from the pool, which may differ from those in the log.
    fn update_peer_addresses(&self) {
        let members = self.proofs.demote_unproven(self.duties.pool.members());
        let running = members.iter().filter(|member| member.status.is_running());
        let addresses = running.filter_map(|member| {
            let rpc = tags::server_address(member, &self.duties.datacenter)?;
            Some((formation::raft_id(member)?, rpc.to_string()))
        });
        self.duties.raft.set_peer_addresses(addresses.collect());
    }

    /// Discards this server's observations as the leader, which do not count in a later term.
    fn reset_leader_state(&mut self) {
        self.missing_members.clear();
        self.pending_server_changes.clear();
        self.has_deferred_failures = false;
        self.mesh.stop_leading();
        self.duties.notices.set(SymptomKind::Mesh, None);
        watch_streams::reset_metrics();
    }

    async fn run_leader_pass(&mut self) {
        if catch_up(&self.duties.raft, &self.duties.reader).await.is_err() {
            return;
        }
        let _timer = RECONCILE.time();

        if let Err(error) = self.duties.set_up().await {
            tracing::debug!(%error, "cannot set up the cluster; retrying");
            return;
        }
        self.duties.update_mesh(&mut self.mesh).await;

        // Includes members that the pool has pruned: they must leave the catalog, too.
        let members = self.proofs.demote_unproven(self.duties.pool.known());
        let missing = self.missing_members.update(&members, &self.duties.reader.base(), Instant::now());
        let confirmed_failures = self.confirm_failures(&members, &missing).await;
        self.update_registry(&members, &missing, &confirmed_failures).await;

        self.sync_servers(&members).await;
        self.run_autopilot(&members).await;
    }

    /// Returns the nodes that turn critical now: they are failed in the pool or have been `missing` from it for
    /// `DISCOVERY_GRACE`, no server has a watch stream from them, and the limit for mass failures allows it.
    async fn confirm_failures(&mut self, members: &[Member], missing: &[NodeName]) -> HashSet<Key> {
        let Duties { reader, datacenter, failing_nodes_share, .. } = &self.duties;
        let suspects = reconcile::failing(members, &reader.base(), datacenter, missing, &self.gossip_permission());

        let connected = self.with_watch_stream(&suspects, members).await;
        CONNECTED_SUSPECTS.set(connected.len());
        if !connected.is_empty() && !self.has_deferred_failures {
            tracing::warn!(nodes = ?connected, "failed in gossip, but their watch streams are open: not marked \
                critical");
        }

        let failed: Vec<Key> = suspects.iter().map(NodeName::key).filter(|node| !connected.contains(node)).collect();
        let pool_size = members.iter().filter(|member| tags::is_of(member, datacenter)).count();
        let allowed = self.failure_limiter.allow(failed.len(), pool_size, *failing_nodes_share, Instant::now());
        self.has_deferred_failures = allowed < suspects.len();
        failed.into_iter().take(allowed).collect()
    }

    /// The `suspects` that have a watch stream on any live server.
    async fn with_watch_stream(&self, suspects: &[NodeName], members: &[Member]) -> HashSet<Key> {
        if suspects.is_empty() {
            return HashSet::new();
        }

        let Duties { address, datacenter, stream_monitor, .. } = &self.duties;
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
        let servers = alive.filter_map(|member| tags::server_address(member, datacenter));
        let other_servers = servers.map(|rpc| rpc.to_string()).filter(|rpc| *rpc != address.rpc).collect();
        stream_monitor.alive(suspects, other_servers, members.len()).await
    }

    /// Proposes the commands that make the catalog match the pool, remove the services of failed agents, and create or
    /// expire tokens. The next pass repeats a proposal that fails.
    async fn update_registry(&self, members: &[Member], missing: &[NodeName], confirmed_failures: &HashSet<Key>) {
        let Duties { raft, reader, datacenter, forget_after, issues_certificates, .. } = &self.duties;
        let acl = &self.duties.acl_in_effect();
        let may_fail = |node: &str| confirmed_failures.contains(&Key::new(node));

        self.prune_ended_hosts(members);

        // The first round may make further commands possible, for example by freeing a name for another node.
        for _ in 0..2 {
            let state = reader.base();
            let gossip =
                reconcile::commands(members, &state, datacenter, missing, &may_fail, &self.gossip_permission());
            let forgotten = reconcile::forget(missing, &state, Time::now(), *forget_after);

            let mut commands: Vec<_> = gossip.into_iter().map(|command| command.by(Cause::Gossip)).collect();
            commands.extend(forgotten.into_iter().map(|command| command.by(Cause::ReconnectTimeout)));
            commands.extend(reaper::commands(&state, Time::now()));
            commands.extend(access::commands(&state, acl, *issues_certificates, Time::now()));
            if commands.is_empty() {
                break;
            }

            let proposals = stream::iter(commands);
            proposals.for_each_concurrent(MAX_CONCURRENT_PROPOSALS, |command| propose(raft, command)).await;
        }
    }

    /// A host that is removed just after its failure still counts as alive then, and would stay in the pool for days.
    fn prune_ended_hosts(&self, members: &[Member]) {
        let Duties { pool, reader, .. } = &self.duties;
        for member in members.iter().filter(|member| member.status == MemberStatus::Failed && !tags::is_server(member))
        {
            let state = reader.load();
            if state.node(&member.name).is_none() && state.check_node_id(&member.name, tags::id(member)).is_err() {
                // An error means that the pool has forgotten it.
                drop(pool.force_leave(&member.name, true));
            }
        }
    }

    /// Returns a test of whether a member's gossip may change the node with a given name. Gossip may change the nodes
    /// that an anonymous caller may write, and a proven voter may change its own.
    fn gossip_permission(&self) -> impl Fn(&Member, &str) -> bool + use<> {
        let anonymous = self.duties.authority.identify_locally(&Credential::none());
        let servers = self.duties.raft.servers();
        move |member, node| {
            anonymous.as_ref().is_some_and(|caller| caller.rights.allow(Resource::Node, Level::Write, node))
                || (tags::is_server(member)
                    && servers.iter().any(|server| server.voter && Some(server.address.node_id) == tags::id(member)))
        }
    }

    /// Publishes the servers' health as metrics, and removes a server that is permanently gone, at most one per pass.
    async fn run_autopilot(&self, members: &[Member]) {
        let Some(report) = self.duties.raft.report() else { return };
        let autopilot = self.duties.reader.base().autopilot().cloned().unwrap_or_default();

        let shown = self.duties.raft.for_operators(report.clone());
        let health = HealthRow::new(&shown, members, &autopilot);
        AUTOPILOT_HEALTHY.set(usize::from(health.healthy));
        FAILURE_TOLERANCE.set(health.failure_tolerance);

        if let Some(dead) = servers::dead(&report, members, &autopilot, Time::now()) {
            self.remove_failed_server(dead, members, &autopilot).await;
        }
    }

    async fn remove_failed_server(&self, dead: Uuid, members: &[Member], autopilot: &Autopilot) {
        let raft = &self.duties.raft;
        let Some(server) = raft.servers().into_iter().find(|server| server.address.node_id == dead) else { return };
        let name = &server.address.name;

        let removal = async {
            let membership = raft.lock_membership().await?;
            // An operator may have removed another server during the wait for the lock.
            let removable = raft.report().and_then(|report| servers::dead(&report, members, autopilot, Time::now()));
            if removable == Some(dead) {
                membership.remove(server.raft_id).await?;
                tracing::info!(server = %name, "removed failed server (CleanupDeadServers)");
            }
            Ok::<_, MembershipError>(())
        };
        match timeout(SERVER_CHANGE_LIMIT, removal).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(server = %name, %error, "cannot remove failed server"),
            Err(_) => tracing::debug!(server = %name, "removal of failed server still in progress"),
        }
    }

    /// Adds new servers, updates the addresses and names of moved ones and removes those that have left.
    async fn sync_servers(&mut self, members: &[Member]) {
        if let Ok(Err(error)) = timeout(SERVER_CHANGE_LIMIT, self.duties.raft.complete_change()).await {
            tracing::debug!(%error, "change to the set of servers still in progress");
        }

        for (member, id) in members.iter().filter_map(|member| Some((member, formation::raft_id(member)?))) {
            let has_left = member.status == MemberStatus::Left;
            let limit = if has_left { servers::CONFIRM_LIMIT + SERVER_CHANGE_LIMIT } else { SERVER_CHANGE_LIMIT };
            let Ok(changed) = timeout(limit, self.sync_server(member, id)).await else {
                self.pending_server_changes.insert(id);
                tracing::debug!(server = %member.name, "change to the set of servers still in progress");
                continue;
            };

            let is_server = || self.duties.raft.servers().iter().any(|server| server.raft_id == id);
            let finished_since_last_pass = self.pending_server_changes.remove(&id) && is_server() != has_left;
            match changed.map(|changed| changed || finished_since_last_pass) {
                Ok(false) => {}
                Ok(true) => {
                    tracing::info!(server = %member.name, status = ?member.status, "changed the set of servers")
                }
                Err(error) => tracing::warn!(server = %member.name, %error, "cannot change the set of servers; \
                    retrying"),
            }
        }
    }

    /// Makes Raft's membership match one member of the pool. Returns whether anything had to be changed.
    async fn sync_server(&self, member: &Member, id: u64) -> Result<bool, Box<dyn Error + Send + Sync>> {
        let duties = &self.duties;
        let Some(rpc) = tags::server_address(member, &duties.datacenter) else { return Ok(false) };
        let raft_members = duties.raft.servers();
        let known = raft_members.iter().find(|server| server.raft_id == id);
        let address = formation::address(member, rpc);

        match (member.status, known) {
            (MemberStatus::Alive, None) => {
                if !duties.may_add(member, &address.rpc, &raft_members).await {
                    return Ok(false);
                }
                if !duties.raft.supports_level(id, &address.rpc).await? {
                    return Ok(false);
                }
                for former in previous_identities(&raft_members, &address, id) {
                    duties.raft.remove_server(former).await?;
                }
                duties.raft.add_server(id, address, true).await?;
            }
            // Its promotion was interrupted by a timeout or a change of leader.
            (MemberStatus::Alive, Some(known)) if !known.voter => duties.raft.add_server(id, address, true).await?,
            (MemberStatus::Alive, Some(known)) if known.address != address => {
                duties.raft.update_server(id, address).await?;
            }
            (MemberStatus::Left, Some(known)) if id != duties.raft_id => servers::remove(&duties.raft, known).await?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The existing servers with the same name as the new server `id`. Names are unique in the pool, so these
/// have lost their data directories and will not return, but would still count towards every majority.
fn previous_identities(raft_members: &[ServerInfo], address: &ServerAddress, id: u64) -> Vec<u64> {
    let same_name = raft_members.iter().filter(|server| server.address.name.key() == address.name.key());
    same_name.map(|server| server.raft_id).filter(|former| *former != id).collect()
}

/// Waits until the view contains everything that earlier leaders have committed.
async fn catch_up(raft: &RaftNode, reader: &Reader) -> Result<(), ReadError> {
    reader.reach(raft.read_index().await?).await;
    Ok(())
}

/// Proposes a command, and logs a failure.
async fn propose(raft: &RaftNode, command: Command) {
    match raft.propose(command.clone()).await {
        Ok(written) => {
            if let Outcome::Refused(refusal) = written.outcome {
                tracing::warn!(%refusal, ?command, "gossip member conflicts with the catalog");
            }
        }
        Err(error) => tracing::debug!(%error, "cannot update the catalog; retrying"),
    }
}

/// Returns after another restore than the one at the index `last`.
async fn next_restore(reader: &Reader, last: Index) {
    // A restore wakes the readers of every topic, and this one rarely changes otherwise.
    let changes = reader.wait_for(&Topic::AnyToken);
    loop {
        let next = changes.next();
        if reader.base().restored() != last {
            return;
        }
        next.await;
    }
}

/// Waits for a change of the pool or the leadership, at most `pause`. Fails if the pool or Raft has stopped.
async fn next_change(
    pool_changes: &mut watch::Receiver<u64>,
    leadership: &mut watch::Receiver<Option<u64>>,
    pause: Duration,
) -> Result<(), watch::error::RecvError> {
    let changed = async {
        tokio::select! {
            changed = pool_changes.changed() => changed,
            changed = leadership.changed() => changed,
        }
    };
    let Ok(changed) = timeout(pause, changed).await else { return Ok(()) };
    changed?;

    sleep(DEBOUNCE).await;
    pool_changes.borrow_and_update();
    leadership.borrow_and_update();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_life_is_one_of_the_same_name_and_another_id() {
        let address =
            |name: &str| ServerAddress { rpc: "127.0.0.1:8300".into(), node_id: Uuid::nil(), name: name.into() };
        let raft_members = [(1, "one"), (2, "two"), (3, "Three")].map(|(raft_id, name)| ServerInfo {
            raft_id,
            address: address(name),
            voter: true,
            leader: raft_id == 1,
        });
        for (name, id, former) in [("three", 9, &[3][..]), ("three", 3, &[]), ("four", 4, &[])] {
            assert_eq!(previous_identities(&raft_members, &address(name), id), former, "{name} {id}");
        }
    }
}
