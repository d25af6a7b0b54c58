//! Anti-entropy: keeps this node's rows in the registry equal to the local table.
//!
//! It starts with adoption: when a leader has responded and the view is up to date, the registrations of
//! an earlier process are restored. Then a loop compares the table with the view. A local change starts
//! a pass immediately. A change of this node's rows in the view, which another client may have made,
//! starts one after a short delay that batches changes. A periodic pass finds the rest. Groups are
//! written concurrently, with one write per group at a time. The comparison uses only the state received
//! from the servers (the view's base), not this node's pending changes. A rejected group is retried with
//! exponential backoff. A group that other clients change right after a write waits briefly.
//!
//! A group is *committed* when its write was, or when the servers turn out to have
//! the wanted state. Callers that wait for the commit are then notified (`acknowledgement`).
//!
//! **While the servers cannot be reached**, the agent tries to write one group at a time. This node's view shows the
//! pending writes of all groups as if they were committed ([`Reader::set_pending`](lictor_registry::view::Reader::set_pending)), so
//! that lookups on this node include the results of its checks. The view also shows a change that is acknowledged while
//! the servers are slow. A group's pending writes are removed from the view when the servers have sent the same state.
//! If a node starts without servers but has a stored state, it restores its registrations from that until a leader responds.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::atomic::Ordering,
    time::Duration,
};

use lictor_acl::Credential;
use lictor_backend::{BackendError, forward::REACH_LIMIT};
use lictor_base::{backoff::Backoff, time::Time};
use lictor_registry::{
    command::{Command, Deregistration, Outcome, Refusal, Written},
    model::{
        CheckId, Index, Key, ServiceId,
        timeline::{Author, Cause, Sender},
    },
    state::{State, Topic},
};
use lictor_telemetry::metrics::UNSENT_GROUPS;
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{Agent, host_file::Registered, local_table::Local, proof::Leniency};

/// Maximum number of concurrent writes.
const WRITES_IN_FLIGHT: usize = 64;
/// Delay of a pass after a change of the view, which batches changes.
const PASS_DELAY: Duration = Duration::from_millis(100);
/// Minimum interval between two writes of a group without a local change.
/// It protects the registry if two agents use the same node name.
const REPAIR_SPACING: Duration = Duration::from_millis(500);
/// The delay after the first failure; it doubles with each further one.
const RETRY_FIRST: Duration = Duration::from_millis(250);
/// Maximum delay while the servers cannot be reached: about the duration of an election.
const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(2);
/// How often to check whether a leader is known, while a write waits for one.
const LEADER_LOOK: Duration = Duration::from_millis(250);
/// Minimum interval between two updates of the pending commands in this node's view.
const SHOW_SPACING: Duration = Duration::from_millis(50);
/// How long the servers may still commit a write that had no response: the hold times of this node and of a server.
const LATE_WRITE_LIMIT: Duration = Duration::from_secs(15);
/// Maximum delay of a group that the registry rejects.
const REFUSED_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a server waits for the servers' secret. A leader without access control creates none.
const SECRET_WAIT: Duration = Duration::from_secs(5);

/// How long after the last new or removed registration the host's file records them as complete.
const SETTLE_DELAY: Duration = Duration::from_millis(500);

/// Runs until the agent stops.
pub(super) async fn run(agent: Agent, stopping: CancellationToken) -> Result<(), String> {
    let mut sync = Sync::new(agent);
    tokio::select! {
        () = stopping.cancelled() => {}
        () = sync.keep() => {}
    }
    sync.settle().await;
    Ok(())
}

struct Sync {
    agent: Agent,
    pending: BTreeSet<Key>,
    /// The groups that are being written, and whether they were changed here since the write began.
    flying: BTreeMap<Key, bool>,
    writes: JoinSet<(Key, Result<Index, WriteError>)>,
    /// Groups whose last write had no response, and until when it may still be committed.
    unanswered: BTreeMap<Key, Instant>,
    /// Groups that must not be written yet: they were rejected, or written a moment ago.
    held: BTreeMap<Key, RetryDelay>,
    /// Set while the servers cannot be reached: nothing is written until then.
    outage: Option<RetryDelay>,
    /// The index of this agent's last write. An older view does not include it.
    floor: Index,
    /// The index of the view at the last pass.
    seen: Index,
    /// How often the view had been replaced at the last pass.
    replacements: u64,
    next_pass: Instant,
    adopted: bool,
    /// Whether a leader was known at the last pass.
    led: bool,
    /// The pending commands in this node's view.
    shown: BTreeMap<Key, Vec<Command>>,
    next_show: Instant,
    /// Whether the pending commands may have changed.
    show_due: bool,
    /// When to record in the host's file that the registry has all registrations, if that is necessary.
    settle_at: Option<Instant>,
    /// The agent's token at the last pass.
    token: Credential,
    /// Set while this server lacks the servers' secret: until when it waits for it.
    secret_deadline: Option<Instant>,
}

/// A delay and the number of consecutive failures; 0: nothing failed.
#[derive(Clone, Copy)]
struct RetryDelay {
    failures: u32,
    until: Instant,
}

impl RetryDelay {
    fn after_failure(before: Option<Self>, longest: Duration) -> Self {
        let failures = before.map_or(0, |hold| hold.failures) + 1;
        Self { failures, until: Instant::now() + wait_after(failures, longest) }
    }
}

/// Why a write failed.
enum WriteError {
    Unreachable(BackendError),
    Refused(Refusal),
    Denied(String),
}

impl Sync {
    fn new(agent: Agent) -> Self {
        Self {
            replacements: agent.inner.reader.base().replacements(),
            agent,
            pending: BTreeSet::new(),
            flying: BTreeMap::new(),
            writes: JoinSet::new(),
            unanswered: BTreeMap::new(),
            held: BTreeMap::new(),
            outage: None,
            floor: Index(0),
            seen: Index(0),
            next_pass: Instant::now(),
            adopted: false,
            led: true,
            shown: BTreeMap::new(),
            next_show: Instant::now(),
            show_due: true,
            settle_at: None,
            token: Credential::none(),
            secret_deadline: None,
        }
    }

    async fn keep(&mut self) {
        let inner = self.agent.inner.clone();
        let own_node = inner.reader.wait_for(&Topic::Node(inner.node.name.key()));
        let access = inner.authority.changes();
        let current_view = wait_for_current_view(&self.agent);
        tokio::pin!(current_view);
        self.adopt_last_known();
        loop {
            let view_changed = own_node.next();
            let token_changed = access.next();
            self.pass();
            if self.settle_at.is_some_and(|at| at <= Instant::now()) {
                self.settle().await;
            }
            let behind = self.seen < self.floor;
            let wake_at = self.settle_at.into_iter().fold(self.wake_at(behind), Instant::min);
            tokio::select! {
                () = inner.changed.notified() => {}
                () = token_changed => {}
                () = view_changed => self.next_pass = self.next_pass.min(Instant::now() + PASS_DELAY),
                () = inner.reader.reach(self.floor), if behind => {}
                () = tokio::time::sleep_until(wake_at) => {}
                () = &mut current_view, if !self.adopted || behind => {
                    // A current view that lacks the last write will never get it: the servers have lost it.
                    self.floor = Index(0);
                    if !self.adopted {
                        self.adopt();
                    }
                }
                Some(done) = self.writes.join_next() => {
                    self.finish(done);
                    current_view.set(wait_for_current_view(&self.agent));
                }
            }
        }
    }

    /// Without a leader, restores registrations from the last known state.
    fn adopt_last_known(&mut self) {
        let inner = &self.agent.inner;
        let last_known = inner.reader.base();
        if last_known.index() > Index(0) && !inner.backend.contact().known_leader {
            self.agent.change(|local| local.adopt_last_known(&last_known, Instant::now()));
        }
    }

    fn adopt(&mut self) {
        let inner = &self.agent.inner;
        self.agent.change(|local| local.adopt(&inner.reader.base(), Instant::now()));
        self.adopted = true;
        inner.adopted.send_replace(true);
        self.next_pass = Instant::now();
        self.settle_at = Some(Instant::now() + SETTLE_DELAY);
    }

    /// Records that the registry has all registrations with their proofs, unless writes are under way.
    async fn settle(&mut self) {
        let inner = &self.agent.inner;
        let was_due = self.settle_at.take().is_some();
        let Some((file, _)) = inner.host_file.get().filter(|_| was_due) else { return };
        let base = inner.reader.base();
        if !self.flying.is_empty() || self.outage.is_some() || base.index() < self.floor {
            self.settle_at = Some(Instant::now() + SETTLE_DELAY);
            return;
        }
        let registered = Registered::Until(base.index_of(&Topic::Node(inner.node.name.key())).min(base.index()));
        file.update(|content| (content.leniency, content.registered) = (Leniency::Strict, registered)).await;
    }

    /// Starts writing the groups that differ and may be written now. Shows the others in this node's view.
    fn pass(&mut self) {
        let inner = self.agent.inner.clone();
        let base = inner.reader.base();
        let now = Instant::now();
        if std::mem::replace(&mut self.replacements, base.replacements()) != base.replacements() {
            // The registry may have lost this agent's writes, and their indexes mean nothing in it.
            self.floor = Index(0);
            self.next_pass = now;
            self.show_due = true;
        }
        self.show_due |= base.index() != self.seen;
        self.seen = base.index();
        if self.seen < self.floor {
            // The write may be lost, so all groups are compared when the view has caught up.
            self.next_pass = now;
        }
        self.look_for_leader(now);
        self.show_due |= !inner.overdue().is_empty();
        let mut local = inner.local();
        let token = local.prover.token();
        if std::mem::replace(&mut self.token, token) != self.token {
            local.renew_proofs();
            // The new token may have the permission that rejected writes lacked.
            self.held.retain(|_, hold| hold.failures == 0);
        }
        for group in local.take_dirty() {
            // A local change need not wait because its group was just written, or was rejected with another token.
            if self.held.get(&group).is_some_and(|hold| hold.failures == 0) || !local.rejections.contains_key(&group) {
                self.held.remove(&group);
            }
            if let Some(changed) = self.flying.get_mut(&group) {
                *changed = true;
            }
            self.pending.insert(group);
            self.show_due = true;
        }
        self.look_for_secret(&local, &base, now);
        if self.is_ready(now) && self.seen >= self.floor && self.outage.is_none_or(|outage| outage.until <= now) {
            self.write_what_differs(&mut local, &base, now);
        }
        self.show_unsent(&local, &base, now);
        UNSENT_GROUPS.set(self.count_unsent(&local, &base));
        if let Some(saver) = inner.saver.get().filter(|_| local.has_unjournaled()) {
            saver.save_soon();
        }
    }

    /// A server's writes would be denied in a new or restored registry, until the leader has created the servers' secret.
    fn look_for_secret(&mut self, local: &Local, base: &State, now: Instant) {
        let is_needed = self.adopted && local.is_server && self.agent.inner.authority.is_enabled();
        let is_missing = is_needed && base.servers_secret().is_none();
        self.secret_deadline = is_missing.then(|| self.secret_deadline.unwrap_or(now + SECRET_WAIT));
    }

    fn is_ready(&self, now: Instant) -> bool {
        self.adopted && self.secret_deadline.is_none_or(|deadline| deadline <= now)
    }

    /// Ends the delay when a leader is known again.
    fn look_for_leader(&mut self, now: Instant) {
        let leads = self.agent.inner.backend.contact().known_leader;
        if leads
            && !self.led
            && let Some(outage) = &mut self.outage
        {
            outage.until = now;
        }
        self.show_due |= leads != self.led;
        self.led = leads;
    }

    fn write_what_differs(&mut self, local: &mut Local, base: &State, now: Instant) {
        if self.next_pass <= now {
            let output_due = local.next_output_due(now);
            let next = now + self.agent.inner.sync_interval;
            self.next_pass = output_due.map_or(next, |due| due.min(next));
            self.held.retain(|_, hold| hold.failures > 0 || hold.until > now);
            self.pending.append(&mut local.groups_that_differ(base, now));
        }
        // The node's group is the first. The token of a service may not create the node.
        let lacks_node = base.node(&local.node.name).is_none();
        let most = if self.outage.is_some() || lacks_node { 1 } else { WRITES_IN_FLIGHT };
        loop {
            let room = most.saturating_sub(self.flying.len());
            let ready: Vec<Key> =
                self.pending.iter().filter(|group| self.may_write(group, now)).take(room).cloned().collect();
            if ready.is_empty() {
                return;
            }
            for group in ready {
                self.pending.remove(&group);
                let commands = local.commands(&group, base, now);
                if !commands.is_empty() {
                    self.flying.insert(group.clone(), false);
                    let by = local.credentials(&group, &commands, &self.agent.inner.authority, base);
                    let news = news(&commands, base);
                    if !news.is_empty() {
                        self.settle_at = Some(now + SETTLE_DELAY);
                    }
                    self.writes.spawn(write(self.agent.clone(), group, commands, by, news));
                } else if let Some(until) = self.unanswered.get(&group).copied().filter(|until| *until > now) {
                    self.held.insert(group.clone(), RetryDelay { failures: 0, until });
                    self.pending.insert(group);
                } else {
                    self.unanswered.remove(&group);
                    self.held.remove(&group);
                    self.committed(local, &group);
                }
            }
        }
    }

    fn committed(&mut self, local: &mut Local, group: &Key) {
        self.agent.inner.overdue().remove(group);
        local.committed(group);
    }

    /// Whether writes cannot reach the servers at the moment.
    fn is_cut_off(&self) -> bool {
        self.outage.is_some() || !self.led
    }

    /// The number of groups that wait for the servers, or that they have rejected.
    fn count_unsent(&self, local: &Local, base: &State) -> usize {
        let inner = &self.agent.inner;
        if base.index() == Index(0) || inner.reader.is_withheld() {
            return self.pending.len();
        }
        inner.unsent.load(Ordering::Relaxed) + local.rejections.len()
    }

    /// Updates the pending commands in this node's view: adds those that the servers do not have, removes the others.
    fn show_unsent(&mut self, local: &Local, base: &State, now: Instant) {
        let cut_off = self.is_cut_off();
        if !cut_off && self.shown.is_empty() && self.agent.inner.overdue().is_empty() {
            self.agent.inner.unsent.store(0, Ordering::Relaxed);
            return;
        }
        if !self.show_due || now < self.next_show {
            return;
        }
        self.show_due = false;
        self.next_show = now + SHOW_SPACING;
        let overdue = std::mem::take(&mut *self.agent.inner.overdue());
        if base.index() == Index(0) {
            return self.show_with_first_state(overdue, local, now);
        }
        let unsent = self.pending.iter().chain(self.flying.keys()).filter(|_| cut_off);
        let unsent = unsent.chain(self.shown.keys()).chain(&overdue);
        let refused = |group: &Key| self.held.get(group).is_some_and(|hold| hold.failures > 0);
        let unsent = unsent.filter(|group| !refused(group)).collect::<BTreeSet<_>>().into_iter();
        let unsent = unsent.map(|group| (group.clone(), self.commands_to_show(group, local, base, now)));
        let unsent: BTreeMap<Key, Vec<Command>> = unsent.filter(|(_, commands)| !commands.is_empty()).collect();
        self.agent.inner.unsent.store(unsent.len(), Ordering::Relaxed);
        if unsent != self.shown {
            self.agent.inner.reader.set_pending(unsent.values().flatten().cloned().collect(), Time::now());
            self.shown = unsent;
        }
    }

    /// Without any state from the servers, the view stays empty. But no reader may see the first state without an acknowledged change.
    fn show_with_first_state(&mut self, acknowledged: BTreeSet<Key>, local: &Local, now: Instant) {
        let inner = &self.agent.inner;
        self.shown.extend(acknowledged.into_iter().map(|group| (group.clone(), local.whole_commands(&group, now))));
        inner.reader.set_pending(self.shown.values().flatten().cloned().collect(), Time::now());
        inner.reader.wake(Topic::Node(inner.node.name.key()));
    }

    fn commands_to_show(&self, group: &Key, local: &Local, base: &State, now: Instant) -> Vec<Command> {
        let commands = local.commands(group, base, now);
        // A change may undo one whose write is on its way. That write must not appear in the view when it arrives.
        let undoes_write = commands.is_empty() && self.flying.get(group) == Some(&true) && !group.as_str().is_empty();
        if undoes_write { local.whole_commands(group, now) } else { commands }
    }

    fn may_write(&self, group: &Key, now: Instant) -> bool {
        !self.flying.contains_key(group) && self.held.get(group).is_none_or(|hold| hold.until <= now)
    }

    fn finish(&mut self, done: Result<(Key, Result<Index, WriteError>), JoinError>) {
        // A write never panics and is never aborted while this loop runs.
        let Ok((group, result)) = done else { return };
        let changed_here = self.flying.remove(&group).unwrap_or_default();
        self.show_due = true;
        match result {
            Ok(index) => {
                self.floor = self.floor.max(index);
                self.unanswered.remove(&group);
                if self.outage.take().is_some() {
                    tracing::info!("registry accepts writes again");
                }
                let inner = self.agent.inner.clone();
                let mut local = inner.local();
                local.rejections.remove(&group);
                if changed_here || local.is_dirty(&group) {
                    self.held.remove(&group);
                } else {
                    self.committed(&mut local, &group);
                    self.held.insert(group, RetryDelay { failures: 0, until: Instant::now() + REPAIR_SPACING });
                }
            }
            Err(WriteError::Refused(refusal)) => self.delay_rejected(group, &refusal),
            Err(WriteError::Denied(denial)) => {
                let remedy = if self.agent.inner.local().is_from_container(&group) {
                    "set docker.token to a token that has the permission"
                } else {
                    "register it with a token that has the permission, or give such a token to this agent (acl.tokens)"
                };
                self.delay_rejected(group, &format_args!("{denial}: {remedy}"));
            }
            Err(WriteError::Unreachable(error)) => {
                self.unanswered.insert(group.clone(), Instant::now() + LATE_WRITE_LIMIT);
                self.pending.insert(group);
                self.record_outage(&error);
            }
        }
    }

    fn delay_rejected(&mut self, group: Key, reason: &dyn Display) {
        let hold = RetryDelay::after_failure(self.held.get(&group).copied(), REFUSED_WAIT_MAX);
        if hold.failures == 1 {
            tracing::warn!(about = about(&group), %reason, "registration rejected; retrying");
        }
        self.agent.inner.local().refused(&group, reason.to_string());
        self.held.insert(group.clone(), hold);
        self.pending.insert(group);
    }

    /// Counts concurrent writes that failed together as one failure.
    fn record_outage(&mut self, error: &BackendError) {
        if self.outage.is_some_and(|outage| outage.until > Instant::now()) {
            return;
        }
        if self.outage.is_none() {
            tracing::warn!(%error, "cannot write to the registry; retrying");
        }
        self.outage = Some(RetryDelay::after_failure(self.outage, OUTAGE_WAIT_MAX));
    }

    fn wake_at(&self, behind: bool) -> Instant {
        let now = Instant::now();
        if self.is_cut_off() || !self.shown.is_empty() || !self.agent.inner.overdue().is_empty() {
            let soon = Some(self.next_show).filter(|next| self.show_due && *next > now);
            let look = soon.unwrap_or(now + LEADER_LOOK);
            return self.outage.map(|outage| outage.until).filter(|until| *until > now).map_or(look, |u| u.min(look));
        }
        if behind || !self.is_ready(now) {
            return now + LEADER_LOOK;
        }
        if !self.flying.is_empty() {
            // The end of a write wakes the loop, so searching the
            // pending groups for the earliest delay is not worth it.
            return self.next_pass.min(now + LEADER_LOOK);
        }
        let held = self.pending.iter().filter_map(|group| self.held.get(group));
        held.map(|hold| hold.until).fold(self.next_pass, Instant::min)
    }
}

/// Resolves when a leader has responded and the view is up to date with it. Retries without limit.
fn wait_for_current_view(agent: &Agent) -> impl Future<Output = ()> + use<> {
    let inner = agent.inner.clone();
    async move {
        for tries in 1_u32.. {
            match inner.backend.barrier().await {
                Ok(index) if timeout(REACH_LIMIT, inner.reader.reach(index)).await.is_ok() => return,
                // The view may now have another lineage, which does not reach the index.
                Ok(_) => continue,
                Err(error) => tracing::debug!(%error, "cannot read this node's registrations yet"),
            }
            tokio::time::sleep(wait_after(tries, OUTAGE_WAIT_MAX)).await;
        }
    }
}

fn about(group: &Key) -> &str {
    if group.as_str().is_empty() { "the node" } else { group.as_str() }
}

/// Exponential backoff with jitter, so that agents that lost the same leader do not retry at the same time.
fn wait_after(failures: u32, longest: Duration) -> Duration {
    Backoff::new(RETRY_FIRST, longest).after(failures).mul_f64(rand::random_range(0.75..1.0))
}

/// The log message for a group that the servers have committed. A check's new status was logged before.
enum CommittedChange {
    Service(ServiceId),
    Check(CheckId),
    Node,
    ServiceGone(ServiceId),
    CheckGone(CheckId),
}

impl CommittedChange {
    /// The messages are Consul's, because scripts search for them.
    fn log(self) {
        match self {
            Self::Service(service) => tracing::info!(%service, "Synced service"),
            Self::Check(check) => tracing::info!(%check, "Synced check"),
            Self::Node => tracing::info!("Synced node info"),
            Self::ServiceGone(service) => tracing::info!(%service, "Deregistered service"),
            Self::CheckGone(check) => tracing::info!(%check, "Deregistered check"),
        }
    }
}

fn news(commands: &[Command], base: &State) -> Vec<CommittedChange> {
    let mut news = Vec::new();
    for command in commands {
        match command {
            Command::Register(registration) => {
                let node = &registration.node.name;
                news.extend((!registration.skip_node_update).then_some(CommittedChange::Node));
                news.extend(registration.service.iter().map(|service| CommittedChange::Service(service.id.clone())));
                let new = registration.checks.iter().filter(|check| base.node_check(node, &check.id).is_none());
                news.extend(new.map(|check| CommittedChange::Check(check.id.clone())));
            }
            Command::Deregister(Deregistration::Service(_, id)) => news.push(CommittedChange::ServiceGone(id.clone())),
            Command::Deregister(Deregistration::Check(_, id)) => news.push(CommittedChange::CheckGone(id.clone())),
            _ => {}
        }
    }
    news
}

async fn write(
    agent: Agent,
    group: Key,
    commands: Vec<Command>,
    by: Vec<Credential>,
    news: Vec<CommittedChange>,
) -> (Key, Result<Index, WriteError>) {
    let announce = async {
        if let Some((file, _)) = agent.inner.host_file.get().filter(|_| !news.is_empty()) {
            file.update(|content| content.registered = Registered::Changing).await;
        }
    };
    let ((), written) = tokio::join!(announce, write_all(&agent, commands, &by));
    if written.is_ok() {
        news.into_iter().for_each(CommittedChange::log);
    }
    (group, written)
}

/// Writes each command with the first credential that may. Returns the index of the last one.
async fn write_all(agent: &Agent, commands: Vec<Command>, by: &[Credential]) -> Result<Index, WriteError> {
    let mut last = Index(0);
    for command in commands {
        let sender = Sender { node: agent.inner.node.name.clone(), address: None };
        let command = command.by(Author { sender, ..Cause::Agent.into() });
        let mut written = Err(BackendError::NoServers);
        for credential in by {
            let result = agent.inner.backend.write(command.clone(), credential).await;
            let is_denied = matches!(result, Err(BackendError::Denied(_)));
            // The first token's denial says most.
            if !is_denied || !matches!(written, Err(BackendError::Denied(_))) {
                written = result;
            }
            if !is_denied {
                break;
            }
        }
        match written {
            Err(BackendError::Denied(denial)) => return Err(WriteError::Denied(denial)),
            Ok(Written { outcome: Outcome::Refused(refusal), .. }) => {
                return Err(WriteError::Refused(refusal));
            }
            Ok(Written { index, .. }) => last = last.max(index),
            Err(error) => return Err(WriteError::Unreachable(error)),
        }
    }
    Ok(last)
}
