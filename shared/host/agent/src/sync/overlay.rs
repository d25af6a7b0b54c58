//! The overlay: changes that this node's view shows as if the servers had committed them
//! ([`Reader::set_pending`](lictor_registry::view::Reader::set_pending)).
//!
//! While the servers cannot be reached, it has all unwritten groups, so that lookups on this node include the results
//! of its checks. While they are only slow, it has the *overdue* groups, whose change is acknowledged before its
//! commit. A group leaves the overlay when the servers have sent the same state, or have rejected it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use lictor_base::time::Time;
use lictor_registry::{
    command::Command,
    model::{Index, Key},
    state::{State, Topic},
};
use tokio::time::Instant;

use super::Sync;
use crate::local_table::Local;

/// Minimum interval between two updates of the pending commands in this node's view.
const SHOW_SPACING: Duration = Duration::from_millis(50);

impl Sync {
    /// Updates the pending commands in this node's view: adds those that the servers do not have, removes the others.
    pub(super) fn show_unsent(&mut self, local: &Local, base: &State, now: Instant) {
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

    /// The number of groups that wait for the servers, or that they have rejected.
    pub(super) fn count_unsent(&self, local: &Local, base: &State) -> usize {
        let inner = &self.agent.inner;
        if base.index() == Index(0) || inner.reader.is_withheld() {
            return self.pending.len();
        }
        inner.unsent.load(Ordering::Relaxed) + local.rejections.len()
    }
}
