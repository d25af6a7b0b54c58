//! Decides when a change to this agent's registrations is acknowledged.
//!
//! A change is acknowledged when it survives a crash of this process: either the servers have committed it, or it is
//! synced to the journal in the data directory. The journal suffices if the commit takes longer than [`COMMIT_WAIT`]
//! or there is no leader. An agent without a data directory keeps the change in memory only. The setting
//! `local_registrations_without_servers` decides whether the agent accepts registrations while no server responds.
//!
//! The journal gets every change while the servers commit it, so a restart never restores an older version.

use std::{sync::atomic::Ordering, time::Duration};

use lictor_registry::{
    model::{Index, Key},
    state::Topic,
};
use tokio::{sync::oneshot, time::Instant};

use super::{
    Agent, AgentError, LOAD_LIMIT,
    local_table::{CommitOutcome, PendingCommit},
    saver::{SaveError, Saver},
};

/// How long a change waits for the servers before the journal suffices.
pub(super) const COMMIT_WAIT: Duration = Duration::from_secs(1);
/// How long a change waits for the servers if there is no journal.
const COMMIT_LIMIT: Duration = Duration::from_secs(10);
/// How often a waiting call checks whether there is still a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time to wait until this node's view shows a change that the servers do not have.
const VISIBILITY_WAIT: Duration = Duration::from_secs(1);

impl Agent {
    /// Waits until a change to a group may be acknowledged.
    pub(super) async fn acknowledge(&self, commit: PendingCommit) -> Result<(), AgentError> {
        if self.inner.tasks.get().is_none() {
            // The agent has not started, so the change will not be written yet.
            return Ok(());
        }

        let saver = self.inner.saver.get();
        let outcome = match saver {
            Some(saver) => self.save_and_wait(saver, &commit.group, commit.outcome).await?,
            None => self.wait_for_commit(commit.outcome, false).await,
        };
        if saver.is_none() && outcome.is_none() && self.inner.backend.contact().known_leader {
            return Err(AgentError::NotCommitted(COMMIT_LIMIT));
        }

        // After a commit, the view may lag, or still show an earlier change of the group on top of it.
        let may_be_hidden = outcome == Some(CommitOutcome::Committed) && self.inner.has_overlay.load(Ordering::Relaxed);
        if outcome.is_none() || may_be_hidden {
            self.wait_until_visible(&commit.group).await;
        }
        Ok(())
    }

    /// Writes the journal while it waits for the commit. Fails unless the next process will have the change.
    async fn save_and_wait(
        &self,
        saver: &Saver,
        group: &Key,
        outcome: oneshot::Receiver<CommitOutcome>,
    ) -> Result<Option<CommitOutcome>, AgentError> {
        let (outcome, mut saved) = tokio::join!(self.wait_for_commit(outcome, true), saver.save());
        let is_committed = outcome == Some(CommitOutcome::Committed);
        if !is_committed {
            self.inner.local().rely_on_journal(group);
        }
        // During the wait, another call may have set the file aside, or the commit may have made it dispensable.
        let is_hung = matches!(saved, Err(SaveError::Hung(_)));
        if (!is_committed && !is_hung) || matches!(saved, Err(SaveError::Outdated(_))) {
            saved = saver.save().await;
        }

        match saved {
            Ok(()) => Ok(outcome),
            Err(SaveError::SetAside(_)) if is_committed => Ok(outcome),
            Err(error) if is_committed => Err(AgentError::JournalOutdated(error.to_string())),
            Err(error) => Err(AgentError::NotSaved(error.to_string())),
        }
    }

    /// Waits for the outcome of a change; `None` if it is not known in time.
    async fn wait_for_commit(
        &self,
        mut outcome: oneshot::Receiver<CommitOutcome>,
        has_journal: bool,
    ) -> Option<CommitOutcome> {
        let start = Instant::now();
        loop {
            // An agent that has just started will probably find a leader soon.
            let starting = !*self.inner.adopted.borrow();
            let limit = match self.inner.backend.contact().known_leader {
                true if has_journal => COMMIT_WAIT,
                true => COMMIT_LIMIT,
                false if starting && !has_journal => COMMIT_WAIT,
                false => Duration::ZERO,
            };
            let left = limit.saturating_sub(start.elapsed());
            match tokio::time::timeout(left.min(LEADER_POLL_INTERVAL), &mut outcome).await {
                Ok(outcome) => return outcome.ok(),
                Err(_) if left.is_zero() => return None,
                Err(_) => {}
            }
        }
    }

    /// Waits until this node's view shows the change, so that a lookup after the acknowledgement includes it.
    async fn wait_until_visible(&self, group: &Key) {
        let inner = &self.inner;
        inner.overdue().insert(group.clone());
        inner.changed.notify_one();

        // An empty view shows nothing. An agent that has just started soon has the servers' state or its stored one.
        let expects_state = inner.started.elapsed() < LOAD_LIMIT;
        let changes = inner.reader.wait_for(&Topic::Node(inner.node.name.key()));
        let visible = async {
            loop {
                let next = changes.next();
                let state = inner.reader.load_full();
                let is_visible = {
                    // `sync` holds this lock from taking the overdue groups until the view has them.
                    let local = inner.local();
                    match state.index() {
                        Index(0) => !expects_state && !inner.overdue().contains(group),
                        _ => local.commands(group, &state, Instant::now()).is_empty(),
                    }
                };
                if is_visible {
                    return;
                }
                next.await;
            }
        };
        // The change is durable even if this times out.
        let _ = tokio::time::timeout(VISIBILITY_WAIT, visible).await;
    }
}
