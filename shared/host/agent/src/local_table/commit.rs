//! Tracks which changes the servers have committed, the callers that wait for a commit, and the changes that only the journal has.

use lictor_registry::model::{Key, NODE_MAINTENANCE, Origin};
use tokio::sync::oneshot;

use super::{CommitOutcome, LocalTable, PendingCommit, is_node_group};

impl LocalTable {
    /// Subscribes to the outcome of a group's current changes.
    pub(crate) fn pending_commit(&mut self, group: Key) -> PendingCommit {
        let (sender, outcome) = oneshot::channel();
        if self.is_committed(&group) {
            // Cannot fail: the receiver exists.
            let _ = sender.send(CommitOutcome::Committed);
        } else {
            let waiting = self.waiting.entry(group.clone()).or_default();
            waiting.retain(|caller| !caller.is_closed());
            waiting.push(sender);
        }
        PendingCommit { group, outcome }
    }

    /// The servers have committed the group's current state.
    pub(crate) fn mark_committed(&mut self, group: &Key) {
        if self.tags_to_write.remove(group) {
            self.refreshed.insert(group.clone());
        }
        self.only_journaled.remove(group);
        self.rejections.remove(group);
        self.uncommitted.remove(group);

        // The agent's own token writes the check of maintenance.
        let is_bare_node = is_node_group(group)
            && self
                .checks_of(group)
                .all(|check| check.row.origin != Origin::Agent || check.row.id.as_str() == NODE_MAINTENANCE);
        if self.is_deregistered(group) || is_bare_node {
            self.refreshed.insert(group.clone());
            self.tokens.remove(group);
        }
        self.notify_callers(group, CommitOutcome::Committed);
    }

    /// The servers have rejected the group's current state.
    pub(crate) fn mark_rejected(&mut self, group: &Key, reason: String) {
        self.rejections.insert(group.clone(), reason);
        self.notify_callers(group, CommitOutcome::Refused);
    }

    fn notify_callers(&mut self, group: &Key, outcome: CommitOutcome) {
        for caller in self.waiting.remove(group).into_iter().flatten() {
            // An error means that the caller gave up and dropped its receiver.
            let _ = caller.send(outcome);
        }
    }

    /// Records that the journal may have the only copy of an acknowledged change, until the group is committed.
    pub(crate) fn rely_on_journal(&mut self, group: &Key) {
        if !self.is_committed(group) {
            self.only_journaled.insert(group.clone());
        }
    }

    /// Whether setting the journal aside could lose an acknowledged change.
    pub(crate) fn relies_on_journal(&self) -> bool {
        !self.only_journaled.is_empty()
    }

    /// Whether neither the servers nor the journal have a group's current state.
    pub(crate) fn is_unsaved(&self, group: &Key) -> bool {
        self.uncommitted.contains(group) && self.unjournaled.contains(group)
    }

    /// Whether the servers have committed all changes to a group.
    pub(crate) fn is_committed(&self, group: &Key) -> bool {
        !self.uncommitted.contains(group)
    }
}
