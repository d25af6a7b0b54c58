//! The entries of `config_entries.bootstrap`. The leader writes each once, and the CA's row remembers that, so that a deleted entry
//! stays deleted.
//!
//! Nothing is forgotten when it leaves the files, because the next leader may have other files. A mesh that began below level 6 has
//! no such memory, and cannot tell a new entry from a deleted one. It gets none of those that it lacks until its level rises.

use std::collections::BTreeSet;

use lictor_config::MeshSwitch;
use lictor_mesh::entries::NewEntry;
use lictor_registry::{
    command::MeshCommand,
    level::Feature,
    model::{EntryKind, Index, Key},
    state::State,
};

/// The commands for the entries that the registry has never had.
pub(super) fn new_entries(state: &State, switch: Option<&MeshSwitch>) -> impl Iterator<Item = MeshCommand> {
    let is_new = |entry: &&NewEntry| match state.mesh_ca() {
        None => true,
        Some(ca) => ca.bootstrapped.as_ref().is_some_and(|ids| !ids.contains(&entry.id.key())),
    };
    missing(state, switch).filter(is_new).map(|entry| MeshCommand::SetEntry {
        id: entry.id.clone(),
        content: Some(entry.content.clone()),
        expected: Some(Index(0)),
    })
}

/// What the CA's row remembers after these commands.
pub(super) fn remembered(state: &State, switch: Option<&MeshSwitch>) -> Option<BTreeSet<(EntryKind, Key)>> {
    let stored = state.mesh_ca().and_then(|ca| ca.bootstrapped.clone());
    let Some(switch) = switch.filter(|_| state.level().has(Feature::BootstrapMemory)) else { return stored };
    let mut ids = stored.unwrap_or_default();
    ids.extend(switch.entries.iter().map(|entry| entry.id.key()));
    Some(ids)
}

/// Why the registry lacks entries of the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    Deleted,
    /// They may never have existed.
    Unknown,
}

impl Absence {
    /// `state` precedes the leader's pass. `last_restore` is its `restored()` at the last message of this process, if there was one.
    pub fn of(state: &State, last_restore: Option<Index>) -> Self {
        // A restored row does not tell whether its archive had the memory.
        let is_newly_restored = last_restore.is_some_and(|index| index != state.restored());
        let has_memory = state.mesh_ca().is_some_and(|ca| ca.bootstrapped.is_some());
        if has_memory && !is_newly_restored { Self::Deleted } else { Self::Unknown }
    }
}

/// The entries of the files that the registry lacks.
pub fn missing<'a>(state: &State, switch: Option<&'a MeshSwitch>) -> impl Iterator<Item = &'a NewEntry> {
    let entries = switch.into_iter().flat_map(|switch| &switch.entries);
    entries.filter(|entry| state.config_entry(entry.id.kind, &entry.id.name).is_none())
}
