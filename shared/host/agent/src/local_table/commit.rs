//! Tracks which changes the servers have committed, the callers that wait for a commit, and what the journal must have.

use lictor_registry::model::{Check, Key, Origin, Service};
use tokio::sync::oneshot;

use super::{CommitOutcome, Local};
use crate::journal::JournaledGroup;

impl Local {
    /// Resolves when the fate of a group's current changes is known.
    pub(crate) fn fate_of(&mut self, group: &Key) -> oneshot::Receiver<CommitOutcome> {
        let (sender, receiver) = oneshot::channel();
        if self.is_committed(group) {
            // Cannot fail: the receiver exists.
            let _ = sender.send(CommitOutcome::Committed);
            return receiver;
        }
        let waiting = self.waiting.entry(group.clone()).or_default();
        waiting.retain(|caller| !caller.is_closed());
        waiting.push(sender);
        receiver
    }

    /// The servers have committed the group's current state.
    pub(crate) fn committed(&mut self, group: &Key) {
        self.own_tags.remove(group);
        self.rejections.remove(group);
        self.uncommitted.remove(group);
        if !group.as_str().is_empty() && !self.services.contains_key(group) {
            self.tokens.remove(group);
        }
        self.resolve(group, CommitOutcome::Committed);
    }

    /// The servers have rejected the group's current state.
    pub(crate) fn refused(&mut self, group: &Key, reason: String) {
        self.rejections.insert(group.clone(), reason);
        self.resolve(group, CommitOutcome::Refused);
    }

    fn resolve(&mut self, group: &Key, fate: CommitOutcome) {
        for caller in self.waiting.remove(group).into_iter().flatten() {
            // An error means that the caller gave up and dropped its receiver.
            let _ = caller.send(fate);
        }
    }

    /// The journal's new content for uncommitted groups that have changed since the last call.
    pub(crate) fn take_unjournaled(&mut self) -> Vec<(Key, JournaledGroup)> {
        let groups = std::mem::take(&mut self.unjournaled);
        let uncommitted = groups.into_iter().filter(|group| self.uncommitted.contains(group));
        let wanted = uncommitted.map(|group| (self.registered(&group), group));
        wanted
            .filter(|(wanted, _)| *wanted != JournaledGroup::default())
            .map(|(wanted, group)| (group, wanted))
            .collect()
    }

    /// Marks groups to be written to the journal again, after a failed write.
    pub(crate) fn put_back_unjournaled(&mut self, groups: impl IntoIterator<Item = Key>) {
        self.unjournaled.extend(groups);
    }

    /// Whether neither the servers nor the journal have a group's current state.
    pub(crate) fn is_unsaved(&self, group: &Key) -> bool {
        self.uncommitted.contains(group) && self.unjournaled.contains(group)
    }

    /// Whether the servers have committed all changes to a group.
    pub(crate) fn is_committed(&self, group: &Key) -> bool {
        !self.uncommitted.contains(group)
    }

    /// All registrations made over HTTP.
    pub(crate) fn all_registered(&self) -> Vec<(Key, JournaledGroup)> {
        let groups = self.services.keys().cloned().chain([Key::default()]);
        let all = groups.map(|group| (group.clone(), self.registered(&group)));
        all.filter(|(_, wanted)| wanted.service.is_some() || !wanted.checks.is_empty()).collect()
    }

    fn registered(&self, group: &Key) -> JournaledGroup {
        let service = self.services.get(group).filter(|service| service.origin == Origin::Agent);
        let checks = self.checks_of(group).filter(|check| check.row.origin == Origin::Agent);
        let complete = self.adopted || self.restored.contains(group);
        let rows = [(group.clone(), Key::default())].into_iter();
        let rows = rows.chain(self.checks_of(group).map(|check| (Key::default(), check.row.id.key())));
        JournaledGroup {
            service: service.map(|service| Service::clone(service)),
            checks: checks.map(|check| Check::clone(&check.row)).collect(),
            complete,
            forgotten: if complete { Vec::new() } else { self.forgotten.iter().cloned().collect() },
            provisional: rows.filter(|row| self.provisional.contains(row)).collect(),
            token: self.token(group).expose().to_owned(),
            sets_tags: self.gives_tags(group),
        }
    }
}
