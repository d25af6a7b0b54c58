//! Anti-entropy: keeps this node's rows in the registry equal to the local table.
//!
//! The unit of work is a *group*: a service with its checks, or the node with its own checks. Its key is the service's
//! ID, or empty for the node. One task runs a loop, which does a *pass* after each event. A pass queues groups, starts
//! the writes of those that differ from the view, and updates the overlay. A group is queued in two ways:
//!
//! - immediately, when it changes in the local table;
//! - by a *full comparison* of the table with the view. That runs periodically, and shortly after this node's rows
//!   change in the view, because another client may have changed them.
//!
//! No registration is written before *adoption*, which restores those of an earlier process as soon as a leader has
//! responded and the view is current. An earlier write would deregister them. The results of checks never wait for the view:
//! see `catch_up` for the time before adoption, and `unseen` for the time after it.
//!
//! `queue` starts the writes and handles their results, `successors` orders them, `write` executes one, and `retry` has the delays. `overlay`
//! shows the changes that this node's view lacks. `restart` has adoption, and the checkpoint for the next process.

mod catch_up;
mod overlay;
mod queue;
mod restart;
mod retry;
mod successors;
mod unseen;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::atomic::Ordering,
    time::Duration,
};

use lictor_acl::Credential;
use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
};
use lictor_telemetry::metrics::UNSENT_GROUPS;
use tokio::{task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;

use self::{
    overlay::Overlay,
    queue::FinishedWrite,
    retry::RetryDelay,
    unseen::{CommittedWrite, UnseenWrites},
};
use crate::{Agent, local_table::LocalTable};

/// Delay of a full comparison after a change of the view, which batches changes.
const COMPARISON_DELAY: Duration = Duration::from_millis(100);
/// How often the loop wakes while it waits for something that sends no event, such as a known leader.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a server waits for the servers' secret. A leader without access control creates none.
const SECRET_WAIT: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
pub(super) async fn run(agent: Agent, stopping: CancellationToken) -> Result<(), !> {
    let mut anti_entropy = AntiEntropy::new(agent);
    tokio::select! {
        () = stopping.cancelled() => {}
        () = anti_entropy.run() => {}
    }
    anti_entropy.checkpoint().await;
    Ok(())
}

/// The state of the loop.
struct AntiEntropy {
    agent: Agent,
    /// Whether the registrations of an earlier process have been restored from a current view.
    adopted: bool,
    /// Set while this server lacks the servers' secret: until when it waits for it.
    secret_deadline: Option<Instant>,
    next_full_comparison: Instant,
    /// When to write the checkpoint; `None` if it is up to date.
    checkpoint_at: Option<Instant>,
    overlay: Overlay,

    /// The groups that may differ from the view, and wait for their write.
    queued: BTreeSet<Key>,
    /// The groups that have a task in `writes`.
    in_flight: BTreeMap<Key, InFlight>,
    writes: JoinSet<FinishedWrite>,
    /// Groups whose last write had no response, and until when it may still be committed.
    unanswered: BTreeMap<Key, Instant>,
    /// Groups that must not be written yet: they were rejected, written a moment ago, or are `unanswered`.
    delays: BTreeMap<Key, RetryDelay>,
    /// Set from a write without a response until a successful one. The delay applies to all groups.
    outage: Option<RetryDelay>,
    /// Set while the view lacks a write of this agent.
    unseen: Option<UnseenWrites>,

    /// The index of the view at the last pass.
    view_index: Index,
    /// The index of this node's rows at the last pass.
    own_rows: Index,
    /// How often the view had been replaced at the last pass.
    replacements: u64,
    /// Whether a leader was known at the last pass.
    has_leader: bool,
    /// The agent's token at the last pass.
    token: Credential,
}

/// How a write in progress relates to the local table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InFlight {
    Current,
    /// The group has changed since the write began, so its success does not commit the group.
    Superseded,
}

impl AntiEntropy {
    fn new(agent: Agent) -> Self {
        let replacements = agent.inner.reader.base().replacements();
        Self {
            agent,
            adopted: false,
            secret_deadline: None,
            next_full_comparison: Instant::now(),
            checkpoint_at: None,
            overlay: Overlay::new(),
            queued: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            writes: JoinSet::new(),
            unanswered: BTreeMap::new(),
            delays: BTreeMap::new(),
            outage: None,
            unseen: None,
            view_index: Index(0),
            own_rows: Index(0),
            replacements,
            has_leader: true,
            token: Credential::none(),
        }
    }

    /// Never returns.
    async fn run(&mut self) {
        let inner = self.agent.inner.clone();
        let own_node = inner.reader.wait_for(&Topic::Node(inner.node.name.key()));
        let access = inner.authority.changes();
        let current_view = catch_up::current_view(self.agent.clone(), self.adopted);
        tokio::pin!(current_view);

        self.adopt_last_known();
        loop {
            // Subscribes before the pass, so that no change is missed during it. These events only wake the loop: several may
            // occur together, so the pass finds out what has changed.
            let own_rows_changed = own_node.next();
            let access_changed = access.next();
            self.pass();
            if self.checkpoint_at.is_some_and(|at| at <= Instant::now()) {
                self.checkpoint().await;
            }

            let unseen_index = self.unseen.as_ref().map(|unseen| unseen.index);
            let wake_at = self.checkpoint_at.into_iter().fold(self.next_wakeup(), Instant::min);
            tokio::select! {
                () = inner.changed.notified() => {}
                () = access_changed => {}
                () = own_rows_changed => {}
                () = inner.reader.reach(unseen_index.unwrap_or_default()), if unseen_index.is_some() => {}
                () = tokio::time::sleep_until(wake_at) => {}
                early_results = &mut current_view, if !self.adopted || unseen_index.is_some() => {
                    // A current view that lacks a write will never get it: the servers have lost it.
                    self.forget_unseen();
                    if !self.adopted {
                        self.adopt();
                    }
                    early_results.committed().for_each(|(group, write)| self.record_commit(&group, &write));
                    current_view.set(catch_up::current_view(self.agent.clone(), self.adopted));
                }
                Some(done) = self.writes.join_next() => {
                    self.finish_write(done);
                    // Only a barrier that begins after the write can show that it is lost.
                    current_view.set(catch_up::current_view(self.agent.clone(), self.adopted));
                }
            }
        }
    }

    /// Records a committed write, unless the view has it.
    fn record_commit(&mut self, group: &Key, write: &CommittedWrite) {
        let inner = &self.agent.inner;
        if self.unseen.is_none() && inner.reader.load().index() >= write.index {
            return;
        }
        self.unseen.get_or_insert_with(|| UnseenWrites::after(inner.reader.base())).add(group.clone(), write);
        inner.has_overlay.store(true, Ordering::Relaxed);
    }

    /// Returns to the view alone, and compares all groups: it may have the changes of other clients, or lack a lost write.
    fn forget_unseen(&mut self) {
        self.unseen = None;
        self.next_full_comparison = Instant::now();
        self.overlay.is_stale = true;
    }

    /// Queues groups, starts the writes that may start now, and updates the overlay. Never waits.
    fn pass(&mut self) {
        let inner = self.agent.inner.clone();
        self.observe_own_rows();
        let base = inner.reader.base();
        self.observe_view(&base);
        let now = Instant::now();
        self.observe_leader(now);
        self.overlay.is_stale |= !inner.overdue().is_empty();

        let mut local = inner.local();
        self.observe_token(&mut local);
        self.queue_local_changes(&mut local);
        self.observe_servers_secret(&local, &base, now);

        let is_backing_off = self.outage.is_some_and(|outage| outage.until > now);
        if self.is_ready(now) && !is_backing_off {
            let registry = self.unseen.as_ref().map_or(&base, |unseen| &unseen.state).clone();
            if self.next_full_comparison <= now {
                self.queue_all_differences(&local, &registry, now);
            }
            self.start_writes(&mut local, &registry, now);
            if self.queued.is_empty() && self.in_flight.is_empty() {
                inner.has_synced.store(true, Ordering::Relaxed);
            }
        }

        self.update_overlay(&local, &base, now);
        UNSENT_GROUPS.set(self.count_unsent(&local, &base));
        if let Some(saver) = inner.saver.get().filter(|_| local.has_unjournaled()) {
            saver.save_soon();
        }
    }

    /// Schedules a full comparison if this node's rows have changed.
    fn observe_own_rows(&mut self) {
        let inner = &self.agent.inner;
        let own_rows = inner.reader.load().index_of(&Topic::Node(inner.node.name.key()));
        if mem::replace(&mut self.own_rows, own_rows) != own_rows {
            self.next_full_comparison = self.next_full_comparison.min(Instant::now() + COMPARISON_DELAY);
        }
    }

    fn observe_view(&mut self, base: &State) {
        // A replaced registry may have lost this agent's writes, and their indexes mean nothing in it.
        let is_replaced = mem::replace(&mut self.replacements, base.replacements()) != base.replacements();
        if is_replaced || self.unseen.as_ref().is_some_and(|unseen| base.index() >= unseen.index) {
            self.forget_unseen();
        }

        self.overlay.is_stale |= base.index() != self.view_index;
        self.view_index = base.index();
    }

    /// Ends the backoff of an outage when a leader is known again.
    fn observe_leader(&mut self, now: Instant) {
        let has_leader = self.agent.inner.backend.contact().known_leader;
        if has_leader
            && !self.has_leader
            && let Some(outage) = &mut self.outage
        {
            outage.until = now;
        }
        self.overlay.is_stale |= has_leader != self.has_leader;
        self.has_leader = has_leader;
    }

    fn observe_token(&mut self, local: &mut LocalTable) {
        let previous = mem::replace(&mut self.token, local.prover.token());
        if previous != self.token {
            // Check definitions are signed with the token (`crate::proof`).
            local.renew_proofs();
            // The new token may have the permission that rejected writes lacked.
            self.delays.retain(|_, delay| !delay.follows_failure());
        }
    }

    /// A server's writes would be denied in a new or restored registry, until the leader has created the servers'
    /// secret.
    fn observe_servers_secret(&mut self, local: &LocalTable, base: &State, now: Instant) {
        let is_needed = self.adopted && local.is_server && self.agent.inner.authority.is_enabled();
        let is_missing = is_needed && base.servers_secret().is_none();
        self.secret_deadline = is_missing.then(|| self.secret_deadline.unwrap_or(now + SECRET_WAIT));
    }

    /// Whether the agent has finished waiting for adoption and for the servers' secret.
    fn is_ready(&self, now: Instant) -> bool {
        self.adopted && self.secret_deadline.is_none_or(|deadline| deadline <= now)
    }

    /// Whether writes cannot reach the servers at the moment.
    fn is_offline(&self) -> bool {
        self.outage.is_some() || !self.has_leader
    }

    /// The time of the next pass if no event comes first.
    fn next_wakeup(&self) -> Instant {
        let now = Instant::now();
        if self.needs_overlay() {
            let overlay_update = Some(self.overlay.next_update).filter(|next| self.overlay.is_stale && *next > now);
            let wakeup = overlay_update.unwrap_or(now + POLL_INTERVAL);
            let retry = self.outage.map(|outage| outage.until).filter(|until| *until > now);
            return retry.map_or(wakeup, |retry| retry.min(wakeup));
        }
        if !self.is_ready(now) {
            return now + POLL_INTERVAL;
        }
        if !self.in_flight.is_empty() {
            // The end of a write wakes the loop, so searching the
            // queued groups for the earliest delay is not worth it.
            return self.next_full_comparison.min(now + POLL_INTERVAL);
        }

        let delays = self.queued.iter().filter_map(|group| self.delays.get(group));
        delays.map(|delay| delay.until).fold(self.next_full_comparison, Instant::min)
    }
}
