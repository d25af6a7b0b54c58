//! The queue of groups to write: starts their writes, and handles the results.
//!
//! Groups are written concurrently, with one write per group at a time. The comparison uses only the state received
//! from the servers (the view's base), without this node's overlay.
//!
//! | result of a write | what follows |
//! |---|---|
//! | success | the group is committed, unless it has changed again; a repair of another client's change waits briefly |
//! | rejected | this group is retried with exponential backoff |
//! | no response | an outage: all groups back off, and then only one is written at a time until a write succeeds |
//!
//! A group is also committed when the servers turn out to have the wanted state. A commit notifies the callers that
//! wait for it (`acknowledgement`).

use std::{fmt::Display, time::Duration};

use lictor_backend::BackendError;
use lictor_registry::{
    model::{Index, Key},
    state::State,
};
use tokio::{task::JoinError, time::Instant};

use super::{
    Sync,
    restart::SETTLE_DELAY,
    retry::{OUTAGE_WAIT_MAX, REFUSED_WAIT_MAX, RetryDelay},
    write::{WriteError, news, write},
};
use crate::local_table::Local;

/// Maximum number of concurrent writes.
const WRITES_IN_FLIGHT: usize = 64;
/// Minimum interval between two writes of a group without a local change.
/// It protects the registry if two agents use the same node name.
const REPAIR_SPACING: Duration = Duration::from_millis(500);
/// How long the servers may still commit a write that had no response: the hold times of this node and of a server.
const LATE_WRITE_LIMIT: Duration = Duration::from_secs(15);

impl Sync {
    pub(super) fn write_what_differs(&mut self, local: &mut Local, base: &State, now: Instant) {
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

    fn may_write(&self, group: &Key, now: Instant) -> bool {
        !self.flying.contains_key(group) && self.held.get(group).is_none_or(|hold| hold.until <= now)
    }

    fn committed(&mut self, local: &mut Local, group: &Key) {
        self.agent.inner.overdue().remove(group);
        local.committed(group);
    }

    pub(super) fn finish(&mut self, done: Result<(Key, Result<Index, WriteError>), JoinError>) {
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
}

fn about(group: &Key) -> &str {
    if group.as_str().is_empty() { "the node" } else { group.as_str() }
}
