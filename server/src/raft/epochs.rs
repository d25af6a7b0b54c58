//! Derives the epochs of the registry's lineage from the log (see `lictor_registry::lineage`).
//!
//! Every server must derive the same epochs, even if it knows no earlier ones because release 0.1.0 has stored its
//! state. So the epoch of a leader's first command depends on that entry alone. The epoch of an election has nothing
//! unique in its entry, and depends on the epoch before it; a server that does not know that one skips it.

use lictor_registry::{
    lineage::{Epoch, EpochCause, EpochId},
    state::State,
};
use openraft::EntryPayload;

use super::{Entry, LogId};

/// Follows the entries that the state machine applies.
pub(super) struct Epochs {
    /// Whether the current leader has written no command yet.
    awaits_command: bool,
}

impl Epochs {
    /// Continues after this state.
    pub fn after(state: &State) -> Self {
        let latest = state.lineage().epochs.last().map(|epoch| epoch.cause);
        Self { awaits_command: latest.is_some_and(|cause| cause != EpochCause::Command) }
    }

    /// The epoch that begins with `entry`, if any. `state` has all entries up to `previous`.
    pub fn begun_by(&mut self, entry: &Entry, previous: Option<LogId>, state: &State) -> Option<Epoch> {
        let leader = entry.log_id.leader_id;
        let start = state.next_index(entry.log_id.index);
        let is_new_leader = previous.is_none_or(|previous| previous.leader_id != leader);
        self.awaits_command |= is_new_leader;
        let (cause, unique) = match &entry.payload {
            EntryPayload::Normal(proposal) if std::mem::take(&mut self.awaits_command) => {
                (EpochCause::Command, proposal.time().0)
            }
            EntryPayload::Blank if is_new_leader => (EpochCause::Election, state.position().epoch?.0.get()),
            // A leader begins with a blank entry, so only a recovery writes this.
            EntryPayload::Membership(_) if is_new_leader => (EpochCause::Recovery, state.position().epoch?.0.get()),
            _ => return None,
        };
        Some(Epoch { id: EpochId::derive(&[leader.term, leader.node_id, start.0, unique]), start, cause })
    }
}
