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

mod overlay;
mod queue;
mod restart;
mod retry;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use lictor_acl::Credential;
use lictor_backend::forward::REACH_LIMIT;
use lictor_registry::{
    command::Command,
    model::{Index, Key},
    state::{State, Topic},
};
use lictor_telemetry::metrics::UNSENT_GROUPS;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use self::{
    retry::{OUTAGE_WAIT_MAX, RetryDelay, wait_after},
    write::WriteError,
};
use crate::{Agent, local_table::Local};

/// Delay of a pass after a change of the view, which batches changes.
const PASS_DELAY: Duration = Duration::from_millis(100);
/// How often to check whether a leader is known, while a write waits for one.
const LEADER_LOOK: Duration = Duration::from_millis(250);
/// How long a server waits for the servers' secret. A leader without access control creates none.
const SECRET_WAIT: Duration = Duration::from_secs(5);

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

    /// Whether writes cannot reach the servers at the moment.
    fn is_cut_off(&self) -> bool {
        self.outage.is_some() || !self.led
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
