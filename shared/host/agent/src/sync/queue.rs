//! The queue of groups to write: starts their writes, and handles the results.
//!
//! Groups are written concurrently, with one write per group at a time. The comparison uses the state received
//! from the servers (the view's base) and the `unseen` writes, without this node's overlay.
//!
//! | result of a write | what follows |
//! |---|---|
//! | success | the group is committed, unless it has changed again; a repair of another client's change waits briefly |
//! | rejected | this group is retried with exponential backoff |
//! | no response | an outage: all groups back off, and then only one is written at a time until a write succeeds |
//!
//! A group is also committed when the servers turn out to have the wanted state. A commit notifies the callers that
//! wait for it (`acknowledgement`).

use std::{cell::LazyCell, fmt::Display, sync::atomic::Ordering, time::Duration};

use lictor_acl::Credential;
use lictor_backend::BackendError;
use lictor_registry::{command::Command, model::Key, state::State};
use tokio::{
    task::JoinError,
    time::{Instant, timeout},
};

use super::{
    AntiEntropy, InFlight,
    restart::CHECKPOINT_DELAY,
    retry::{OUTAGE_WAIT_MAX, REFUSED_WAIT_MAX, RetryDelay},
    unseen::CommittedWrite,
    write::{GroupWrite, WriteError},
};
use crate::{
    acknowledgement::COMMIT_WAIT,
    local_table::{LocalTable, is_node_group},
};

/// Maximum number of concurrent writes.
const WRITES_IN_FLIGHT: usize = 64;
/// A longer queue is written in any order, because each pass would search it for successors.
const MAX_ORDERED_GROUPS: usize = 2048;
/// Minimum interval between two writes of a group without a local change.
/// It protects the registry if two agents use the same node name.
const REPAIR_SPACING: Duration = Duration::from_millis(500);
/// How long the servers may still commit a write that had no response: the default `rpc_hold_timeout` of this node and
/// of a server, and a second.
const LATE_WRITE_LIMIT: Duration = Duration::from_secs(15);

pub(super) struct FinishedWrite {
    group: Key,
    /// The group's token when the write began.
    token: Credential,
    result: Result<CommittedWrite, WriteError>,
}

impl AntiEntropy {
    /// Queues the groups that have changed in the local table since the last pass.
    pub(super) fn queue_local_changes(&mut self, local: &mut LocalTable) {
        for group in local.take_dirty() {
            // A local change ends its group's delay, unless a rejection still stands. A new token clears that.
            let is_paused = self.delays.get(&group).is_some_and(|delay| !delay.follows_failure());
            if is_paused || !local.rejections.contains_key(&group) {
                self.delays.remove(&group);
            }
            if let Some(write) = self.in_flight.get_mut(&group) {
                *write = InFlight::Superseded;
            }
            self.queued.insert(group);
            self.overlay.is_stale = true;
        }
    }

    /// Does a full comparison, and schedules the next one: periodically, or when the delayed output of a check is due.
    pub(super) fn queue_all_differences(&mut self, local: &LocalTable, base: &State, now: Instant) {
        let periodic = now + self.agent.inner.sync_interval;
        self.next_full_comparison = local.next_output_due(now).map_or(periodic, |due| due.min(periodic));

        let mut differing = local.groups_that_differ(base, now);
        self.delays.retain(|group, delay| {
            let has_late_write_arrived = self.unanswered.contains_key(group) && differing.contains(group);
            // An expired delay stays if it counts failures.
            delay.follows_failure() || (delay.until > now && !has_late_write_arrived)
        });
        self.queued.append(&mut differing);
    }

    /// Takes groups from the queue until no further one may be written now.
    pub(super) fn start_writes(&mut self, local: &mut LocalTable, base: &State, now: Instant) {
        // The token of a service may not create the node. The node's group sorts first, so it is written alone then.
        let lacks_node = base.node(&local.node.name).is_none();
        let concurrency = if self.outage.is_some() || lacks_node { 1 } else { WRITES_IN_FLIGHT };

        // A group that matches the view leaves its slot free for the next round.
        loop {
            let free_slots = concurrency.saturating_sub(self.in_flight.len());
            let ready = self.next_groups(free_slots, local, base, now);
            if ready.is_empty() {
                return;
            }
            for group in ready {
                self.queued.remove(&group);
                let commands = local.commands(&group, base, now);
                if commands.is_empty() {
                    self.confirm_without_write(group, local, now);
                } else {
                    self.start_write(group, commands, local, base, now);
                }
            }
        }
    }

    /// The first `count` groups that may be written now.
    fn next_groups(&self, count: usize, local: &LocalTable, base: &State, now: Instant) -> Vec<Key> {
        let writable = || self.queued.iter().filter(move |group| self.may_write(group, now));
        let arriving = LazyCell::new(|| local.arriving(writable().chain(self.in_flight.keys()), base));
        let is_ordered = self.queued.len() <= MAX_ORDERED_GROUPS;
        let awaits_successor = |group: &Key| {
            is_ordered && local.departing(group, base).is_some_and(|endpoint| arriving.contains(&endpoint))
        };
        writable().filter(|group| !awaits_successor(group)).take(count).cloned().collect()
    }

    fn start_write(&mut self, group: Key, commands: Vec<Command>, local: &LocalTable, base: &State, now: Instant) {
        self.in_flight.insert(group.clone(), InFlight::Current);
        let credentials = local.credentials(&group, &commands, &self.agent.inner.authority, base);
        let write = GroupWrite::new(commands, credentials, base);
        if write.changes_registrations() {
            self.checkpoint_at = Some(now + CHECKPOINT_DELAY);
        }

        let agent = self.agent.clone();
        let token = local.token(&group);
        let concerns_container = local.is_or_was_from_container(&group, base);
        let is_view_current = self.unseen.is_none();
        self.writes.spawn(async move {
            // No caller waits for the journal here, and after a crash an older journal would undo the write.
            if concerns_container && let Some(saver) = agent.inner.saver.get() {
                saver.save_ahead().await;
            }
            let result = write.send(&agent).await;
            // The view usually has the write a moment later, which saves the overlay.
            if let Ok(committed) = &result
                && is_view_current
            {
                let _ = timeout(COMMIT_WAIT, agent.inner.reader.reach(committed.index)).await;
            }
            FinishedWrite { group, token, result }
        });
    }

    /// Commits a group that matches the view, unless an unanswered write may still change it in the registry.
    fn confirm_without_write(&mut self, group: Key, local: &mut LocalTable, now: Instant) {
        if let Some(until) = self.unanswered.get(&group).copied().filter(|until| *until > now) {
            self.delays.insert(group.clone(), RetryDelay::pause_until(until));
            self.queued.insert(group);
        } else {
            self.unanswered.remove(&group);
            self.delays.remove(&group);
            self.mark_committed(local, &group);
        }
    }

    fn may_write(&self, group: &Key, now: Instant) -> bool {
        !self.in_flight.contains_key(group) && self.delays.get(group).is_none_or(|delay| delay.until <= now)
    }

    fn mark_committed(&mut self, local: &mut LocalTable, group: &Key) {
        self.agent.inner.overdue().remove(group);
        local.mark_committed(group);
    }

    pub(super) fn finish_write(&mut self, done: Result<FinishedWrite, JoinError>) {
        // A write never panics and is never aborted while this loop runs.
        let Ok(FinishedWrite { group, token, result }) = done else { return };
        let is_superseded = self.in_flight.remove(&group) == Some(InFlight::Superseded);
        self.overlay.is_stale = true;

        match result {
            Ok(write) => self.record_success(group, &write, is_superseded),
            Err(WriteError::Refused(refusal)) => self.delay_rejected(group, &token, &refusal),
            Err(WriteError::Denied(denial)) => {
                let remedy = if self.agent.inner.local().is_from_container(&group) {
                    "set docker.token to a token that has the permission"
                } else {
                    "register it with a token that has the permission, or give such a token to this agent (acl.tokens)"
                };
                self.delay_rejected(group, &token, &format_args!("{denial}: {remedy}"));
            }
            Err(WriteError::Unreachable(error)) => {
                self.unanswered.insert(group.clone(), Instant::now() + LATE_WRITE_LIMIT);
                self.queued.insert(group);
                self.record_outage(&error);
            }
        }
    }

    fn record_success(&mut self, group: Key, write: &CommittedWrite, is_superseded: bool) {
        self.record_commit(&group, write);
        self.unanswered.remove(&group);
        if self.outage.take().is_some() {
            tracing::info!("registry accepts writes again");
        }

        let inner = self.agent.inner.clone();
        let mut local = inner.local();
        local.rejections.remove(&group);
        if is_superseded || local.is_dirty(&group) {
            self.delays.remove(&group);
        } else {
            self.mark_committed(&mut local, &group);
            self.delays.insert(group, RetryDelay::pause_until(Instant::now() + REPAIR_SPACING));
        }
    }

    fn delay_rejected(&mut self, group: Key, token: &Credential, reason: &dyn Display) {
        self.queued.insert(group.clone());
        let mut local = self.agent.inner.local();
        if local.token(&group) != *token {
            // The rejection says nothing about the new token, whose caller waits for its own write.
            self.delays.remove(&group);
            return;
        }

        let delay = RetryDelay::after_failure(self.delays.get(&group).copied(), REFUSED_WAIT_MAX);
        if delay.failures == 1 {
            tracing::warn!(about = group_name(&group), %reason, "registration rejected; retrying");
        }
        local.mark_rejected(&group, reason.to_string());
        self.delays.insert(group, delay);
    }

    /// Counts concurrent writes that failed together as one failure.
    fn record_outage(&mut self, error: &BackendError) {
        self.agent.inner.has_synced.store(false, Ordering::Relaxed);
        if self.outage.is_some_and(|outage| outage.until > Instant::now()) {
            return;
        }
        if self.outage.is_none() {
            tracing::warn!(%error, "cannot write to the registry; retrying");
        }
        self.outage = Some(RetryDelay::after_failure(self.outage, OUTAGE_WAIT_MAX));
    }
}

fn group_name(group: &Key) -> &str {
    if is_node_group(group) { "the node" } else { group.as_str() }
}
