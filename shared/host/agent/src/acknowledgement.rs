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
    local_table::CommitOutcome,
    saver::{SaveError, Saver},
};

/// How long a change waits for the servers before the journal suffices.
const COMMIT_WAIT: Duration = Duration::from_secs(1);
/// How long a change waits for the servers if there is no journal.
const COMMIT_LIMIT: Duration = Duration::from_secs(10);
/// How often a waiting call checks whether there is still a leader.
const LEADER_LOOK: Duration = Duration::from_millis(100);
/// Maximum time to wait until this node's view shows a change that the servers do not have.
const SHOW_WAIT: Duration = Duration::from_secs(1);

impl Agent {
    /// Waits until a change to a group may be acknowledged. `fate` receives the result of the write to the servers.
    pub(super) async fn acknowledge(
        &self,
        group: &Key,
        fate: oneshot::Receiver<CommitOutcome>,
    ) -> Result<(), AgentError> {
        if self.inner.tasks.get().is_none() {
            // The agent has not started, so the change will not be written yet.
            return Ok(());
        }
        let saver = self.inner.saver.get();
        let fate = match saver {
            Some(saver) => self.save_and_wait(saver, group, fate).await?,
            None => self.wait_for(fate, false).await,
        };
        if saver.is_none() && fate.is_none() && self.inner.backend.contact().known_leader {
            return Err(AgentError::NotCommitted(COMMIT_LIMIT));
        }

        // After a commit, the view may still show an earlier change of the group on top of it.
        let may_be_hidden = fate == Some(CommitOutcome::Committed) && self.inner.unsent.load(Ordering::Relaxed) > 0;
        if fate.is_none() || may_be_hidden {
            self.shown(group).await;
        }
        Ok(())
    }

    /// As [`Agent::wait_for`], and makes sure that the next process has the change.
    async fn save_and_wait(
        &self,
        saver: &Saver,
        group: &Key,
        fate: oneshot::Receiver<CommitOutcome>,
    ) -> Result<Option<CommitOutcome>, AgentError> {
        let (fate, mut saved) = tokio::join!(self.wait_for(fate, true), saver.save());
        let is_committed = fate == Some(CommitOutcome::Committed);
        if !is_committed {
            self.inner.local().rely_on_journal(group);
        }
        // Meanwhile, another call may have discarded the file, or the commit may have made it dispensable.
        if !is_committed || matches!(saved, Err(SaveError::Outdated(_))) {
            saved = saver.save().await;
        }

        match saved {
            Ok(()) => Ok(fate),
            Err(SaveError::Discarded(_)) if is_committed => Ok(fate),
            Err(error) if is_committed => Err(AgentError::JournalOutdated(error.to_string())),
            Err(error) => Err(AgentError::NotSaved(error.to_string())),
        }
    }

    /// Waits for the fate of a change; `None` if it is not known in time.
    async fn wait_for(&self, mut fate: oneshot::Receiver<CommitOutcome>, journaled: bool) -> Option<CommitOutcome> {
        let start = Instant::now();
        loop {
            // An agent that has just started will probably find a leader soon.
            let starting = !*self.inner.adopted.borrow();
            let limit = match self.inner.backend.contact().known_leader {
                true if journaled => COMMIT_WAIT,
                true => COMMIT_LIMIT,
                false if starting && !journaled => COMMIT_WAIT,
                false => Duration::ZERO,
            };
            let left = limit.saturating_sub(start.elapsed());
            match tokio::time::timeout(left.min(LEADER_LOOK), &mut fate).await {
                Ok(fate) => return fate.ok(),
                Err(_) if left.is_zero() => return None,
                Err(_) => {}
            }
        }
    }

    /// Waits until this node's view shows the change, so that a lookup after the acknowledgement includes it.
    async fn shown(&self, group: &Key) {
        let inner = &self.inner;
        inner.overdue().insert(group.clone());
        inner.changed.notify_one();
        // An empty view shows nothing. An agent that has just started soon has the servers' state or its stored one.
        let expects_state = inner.started.elapsed() < LOAD_LIMIT;
        let changes = inner.reader.wait_for(&Topic::Node(inner.node.name.key()));
        let shown = async {
            loop {
                let next = changes.next();
                let state = inner.reader.load_full();
                let is_shown = {
                    // `sync` holds this lock from taking the overdue groups until the view has them.
                    let local = inner.local();
                    match state.index() {
                        Index(0) => !expects_state && !inner.overdue().contains(group),
                        _ => local.commands(group, &state, Instant::now()).is_empty(),
                    }
                };
                if is_shown {
                    return;
                }
                next.await;
            }
        };
        // The change is durable even if this times out.
        let _ = tokio::time::timeout(SHOW_WAIT, shown).await;
    }
}
