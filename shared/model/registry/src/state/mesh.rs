//! The tables of the service mesh: config entries, the CA, and its key. `lictor_mesh` has everything that interprets them.

use std::sync::Arc;

use imbl::{OrdMap, ordmap::DiffItem};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{ChangedTopics, Row, State, Topic, apply::Changes};
use crate::{
    command::{MeshCommand, Outcome},
    model::{CaKey, ConfigEntry, EntryId, EntryKind, Index, Key, MeshCa},
};

/// A row that every node gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MeshRow {
    Entry(Arc<ConfigEntry>),
    EntryGone(EntryId),
    Ca(Arc<MeshCa>),
}

#[derive(Clone, Debug, Default)]
pub(super) struct MeshTables {
    pub entries: OrdMap<(EntryKind, Key), Arc<ConfigEntry>>,
    pub ca: Option<Arc<MeshCa>>,
    /// `None` on sidecars.
    pub key: Option<Arc<CaKey>>,
}

impl MeshTables {
    /// The rows that turn `before` into these tables.
    pub fn changes<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = MeshRow> + 'a {
        let entries = before.entries.diff(&self.entries).map(|item| match item {
            DiffItem::Add(_, entry) | DiffItem::Update { new: (_, entry), .. } => MeshRow::Entry(entry.clone()),
            DiffItem::Remove(_, entry) => MeshRow::EntryGone(entry.id.clone()),
        });
        entries.chain(self.ca.clone().filter(|_| self.ca != before.ca).map(MeshRow::Ca))
    }

    /// Completes the tables of an archive, which are about to replace the `present` ones.
    pub fn restore_over(&mut self, present: &Self) {
        let Some(present_ca) = &present.ca else { return };
        // A mesh without that memory may have deleted any entry that it lacks.
        let archived_ids =
            self.ca.as_ref().and_then(|archived| archived.bootstrapped.as_ref().or(present_ca.bootstrapped.as_ref()));
        let archived_ids = archived_ids.cloned();
        let archived_keys = self.ca.as_ref().map_or_default(|archived| archived.distrusted.clone());
        match &mut self.ca {
            // The leaves of that other mesh stay valid. The rest belongs to the settings of these servers.
            Some(archived) if !archived.continues(present_ca) => {
                let archived = Arc::make_mut(archived);
                archived.default_policy = present_ca.default_policy;
                archived.primary.clone_from(&present_ca.primary);
            }
            // Only the primary datacenter changes the entries. Those of the archive may lack a denial.
            _ if present_ca.is_copy() => self.clone_from(present),
            // A retired root must not return.
            _ => {
                self.ca = Some(present_ca.clone());
                self.key.clone_from(&present.key);
            }
        }

        // A key stays distrusted, whichever state has distrusted it.
        if let Some(ca) = self.ca.as_mut().map(Arc::make_mut) {
            ca.distrusted.clone_from(&present_ca.distrusted);
            ca.inherit_distrusted(&archived_keys);
        }

        // An entry of the servers' files stays deleted, whichever state has deleted it. One that the archive never had is written again.
        if let (Some(ca), Some(present_ids)) = (&mut self.ca, &present_ca.bootstrapped) {
            let deleted = present_ids.iter().filter(|id| !present.entries.contains_key(*id)).cloned();
            Arc::make_mut(ca).bootstrapped = Some(deleted.chain(archived_ids.unwrap_or_default()).collect());
        }
    }
}

impl State {
    /// `None` while the mesh is off.
    pub fn mesh_ca(&self) -> Option<&Arc<MeshCa>> {
        self.mesh.ca.as_ref()
    }

    /// Whether this datacenter takes its roots and intentions from the primary one.
    pub fn replicates_mesh(&self) -> bool {
        self.mesh_ca().is_some_and(|ca| ca.is_copy())
    }

    /// The key that signs leaves. A server lacks it after it has restored the archive of another mesh.
    pub fn mesh_key(&self) -> Option<&Arc<CaKey>> {
        let signer = self.mesh_ca()?.signer_id()?;
        self.mesh.key.as_ref().filter(|key| key.root_id == *signer)
    }

    /// The entry with this name, in any letter case.
    pub fn config_entry(&self, kind: EntryKind, name: &str) -> Option<&Arc<ConfigEntry>> {
        self.mesh.entries.get(&(kind, Key::new(name)))
    }

    /// The entries of all kinds.
    pub fn all_config_entries(&self) -> impl Iterator<Item = &Arc<ConfigEntry>> {
        self.mesh.entries.values()
    }

    /// The entries of a kind, by name.
    pub fn config_entries(&self, kind: EntryKind) -> impl Iterator<Item = &Arc<ConfigEntry>> {
        let rest = self.mesh.entries.range((kind, Key::default())..);
        rest.map(|(_, entry)| entry).take_while(move |entry| entry.id.kind == kind)
    }

    pub(super) fn put_mesh(&mut self, row: &MeshRow, touched: &mut ChangedTopics) {
        let topic_of =
            |id: &EntryId| (id.kind == EntryKind::ServiceIntentions).then(|| Topic::Intentions(id.name.key()));
        match row {
            MeshRow::Entry(entry) => {
                self.mesh.entries.insert(entry.id.key(), entry.clone());
                touched.extend(topic_of(&entry.id));
            }
            MeshRow::EntryGone(id) => {
                self.mesh.entries.remove(&id.key());
                touched.extend(topic_of(id));
            }
            MeshRow::Ca(ca) => {
                self.mesh.ca = Some(ca.clone());
                touched.insert(Topic::Roots);
            }
        }
        self.indexes.mesh = self.index;
        touched.insert(Topic::Mesh);
    }

    pub(super) fn write_mesh(&mut self, command: &MeshCommand, changes: &mut Changes) -> Outcome {
        match command {
            MeshCommand::SetEntry { id, content, expected } => self.set_entry(id, content.as_ref(), *expected, changes),
            MeshCommand::SetCa { ca, key, expected } => self.set_ca(ca, key.as_ref(), *expected, changes),
            MeshCommand::Copy { restored, .. } if *restored != self.restored() => Outcome::Mismatch,
            MeshCommand::Copy { rows, key, .. } => {
                for row in rows {
                    match row {
                        MeshRow::Ca(ca) => self.replace_ca(ca, key.as_ref(), changes),
                        MeshRow::Entry(_) | MeshRow::EntryGone(_) => self.change(Row::Mesh(row.clone()), changes),
                    }
                }
                Outcome::Done
            }
        }
    }

    fn set_entry(
        &mut self,
        id: &EntryId,
        content: Option<&SmolStr>,
        expected: Option<Index>,
        changes: &mut Changes,
    ) -> Outcome {
        let old = self.config_entry(id.kind, &id.name);
        if expected.is_some_and(|expected| expected != old.map_or(Index(0), |old| old.modify_index)) {
            return Outcome::Mismatch;
        }

        let row = match (old, content) {
            (None, None) => return Outcome::Done,
            (Some(old), Some(content)) if old.id == *id && old.content == *content => return Outcome::Done,
            (Some(old), None) => MeshRow::EntryGone(old.id.clone()),
            (old, Some(content)) => MeshRow::Entry(Arc::new(ConfigEntry {
                id: id.clone(),
                content: content.clone(),
                create_index: old.map_or(self.index, |old| old.create_index),
                modify_index: self.index,
            })),
        };
        self.note_intentions(id, content.map(SmolStr::as_str), changes);
        self.change(Row::Mesh(row), changes);
        Outcome::Done
    }

    fn set_ca(&mut self, ca: &MeshCa, key: Option<&Arc<CaKey>>, expected: Index, changes: &mut Changes) -> Outcome {
        if expected != self.mesh_ca().map_or(Index(0), |old| old.modify_index) {
            return Outcome::Mismatch;
        }
        self.replace_ca(ca, key, changes);
        Outcome::Done
    }

    fn replace_ca(&mut self, ca: &MeshCa, key: Option<&Arc<CaKey>>, changes: &mut Changes) {
        let create_index = self.mesh_ca().map_or(self.index, |old| old.create_index);
        let row = MeshCa { create_index, modify_index: self.index, ..ca.clone() };
        self.change(Row::Mesh(MeshRow::Ca(Arc::new(row))), changes);
        if let Some(key) = key {
            self.mesh.key = Some(key.clone());
        }
    }
}
