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
//! Nothing is written before *adoption*, which restores the registrations of an earlier process as soon as a leader has
//! responded and the view is current. An earlier write would deregister them. Nothing is written either while the view
//! lacks this agent's last write, because a comparison would find the same differences again.
//!
//! `queue` starts the writes and handles their results, `write` executes one, and `retry` has the delays. `overlay`
//! shows uncommitted changes in this node's view. `restart` has adoption, and the checkpoint for the next process.

mod overlay;
mod queue;
mod restart;
mod retry;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    mem,
    time::Duration,
};

use lictor_acl::Credential;
use lictor_backend::forward::REACH_LIMIT;
use lictor_registry::{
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
    overlay::Overlay,
    queue::FinishedWrite,
    retry::{OUTAGE_WAIT_MAX, RetryDelay, backoff},
};
use crate::{Agent, local_table::LocalTable};

/// Delay of a full comparison after a change of the view, which batches changes.
const COMPARISON_DELAY: Duration = Duration::from_millis(100);
/// How often the loop wakes while it waits for something that sends no event, such as a known leader.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a server waits for the servers' secret. A leader without access control creates none.
const SECRET_WAIT: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
pub(super) async fn run(agent: Agent, stopping: CancellationToken) -> Result<(), Infallible> {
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
    /// The index of this agent's last write, which the view must reach before the next one; 0: no need to wait.
    written_index: Index,

    /// The index of the view at the last pass.
    view_index: Index,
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
            written_index: Index(0),
            view_index: Index(0),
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
        let current_view = wait_for_current_view(&self.agent);
        tokio::pin!(current_view);

        self.adopt_last_known();
        loop {
            // Subscribes before the pass, so that no change is missed during it.
            let own_rows_changed = own_node.next();
            let access_changed = access.next();
            self.pass();
            if self.checkpoint_at.is_some_and(|at| at <= Instant::now()) {
                self.checkpoint().await;
            }

            let view_is_behind = self.view_is_behind();
            let wake_at = self.checkpoint_at.into_iter().fold(self.next_wakeup(), Instant::min);
            tokio::select! {
                () = inner.changed.notified() => {}
                () = access_changed => {}
                () = own_rows_changed => {
                    self.next_full_comparison = self.next_full_comparison.min(Instant::now() + COMPARISON_DELAY);
                }
                () = inner.reader.reach(self.written_index), if view_is_behind => {}
                () = tokio::time::sleep_until(wake_at) => {}
                () = &mut current_view, if !self.adopted || view_is_behind => {
                    // A current view that lacks the last write will never get it: the servers have lost it.
                    self.written_index = Index(0);
                    if !self.adopted {
                        self.adopt();
                    }
                }
                Some(done) = self.writes.join_next() => {
                    self.finish_write(done);
                    // Only a barrier that begins after the write can show that it is lost.
                    current_view.set(wait_for_current_view(&self.agent));
                }
            }
        }
    }

    /// Queues groups, starts the writes that may start now, and updates the overlay. Never waits.
    fn pass(&mut self) {
        let inner = self.agent.inner.clone();
        let base = inner.reader.base();
        let now = Instant::now();
        self.observe_view(&base, now);
        self.observe_leader(now);
        self.overlay.is_stale |= !inner.overdue().is_empty();

        let mut local = inner.local();
        self.observe_token(&mut local);
        self.queue_local_changes(&mut local);
        self.observe_servers_secret(&local, &base, now);

        let is_backing_off = self.outage.is_some_and(|outage| outage.until > now);
        if self.is_ready(now) && !self.view_is_behind() && !is_backing_off {
            if self.next_full_comparison <= now {
                self.queue_all_differences(&local, &base, now);
            }
            self.start_writes(&mut local, &base, now);
        }

        self.update_overlay(&local, &base, now);
        UNSENT_GROUPS.set(self.count_unsent(&local, &base));
        if let Some(saver) = inner.saver.get().filter(|_| local.has_unjournaled()) {
            saver.save_soon();
        }
    }

    fn observe_view(&mut self, base: &State, now: Instant) {
        if self.replacements != base.replacements() {
            self.replacements = base.replacements();
            // The registry may have lost this agent's writes, and their indexes mean nothing in it.
            self.written_index = Index(0);
            self.next_full_comparison = now;
            self.overlay.is_stale = true;
        }

        self.overlay.is_stale |= base.index() != self.view_index;
        self.view_index = base.index();
        if self.view_is_behind() {
            // The write may be lost, so all groups are compared when the view has caught up.
            self.next_full_comparison = now;
        }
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

    /// Whether the view lacks this agent's last write.
    fn view_is_behind(&self) -> bool {
        self.view_index < self.written_index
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
        if self.view_is_behind() || !self.is_ready(now) {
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
            tokio::time::sleep(backoff(tries, OUTAGE_WAIT_MAX)).await;
        }
    }
}
