//! The service mesh in an archive of Consul: its roots, its key, its intentions and its other config entries.
//!
//! A restore collects Consul's records in an [`Import`], and adds the resulting rows to the registry if the mesh is on. A record that
//! Lictor cannot express completely is also stored as it was, so that the way back has it. **A rule that Lictor cannot enforce becomes
//! a denial**, and a [`Loss`] names it.
//!
//! `rows` has Consul's structures, and `loose` their free-form parts. `ca`, `intentions` and `entries` convert in both directions.

mod ca;
mod entries;
mod intentions;
mod loose;
mod losses;
mod rows;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::Arc,
};

use lictor_registry::{
    model::{ConsulRecord, EntryKind, Key},
    state::{MeshRow, Record, State},
};

pub use self::losses::{Loss, LossKind};
use self::{ca::ArchivedCa, entries::Converted, intentions::Destination, losses::Losses, rows::IntentionRow};
use super::{fields::decode, kinds, write::Output};
use crate::ArchiveError;

/// Collects the mesh of an archive of Consul.
#[derive(Default)]
pub struct Import {
    ca: ArchivedCa,
    /// The intentions of a release before 1.9.
    destinations: BTreeMap<Key, Destination>,
    rows: Vec<MeshRow>,
    losses: Losses,
    error: Option<ArchiveError>,
}

/// What a registry gets from the mesh of an archive.
#[derive(Debug, Default)]
pub struct Imported {
    /// The entries, and then the CA.
    pub rows: Vec<MeshRow>,
    /// The record with the key of the active root.
    pub key: Option<Record>,
    pub losses: Vec<Loss>,
}

impl Import {
    pub fn add(&mut self, record: &Record) {
        match record {
            Record::Service(service) => self.losses.add_registration(service),
            Record::Consul(record) => {
                if let Err(error) = self.convert(record) {
                    let reason = format!("a record ({}) has an invalid format: {error}", kinds::name(record.kind));
                    self.error = Some(ArchiveError::Damaged(reason));
                }
            }
            _ => {}
        }
    }

    fn convert(&mut self, record: &ConsulRecord) -> Result<(), rmp_serde::decode::Error> {
        match record.kind {
            kinds::CA_ROOT | kinds::CA_PROVIDER_STATE | kinds::CA_CONFIG => self.ca.add(record)?,
            kinds::INTENTION => {
                let row: IntentionRow = decode(&record.value)?;
                let destination = self.destinations.entry(Key::new(&row.destination_name.0));
                destination.or_insert_with(|| Destination::new(&row.destination_name.0)).add_row(row, &mut self.losses);
            }
            kinds::CONFIG_ENTRY => {
                let Converted { entry, losses } = entries::read(&record.value)?;
                self.rows.extend(entry.map(|entry| MeshRow::Entry(Arc::new(entry))));
                self.losses.extend(losses);
            }
            _ => {}
        }
        Ok(())
    }

    /// # Errors
    /// A record of the mesh cannot be read. It may have had a denial.
    pub fn finish(mut self) -> Result<Imported, ArchiveError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        // Consul ignores the former form of an intention once it has config entries for them.
        let has_entries = self
            .rows
            .iter()
            .any(|row| matches!(row, MeshRow::Entry(entry) if entry.id.kind == EntryKind::ServiceIntentions));
        if !has_entries {
            let entries = self.destinations.into_values().filter_map(Destination::into_entry);
            self.rows.extend(entries.map(|entry| MeshRow::Entry(Arc::new(entry))));
        }

        let (ca, key) = self.ca.convert(&mut self.losses)?.unzip();
        self.rows.extend(ca.map(|ca| MeshRow::Ca(Arc::new(ca))));
        let key = key.flatten().map(|key| Record::CaKey(Arc::new(key)));
        Ok(Imported { rows: self.rows, key, losses: self.losses.into_list() })
    }
}

/// Whether the rows of an [`Import`] have all of this record, so that a registry with a mesh does not store it.
pub fn replaces(record: &Record) -> bool {
    let Record::Consul(record) = record else { return false };
    match record.kind {
        kinds::CONFIG_ENTRY => entries::read(&record.value).is_ok_and(|converted| converted.losses.is_empty()),
        kind => is_of_ca_or_intention(kind),
    }
}

fn is_of_ca_or_intention(kind: u8) -> bool {
    matches!(kind, kinds::INTENTION | kinds::CA_ROOT | kinds::CA_PROVIDER_STATE | kinds::CA_CONFIG)
}

/// The destinations whose intentions have no effect, because they were restored while the mesh was off.
pub fn unadopted_destinations(state: &State) -> Vec<String> {
    // A restore with a mesh stores no root in Consul's form.
    if state.consul_records().all(|record| record.kind != kinds::CA_ROOT) {
        return Vec::new();
    }
    let mut import = Import::default();
    let intentions =
        state.consul_records().filter(|record| matches!(record.kind, kinds::INTENTION | kinds::CONFIG_ENTRY));
    intentions.for_each(|record| import.add(&Record::Consul(record.clone())));

    let mut names = Vec::new();
    for row in import.finish().unwrap_or_default().rows {
        let MeshRow::Entry(entry) = row else { continue };
        let id = &entry.id;
        if id.kind == EntryKind::ServiceIntentions && state.config_entry(id.kind, &id.name).is_none() {
            names.push(id.name.to_string());
        }
    }
    names
}

/// Whether the state has the records of Consul 1.9 or later.
fn is_from_newer_consul(state: &State) -> bool {
    state.consul_records().any(|record| intentions::marks_conversion(record))
}

/// An archive in Lictor's format has the stored roots, but neither their key nor their configuration. Consul could not sign with them.
fn has_lost_key(state: &State) -> bool {
    let has = |kind| state.consul_records().any(|record| record.kind == kind);
    has(kinds::CA_ROOT) && !has(kinds::CA_CONFIG)
}

/// What `write` leaves out.
pub(super) fn omissions(state: &State) -> Vec<String> {
    if state.mesh_ca().is_none() {
        return Vec::from_iter(has_lost_key(state).then(|| "the roots, whose key is lost".into()));
    }
    let mut names: Vec<_> =
        unadopted_destinations(state).iter().map(|name| format!("the stored intentions to {name}")).collect();
    // Older releases crash at a kind that they do not know.
    if state.config_entries(EntryKind::Mesh).next().is_some() && !is_from_newer_consul(state) {
        names.push("the config entry mesh".into());
    }
    names
}

/// Writes the `stored` records of Consul, and the mesh of the state in place of theirs.
pub(super) fn write(output: &mut Output<impl Write>, state: &State, stored: &[&Arc<ConsulRecord>]) -> io::Result<()> {
    let Some(ca) = state.mesh_ca() else {
        let has_lost_key = has_lost_key(state);
        let mut usable = stored.iter().filter(|record| record.kind != kinds::CA_ROOT || !has_lost_key);
        return usable.try_for_each(|record| output.raw(record));
    };
    ca::write(output, ca, state.mesh_key().filter(|_| !ca.is_copy()).map(Arc::as_ref))?;

    let mut unwritten: BTreeMap<_, _> = state.all_config_entries().map(|entry| (entry.id.key(), entry)).collect();
    for record in stored.iter().filter(|record| !is_of_ca_or_intention(record.kind)) {
        let converted = (record.kind == kinds::CONFIG_ENTRY).then(|| entries::read(&record.value).ok()?.entry);
        let Some(entry) = converted.flatten() else {
            // Intentions that Lictor has dropped completely must not replace those that were written since.
            if entries::id(record).is_none_or(|id| !unwritten.contains_key(&id.key())) {
                output.raw(record)?;
            }
            continue;
        };
        // The original has more than the entry, unless that has been changed or deleted since.
        if unwritten.get(&entry.id.key()).is_some_and(|present| present.content == entry.content) {
            unwritten.remove(&entry.id.key());
            output.raw(record)?;
        }
    }

    // Every release restores single intentions, but one that has converted them already would not do so again.
    let has_converted = is_from_newer_consul(state);
    for entry in unwritten.values() {
        match entry.id.kind {
            EntryKind::ServiceIntentions if has_converted => {
                entries::write(output, entry, &intentions::entry_row(entry))?
            }
            EntryKind::ServiceIntentions => intentions::write_rows(output, entry)?,
            EntryKind::Mesh if !has_converted => {}
            EntryKind::ServiceDefaults | EntryKind::ProxyDefaults | EntryKind::Mesh => {
                entries::write_defaults(output, entry)?
            }
        }
    }
    Ok(())
}
