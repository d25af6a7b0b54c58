//! This agent's writes that the servers have committed, but that its view lacks. The view may lag for any time, and further
//! results of checks must not wait for it. So until it has caught up, the local table is compared with the view plus these writes.

use std::{collections::BTreeSet, sync::Arc};

use lictor_base::time::Time;
use lictor_registry::{
    command::Command,
    model::{Index, Key},
    state::{State, StateWithKeys},
};

/// Commands of one group that the servers have committed.
pub(super) struct CommittedWrite {
    /// The index of the last command.
    pub(super) index: Index,
    pub(super) commands: Vec<Command>,
}

pub(super) struct UnseenWrites {
    /// The index at which the view has all of them.
    pub(super) index: Index,
    pub(super) groups: BTreeSet<Key>,
    /// The view as it was before the first of them, with all of them.
    pub(super) state: Arc<State>,
}

impl UnseenWrites {
    pub(super) fn after(base: Arc<State>) -> Self {
        Self { index: base.index(), groups: BTreeSet::new(), state: base }
    }

    pub(super) fn add(&mut self, group: Key, write: &CommittedWrite) {
        let mut state = StateWithKeys::from(State::clone(&self.state));
        for command in &write.commands {
            state.apply(self.state.index(), Time::now(), command.plain());
        }

        self.state = Arc::new(state.without_keys());
        self.index = self.index.max(write.index);
        self.groups.insert(group);
    }
}
