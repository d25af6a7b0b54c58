//! The overlay: changes that this node's view shows as if the servers had committed them
//! ([`Reader::set_pending`](lictor_registry::view::Reader::set_pending)).
//!
//! While the servers cannot be reached, it has all unwritten groups, so that lookups on this node include the results
//! of its checks. While they are only slow, it has the *overdue* groups, whose change is acknowledged before its
//! commit. While the view lags, it has the groups with `unseen` writes. A group leaves the overlay when the servers have sent the same state, or have rejected it.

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

use super::{AntiEntropy, InFlight};
use crate::local_table::{LocalTable, is_node_group};

/// Minimum interval between two updates of the overlay.
const UPDATE_SPACING: Duration = Duration::from_millis(50);

pub(super) struct Overlay {
    /// The commands that the view applies on top of its base, by group.
    commands: BTreeMap<Key, Vec<Command>>,
    /// Whether the commands must be computed again.
    pub(super) is_stale: bool,
    /// The earliest time for that.
    pub(super) next_update: Instant,
}

impl Overlay {
    pub(super) fn new() -> Self {
        Self { commands: BTreeMap::new(), is_stale: true, next_update: Instant::now() }
    }
}

impl AntiEntropy {
    /// Whether the overlay has commands, or may get some.
    pub(super) fn needs_overlay(&self) -> bool {
        self.is_offline()
            || self.unseen.is_some()
            || !self.overlay.commands.is_empty()
            || !self.agent.inner.overdue().is_empty()
    }

    /// Adds the changes that the servers do not have, and removes the others.
    pub(super) fn update_overlay(&mut self, local: &LocalTable, base: &State, now: Instant) {
        if !self.needs_overlay() {
            self.agent.inner.unsent.store(0, Ordering::Relaxed);
            self.agent.inner.has_overlay.store(false, Ordering::Relaxed);
            return;
        }
        if !self.overlay.is_stale || now < self.overlay.next_update {
            return;
        }
        self.overlay.is_stale = false;
        self.overlay.next_update = now + UPDATE_SPACING;

        let overdue = std::mem::take(&mut *self.agent.inner.overdue());
        if base.index() == Index(0) {
            return self.prepare_overlay_for_first_state(overdue, local, now);
        }

        let commands: BTreeMap<Key, Vec<Command>> = self
            .overlay_groups(&overdue)
            .into_iter()
            .map(|group| (group.clone(), self.overlay_commands(group, local, base, now)))
            .filter(|(_, commands)| !commands.is_empty())
            .collect();
        let inner = &self.agent.inner;
        let unsent = commands.keys().filter(|group| !self.is_unseen(group) || !local.is_committed(group));
        inner.unsent.store(unsent.count(), Ordering::Relaxed);
        inner.has_overlay.store(!commands.is_empty() || self.unseen.is_some(), Ordering::Relaxed);
        if commands != self.overlay.commands {
            inner.reader.set_pending(commands.values().flatten().cloned().collect(), Time::now());
            self.overlay.commands = commands;
        }
    }

    fn is_unseen(&self, group: &Key) -> bool {
        self.unseen.as_ref().is_some_and(|unseen| unseen.groups.contains(group))
    }

    /// Without any state from the servers, the view stays empty. The overlay gets the acknowledged changes anyway,
    /// because no reader may see the first state without them.
    fn prepare_overlay_for_first_state(&mut self, acknowledged: BTreeSet<Key>, local: &LocalTable, now: Instant) {
        let inner = &self.agent.inner;
        self.overlay
            .commands
            .extend(acknowledged.into_iter().map(|group| (group.clone(), local.unconditional_commands(&group, now))));
        inner.reader.set_pending(self.overlay.commands.values().flatten().cloned().collect(), Time::now());
        inner.reader.wake(Topic::Node(inner.node.name.key()));
    }

    /// The groups that belong in the overlay if they differ from the view's base.
    fn overlay_groups<'a>(&'a self, overdue: &'a BTreeSet<Key>) -> BTreeSet<&'a Key> {
        let mut groups: BTreeSet<&Key> = self.overlay.commands.keys().chain(overdue).collect();
        groups.extend(self.unseen.iter().flat_map(|unseen| &unseen.groups));
        if self.is_offline() {
            groups.extend(self.queued.iter().chain(self.in_flight.keys()));
        }
        let is_rejected = |group: &Key| self.delays.get(group).is_some_and(|delay| delay.follows_failure());
        groups.retain(|group| !is_rejected(group));
        groups
    }

    fn overlay_commands(&self, group: &Key, local: &LocalTable, base: &State, now: Instant) -> Vec<Command> {
        let commands = local.commands(group, base, now);
        // A change may undo one whose write is on its way. That write must not appear in the view when it arrives.
        let is_on_its_way = self.in_flight.get(group) == Some(&InFlight::Superseded) || self.is_unseen(group);
        let undoes_write = commands.is_empty() && is_on_its_way && !is_node_group(group);
        if undoes_write { local.unconditional_commands(group, now) } else { commands }
    }

    /// The number of groups that wait for the servers, or that they have rejected.
    pub(super) fn count_unsent(&self, local: &LocalTable, base: &State) -> usize {
        let inner = &self.agent.inner;
        if base.index() == Index(0) || inner.reader.is_withheld() {
            return self.queued.len();
        }
        inner.unsent.load(Ordering::Relaxed) + local.rejections.len()
    }
}
