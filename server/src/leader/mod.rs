//! Tasks of a server for the whole cluster: it takes part in forming the cluster and, as the
//! leader, keeps the catalog and the set of servers consistent with the LAN gossip pool.
//!
//! One task runs on every server. It compares the pool with the catalog when a member or the
//! leadership changes, and every five seconds. Apart from forming the cluster it acts only on the
//! leader. All its commands are idempotent, so consecutive leaders may propose the same ones.

pub mod access;
pub mod drains;
pub mod formation;
mod identity;
pub mod leaving;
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
    collections::{BTreeMap, BTreeSet, HashSet},
    error::Error,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream};
use lictor_acl::{Authority, Credential, Level, Resource};
use lictor_base::{cluster::OwnCluster, tasks::Tasks, time::Time};
use lictor_config::Acl;
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_http::json::operator::HealthRow;
use lictor_node::JoinTargets;
use lictor_proto::client::Client;
use lictor_registry::{
    command::{Command, Outcome},
    model::{
        Index, Key, NodeName,
        timeline::{Cause, Exclusions},
    },
    state::Topic,
    view::Reader,
};
use lictor_telemetry::metrics::consul::{AUTOPILOT_HEALTHY, FAILURE_TOLERANCE, RECONCILE};
use tokio::{
    sync::watch,
    time::{Instant as Deadline, timeout},
};

use self::{
    formation::{Agreement, Step},
    proofs::Proofs,
    reconcile::MissingMembers,
    watch_streams::{FailureLimiter, WatchStreamMonitor},
};
use crate::raft::{BootstrapError, MembershipError, RaftNode, ServerAddress, ServerInfo};

/// The longest time between two passes.
const FULL_PASS: Duration = Duration::from_secs(5);
/// The same while a failure or the claim of a server is unconfirmed: no event is sent when a watch stream ends on another server.
const DOUBTFUL_PASS: Duration = Duration::from_secs(1);
/// Changes of the pool within this time are handled in one pass.
const GATHER: Duration = Duration::from_millis(20);
/// The most concurrent proposals. Concurrent proposals share a commit.
const PROPOSALS_AT_ONCE: usize = 64;
/// How long one pass waits for a server to catch up or for a membership change; the next pass
/// continues. This way, an unreachable server does not delay the handling of other failures.
const SERVER_CHANGE: Duration = Duration::from_secs(1);
/// How long an agreement may wait for the other servers before a warning is logged.
const AGREEMENT_PATIENCE: Duration = Duration::from_secs(30);

/// The parts and settings of the server that the task uses.
pub struct Duties {
    pub raft_id: u64,
    /// The address for the other servers.
    pub address: ServerAddress,
    /// The number of servers that form the cluster. 0 waits to be added to one.
    pub expect: usize,
    /// Where a cluster may exist already.
    pub join_targets: JoinTargets,
    /// The data directory, which stores an agreement. `None` with `-dev`.
    pub data_dir: Option<PathBuf>,
    pub datacenter: String,
    /// This server's tags in the pool, without those for formation.
    pub tags: BTreeMap<String, String>,
    /// The LAN pool.
    pub pool: Pool,
    /// The cluster's ID.
    pub cluster: OwnCluster,
    /// The Raft node.
    pub raft: RaftNode,
    /// Asks other servers for their cluster.
    pub client: Client,
    /// Has the token for that.
    pub authority: Arc<Authority>,
    /// The view.
    pub reader: Reader,
    /// Confirms that nodes are alive by their watch streams.
    pub stream_monitor: WatchStreamMonitor,
    /// The share of all nodes that may turn critical together. 1 disables the limit.
    pub failing_nodes_share: f64,
    /// How long a lost node stays in the catalog.
    pub forget_after: Duration,
    /// The settings of access control.
    pub acl: Acl,
    /// Whether this server issues certificates to sidecars.
    pub issues_certificates: bool,
    /// What the timeline does not record; `None`: everything.
    pub exclusions: Option<Arc<Exclusions>>,
}

impl Duties {
    /// Starts the task.
    ///
    /// # Errors
    /// If the data directory contains an agreement that cannot be read.
    pub fn start(self, tasks: &Tasks) -> std::io::Result<()> {
        let agreed = match &self.data_dir {
            Some(dir) => Agreement::load(dir)?,
            None => None,
        };
        let agreed_at = agreed.as_ref().map(|_| Instant::now());
        let unmet = MissingMembers::default();
        let run = Run {
            proofs: Proofs::new(self.raft.clone(), self.address.clone(), self.datacenter.clone()),
            duties: self,
            agreed,
            agreed_at,
            formed: false,
            has_found_cluster: false,
            unmet,
            shown: None,
            brake: FailureLimiter::default(),
            doubts: false,
            unfinished: HashSet::new(),
        };
        let stopping = tasks.stopping();
        tasks.spawn("leader's duties", async move {
            tokio::select! {
                () = stopping.cancelled() => Ok(()),
                error = run.run() => Err(error),
            }
        });
        Ok(())
    }
}

struct Run {
    duties: Duties,
    proofs: Proofs,
    agreed: Option<Agreement>,
    /// Since when this server waits for the others of the agreement. `None` once the warning has been logged.
    agreed_at: Option<Instant>,
    formed: bool,
    /// Whether this server has logged that it waits for an existing cluster.
    has_found_cluster: bool,
    unmet: MissingMembers,
    shown: Option<BTreeMap<String, String>>,
    brake: FailureLimiter,
    /// Whether the pool reports a node as failed that has not turned critical.
    doubts: bool,
    /// The Raft IDs of servers whose addition or removal has outlasted a pass. Raft may complete it before the next one.
    unfinished: HashSet<u64>,
}

impl Run {
    /// Runs until an error, which it returns.
    async fn run(mut self) -> String {
        let mut members = self.duties.pool.changes();
        let mut leadership = self.duties.raft.leadership();
        loop {
            let last_restore = self.duties.reader.base().indexes().restored;
            let has_open_claims = self.proofs.verify(&self.duties.pool.known()).await;
            self.find_servers();
            if !self.formed
                && let Err(error) = self.form().await
            {
                return error;
            }
            self.publish_tags();
            if self.duties.raft.is_leader() {
                self.lead().await;
            } else {
                self.unmet.clear();
                self.unfinished.clear();
                self.doubts = false;
                // Only the leader sets these metrics.
                watch_streams::note_no_leader();
            }
            let pause = if self.doubts || has_open_claims { DOUBTFUL_PASS } else { FULL_PASS };
            tokio::select! {
                runs = next_change(&mut members, &mut leadership, pause) => if !runs {
                    return "the pool or Raft has stopped".into();
                },
                () = next_restore(&self.duties.reader, last_restore) => {}
            }
        }
    }

    /// Gossip may change the nodes that any caller may write, and a proven voter may change its own.
    fn trust(&self) -> impl Fn(&Member, &str) -> bool + use<> {
        let anybody = self.duties.authority.recall(&Credential::none());
        let servers = self.duties.raft.servers();
        move |member, node| {
            anybody.as_ref().is_some_and(|anybody| anybody.rights.allow(Resource::Node, Level::Write, node))
                || (tags::is_server(member)
                    && servers.iter().any(|server| server.voter && Some(server.address.node_id) == tags::id(member)))
        }
    }

    /// Updates Raft with the servers' current addresses from the pool, which may differ from those in the log.
    fn find_servers(&self) {
        let members = self.proofs.vouched(self.duties.pool.members());
        let running = members.iter().filter(|member| member.status.is_running());
        let found = running.filter_map(|member| {
            let rpc = tags::server_address(member, &self.duties.datacenter)?;
            Some((formation::raft_id(member)?, rpc.to_string()))
        });
        self.duties.raft.found(found.collect());
    }

    /// Publishes this server's state of cluster formation in its tags.
    fn publish_tags(&mut self) {
        let mut tags = self.duties.tags.clone();
        tags.insert(formation::RAFT_ID.into(), format!("{:016x}", self.duties.raft_id));
        if self.formed {
            tags.insert(tags::FORMED.into(), "1".into());
        } else {
            tags.insert(formation::EXPECT.into(), self.duties.expect.to_string());
        }
        if let Some(agreed) = self.agreed.as_ref().filter(|agreed| !self.formed || self.matches_agreement(agreed)) {
            tags.insert(formation::AGREED.into(), agreed.digest());
        }
        if self.shown.as_ref() != Some(&tags) {
            if let Err(error) = self.duties.pool.set_tags(tags.clone()) {
                tracing::error!(%error, "cannot publish this server's gossip tags");
            }
            self.shown = Some(tags);
        }
    }

    /// Whether the known members of the cluster are those of the agreement. Another cluster may have added this server.
    fn matches_agreement(&self, agreed: &Agreement) -> bool {
        let servers: BTreeSet<u64> = self.duties.raft.servers().iter().map(|server| server.raft_id).collect();
        servers.is_empty() || servers.iter().eq(agreed.servers().keys())
    }

    fn formation_step(&self) -> Step {
        let duties = &self.duties;
        if duties.expect == 1 {
            return Step::Initialise(Agreement::alone(duties.raft_id, duties.address.clone()).servers().clone());
        }
        let Some(members) = self.proofs.for_formation(duties.pool.members()) else { return Step::Wait };
        formation::next(duties.raft_id, duties.expect, self.agreed.as_ref(), &members, &duties.datacenter)
    }

    /// Whether the next step would begin a new cluster although one is running. A server of `-dev` always has its own.
    async fn would_form_second_cluster(&self) -> bool {
        let Duties { data_dir, join_targets, pool, expect, .. } = &self.duties;
        let is_undecided = self.agreed.is_none() || *expect == 1;
        data_dir.is_some() && is_undecided && (join_targets.lead_to_cluster().await || pool.knows_server())
    }

    async fn form(&mut self) -> Result<(), String> {
        let duties = &self.duties;
        self.formed = duties.raft.is_initialized().await.map_err(|error| error.to_string())?;
        if self.formed {
            return Ok(());
        }

        let step = self.formation_step();
        if step != Step::Wait && self.would_form_second_cluster().await {
            if !std::mem::replace(&mut self.has_found_cluster, true) {
                tracing::info!("a cluster exists already; waiting for its leader to add this server");
            }
            return Ok(());
        }
        // The pool may have changed while the join targets were asked.
        if step != self.formation_step() {
            return Ok(());
        }
        match step {
            Step::Wait => self.warn_of_stalled_agreement(),
            Step::Agree(agreement) => {
                if let Some(dir) = &duties.data_dir {
                    agreement
                        .save(dir)
                        .map_err(|error| format!("{}: cannot write agreed.json: {error}", dir.display()))?;
                }
                tracing::info!(servers = %names(&agreement), "agreed to form a cluster");
                self.agreed = Some(agreement);
                self.agreed_at = Some(Instant::now());
            }
            Step::Initialise(servers) => {
                match duties.raft.bootstrap(servers).await {
                    // Another server was faster and has already requested this one's vote.
                    Ok(()) | Err(BootstrapError::AlreadyInitialized) => tracing::info!("formed the cluster"),
                    Err(error) => return Err(error.to_string()),
                }
                self.formed = true;
            }
        }
        Ok(())
    }

    /// Warns when an agreement takes long. It never expires, so the operator must know which servers are missing.
    fn warn_of_stalled_agreement(&mut self) {
        let patience_is_over = self.agreed_at.is_some_and(|since| since.elapsed() >= AGREEMENT_PATIENCE);
        if let Some(agreed) = self.agreed.as_ref().filter(|_| patience_is_over) {
            self.agreed_at = None;
            tracing::warn!(
                servers = %names(agreed),
                "cluster formation is incomplete: start all of these servers with their data directories; if a data \
                 directory is lost and no cluster was formed, stop all servers and remove agreed.json from the \
                 others"
            );
        }
    }

    async fn lead(&mut self) {
        // The view must contain everything that earlier leaders committed before it is compared with the pool.
        let Ok(index) = self.duties.raft.read_index().await else { return };
        self.duties.reader.reach(index).await;
        let _measured = RECONCILE.time();
        // Includes members that the pool has pruned: they must leave the catalog, too.
        let members = self.proofs.vouched(self.duties.pool.known());
        self.duties.set_up(&members).await;
        let lost = self.unmet.look(&members, &self.duties.reader.base(), Instant::now());
        let may_fail = self.may_fail(&members, &lost).await;
        let may_fail = |node: &str| may_fail.contains(&Key::new(node));
        let duties = &self.duties;
        // The first pass may make further commands possible, for example by freeing a name for another node.
        for _ in 0..2 {
            let state = duties.reader.base();
            let gossip = reconcile::commands(&members, &state, &duties.datacenter, &lost, &may_fail, &self.trust());
            let mut commands: Vec<_> = gossip.into_iter().map(|command| command.by(Cause::Gossip)).collect();
            let forgotten = reconcile::forget(&lost, &state, Time::now(), duties.forget_after);
            commands.extend(forgotten.into_iter().map(|command| command.by(Cause::ReconnectTimeout)));
            commands.extend(reaper::commands(&state, Time::now()));
            commands.extend(access::commands(&state, &duties.acl, duties.issues_certificates, Time::now()));
            if commands.is_empty() {
                break;
            }
            let proposals = stream::iter(commands);
            proposals.for_each_concurrent(PROPOSALS_AT_ONCE, |command| propose(&duties.raft, command)).await;
        }
        self.sync_servers(&members).await;
        self.remove_failed_server(&members).await;
    }

    /// The nodes that turn critical now: the pool reports them as failed, no server has a watch
    /// stream from them, and the limit for mass failures allows it.
    async fn may_fail(&mut self, members: &[Member], lost: &[NodeName]) -> HashSet<Key> {
        let duties = &self.duties;
        let failing = reconcile::failing(members, &duties.reader.base(), &duties.datacenter, lost, &self.trust());
        let own = &duties.address.rpc;
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
        let servers = alive.filter_map(|member| tags::server_address(member, &duties.datacenter));
        let others: Vec<String> = servers.map(|rpc| rpc.to_string()).filter(|rpc| rpc != own).collect();
        let witnessed = if failing.is_empty() {
            HashSet::new()
        } else {
            duties.stream_monitor.alive(&failing, others, members.len()).await
        };
        watch_streams::note_witnessed(witnessed.len());
        if !witnessed.is_empty() && !self.doubts {
            tracing::warn!(nodes = ?witnessed, "failed in gossip, but their watch streams are open: not marked \
                critical");
        }
        let unseen: Vec<Key> = failing.iter().map(NodeName::key).filter(|node| !witnessed.contains(node)).collect();
        let nodes = members.iter().filter(|member| tags::is_of(member, &duties.datacenter)).count();
        let allowed = self.brake.allow(unseen.len(), nodes, duties.failing_nodes_share, Instant::now());
        self.doubts = allowed < failing.len();
        unseen.into_iter().take(allowed).collect()
    }

    /// Removes a server that is permanently gone, at most one per pass.
    async fn remove_failed_server(&self, members: &[Member]) {
        let raft = &self.duties.raft;
        let Some(report) = raft.report() else { return };
        let autopilot = self.duties.reader.base().autopilot().cloned().unwrap_or_default();
        let health = HealthRow::new(&report, members, &autopilot);
        AUTOPILOT_HEALTHY.set(usize::from(health.healthy));
        FAILURE_TOLERANCE.set(health.failure_tolerance);
        let find_dead = || servers::dead(&raft.report()?, members, &autopilot, Time::now());
        let Some(dead) = find_dead() else { return };
        let Some(server) = raft.servers().into_iter().find(|server| server.address.node_id == dead) else { return };
        let name = &server.address.name;
        let removal = async {
            let membership = raft.lock_membership().await?;
            // An operator may have removed another server meanwhile.
            if find_dead() == Some(dead) {
                membership.remove(server.raft_id).await?;
                tracing::info!(server = %name, "removed failed server (CleanupDeadServers)");
            }
            Ok::<_, MembershipError>(())
        };
        match timeout(SERVER_CHANGE, removal).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(server = %name, %error, "cannot remove failed server"),
            Err(_) => tracing::debug!(server = %name, "removal of failed server still in progress"),
        }
    }

    /// Adds new servers, updates the addresses and names of moved ones and removes those that have left.
    async fn sync_servers(&mut self, members: &[Member]) {
        if let Ok(Err(error)) = timeout(SERVER_CHANGE, self.duties.raft.complete_change()).await {
            tracing::debug!(%error, "change to the set of servers still in progress");
        }
        for (member, id) in members.iter().filter_map(|member| Some((member, formation::raft_id(member)?))) {
            let has_left = member.status == MemberStatus::Left;
            let limit = if has_left { servers::CONFIRM_LIMIT + SERVER_CHANGE } else { SERVER_CHANGE };
            let Ok(changed) = timeout(limit, self.sync_server(member, id)).await else {
                self.unfinished.insert(id);
                tracing::debug!(server = %member.name, "change to the set of servers still in progress");
                continue;
            };
            let is_server = || self.duties.raft.servers().iter().any(|server| server.raft_id == id);
            let has_finished = self.unfinished.remove(&id) && is_server() != has_left;
            match changed.map(|changed| changed || has_finished) {
                Ok(false) => {}
                Ok(true) => {
                    tracing::info!(server = %member.name, status = ?member.status, "changed the set of servers")
                }
                Err(error) => tracing::warn!(server = %member.name, %error, "cannot change the set of servers; \
                    retrying"),
            }
        }
    }

    /// Returns whether anything had to be changed.
    async fn sync_server(&self, member: &Member, id: u64) -> Result<bool, Box<dyn Error + Send + Sync>> {
        let duties = &self.duties;
        let Some(rpc) = tags::server_address(member, &duties.datacenter) else { return Ok(false) };
        let present = duties.raft.servers();
        let known = present.iter().find(|server| server.raft_id == id);
        let address = formation::address(member, rpc);
        match (member.status, known) {
            (MemberStatus::Alive, None) => {
                let ours = (duties.cluster.get(), &present[..]);
                let by = duties.authority.own_credential();
                if !identity::may_add((member, &address.rpc), ours, &duties.client, &by).await {
                    return Ok(false);
                }
                if !duties.raft.supports_level(id, &address.rpc).await? {
                    return Ok(false);
                }
                for former in previous_identities(&present, &address, id) {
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
fn previous_identities(present: &[ServerInfo], address: &ServerAddress, id: u64) -> Vec<u64> {
    let same_name = present.iter().filter(|server| server.address.name.key() == address.name.key());
    same_name.map(|server| server.raft_id).filter(|former| *former != id).collect()
}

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

/// Returns after another restore than the one at `last`. It brings back nodes that have failed, left or been replaced since.
async fn next_restore(reader: &Reader, last: Index) {
    // A restore wakes the readers of every topic, and this one rarely changes otherwise.
    let changes = reader.wait_for(&Topic::Access);
    loop {
        let next = changes.next();
        if reader.base().indexes().restored != last {
            return;
        }
        next.await;
    }
}

/// Waits for a change of the pool or the leadership, at most `pause`. Returns false if either has ended.
async fn next_change(
    members: &mut watch::Receiver<u64>,
    leadership: &mut watch::Receiver<Option<u64>>,
    pause: Duration,
) -> bool {
    let changed = async {
        tokio::select! {
            changed = members.changed() => changed.is_ok(),
            changed = leadership.changed() => changed.is_ok(),
        }
    };
    match timeout(pause, changed).await {
        Err(_) => true,
        Ok(false) => false,
        Ok(true) => {
            tokio::time::sleep_until(Deadline::now() + GATHER).await;
            members.borrow_and_update();
            leadership.borrow_and_update();
            true
        }
    }
}

fn names(agreement: &Agreement) -> String {
    let names: Vec<&str> = agreement.servers().values().map(|server| server.name.as_str()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_former_life_is_one_of_the_same_name_and_another_id() {
        let address =
            |name: &str| ServerAddress { rpc: "127.0.0.1:8300".into(), node_id: Uuid::nil(), name: name.into() };
        let present = [(1, "one"), (2, "two"), (3, "Three")].map(|(raft_id, name)| ServerInfo {
            raft_id,
            address: address(name),
            voter: true,
            leader: raft_id == 1,
        });
        for (name, id, former) in [("three", 9, &[3][..]), ("three", 3, &[]), ("four", 4, &[])] {
            assert_eq!(previous_identities(&present, &address(name), id), former, "{name} {id}");
        }
    }
}
