//! Intentions: as the sources of a config entry, and as the single rows of releases before 1.9.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{self, Write},
    sync::Arc,
};

use aws_lc_rs::digest::{SHA256, digest};
use lictor_base::time::{moment, parse_moment};
use lictor_mesh::{Action, Intention, Legacy, Source, Sources, WILDCARD, check_service_name};
use lictor_registry::model::{ConfigEntry, ConsulRecord, EntryId, EntryKind, Index, Key, Meta};
use serde_json::json;
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    LossKind,
    loose::is_zero,
    losses::Losses,
    rows::{IntentionRow, IntentionsRow, SourceRow, SystemMetadataRow},
};
use crate::consul::{
    fields::{Moment, Text, decode, is_local, map, pairs},
    kinds,
    write::Output,
};

/// The key of the record by which Consul knows that its intentions are config entries.
const FORMAT_KEY: &str = "intention-format";
/// The description of such a denial. It also tells that from one that an operator has written since, which the way back must keep.
const UNENFORCED: &str = "In Consul, this has rules on HTTP requests or JWTs, which Lictor cannot enforce";
const SOURCE_TYPE: &str = "consul";

/// Collects the sources of one destination.
pub struct Destination {
    name: SmolStr,
    sources: BTreeMap<Key, Source>,
    meta: Meta,
    create_index: u64,
    modify_index: u64,
}

impl Destination {
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), sources: BTreeMap::new(), meta: Meta::new(), create_index: u64::MAX, modify_index: 1 }
    }

    pub fn of_entry(row: IntentionsRow, losses: &mut Losses) -> Self {
        let mut destination = Self {
            meta: pairs(row.meta),
            create_index: row.create_index,
            modify_index: row.modify_index.max(1),
            ..Self::new(&row.name.0)
        };
        let is_here = is_local(&namespace(row.namespace), &row.partition, &Text::default());
        for source in row.sources.into_iter().flatten() {
            destination.add(source, is_here, !is_zero(&row.jwt.0), losses);
        }
        destination
    }

    pub fn add_row(&mut self, row: IntentionRow, losses: &mut Losses) {
        self.create_index = self.create_index.min(row.create_index);
        self.modify_index = self.modify_index.max(row.modify_index);
        let is_here = is_local(&namespace(row.destination_namespace), &Text::default(), &Text::default());
        let source = SourceRow {
            name: row.source_name,
            namespace: row.source_namespace,
            action: row.action,
            description: row.description,
            legacy_id: row.id,
            legacy_meta: row.meta,
            legacy_create_time: row.created_at,
            legacy_update_time: row.updated_at,
            ..SourceRow::default()
        };
        self.add(source, is_here, false, losses);
    }

    fn add(&mut self, row: SourceRow, is_destination_here: bool, needs_jwt: bool, losses: &mut Losses) {
        let pair = format!("{} => {}", row.name.0, self.name);
        let has_valid_name = row.name.0 == WILDCARD || check_service_name(&row.name.0).is_ok();
        // A service of this datacenter with the same name is another one, and must not get its permission.
        if !is_destination_here || !has_valid_name || !is_local(&namespace(row.namespace), &row.partition, &row.peer) {
            return losses.add(LossKind::Callers, pair);
        }

        let mut action = Action::parse(&row.action.0).unwrap_or(Action::Deny);
        let mut description = row.description.0;
        let has_conditions = needs_jwt || !is_zero(&row.permissions.0) || !row.sameness_group.0.is_empty();
        if has_conditions && row.action.0 != Action::Deny.as_str() {
            action = Action::Deny;
            description = UNENFORCED.into();
            losses.add(LossKind::Denied, pair.clone());
        }

        let text = |time: Moment| SmolStr::from(moment(time.0.unwrap_or_default().0));
        let legacy = row.legacy_id.id().map(|id| Legacy {
            id,
            meta: pairs(row.legacy_meta),
            created_at: text(row.legacy_create_time),
            updated_at: text(row.legacy_update_time),
        });
        let source = Source { name: row.name.0, action, description, legacy };
        match self.sources.entry(Key::new(&source.name)) {
            Entry::Vacant(place) => _ = place.insert(source),
            // Names that differ only in letter case are one service here.
            Entry::Occupied(mut other) if other.get().action != action => {
                other.get_mut().action = Action::Deny;
                losses.add(LossKind::Spellings, pair);
            }
            Entry::Occupied(_) => {}
        }
    }

    /// `None` if no source is left.
    pub fn into_entry(self) -> Option<ConfigEntry> {
        let sources = Sources { sources: self.sources.into_values().collect(), meta: self.meta };
        Some(ConfigEntry {
            id: EntryId::new(EntryKind::ServiceIntentions, &self.name),
            content: sources.into_content().ok()?,
            create_index: Index(self.create_index.clamp(1, self.modify_index)),
            modify_index: Index(self.modify_index),
        })
    }
}

/// The wildcard includes the only namespace that Lictor has.
fn namespace(name: Text) -> Text {
    if name.0 == WILDCARD { Text::default() } else { name }
}

pub fn marks_conversion(record: &ConsulRecord) -> bool {
    record.kind == kinds::SYSTEM_METADATA
        && decode(&record.value).is_ok_and(|row: SystemMetadataRow| row.key.0 == FORMAT_KEY)
}

pub fn entry_row(entry: &Arc<ConfigEntry>) -> IntentionsRow {
    let mut sources: Vec<_> = Intention::all_of(entry).map(|intention| source_row(&intention)).collect();
    // In Consul, all sources of a destination have an ID, or none has.
    if sources.iter().any(|source| source.legacy_id.0.is_empty()) {
        for source in &mut sources {
            source.legacy_id = Text::default();
            source.legacy_meta = None;
            source.legacy_create_time = Moment(None);
            source.legacy_update_time = Moment(None);
        }
    }
    IntentionsRow {
        kind: entry.id.kind.as_str().into(),
        name: entry.id.name.as_str().into(),
        sources: Some(sources),
        meta: map(&Sources::of(entry).meta, false),
        create_index: entry.create_index.0,
        modify_index: entry.modify_index.0,
        ..IntentionsRow::default()
    }
}

pub fn write_rows(output: &mut Output<impl Write>, entry: &Arc<ConfigEntry>) -> io::Result<()> {
    let meta = map(&Sources::of(entry).meta, false);
    for intention in Intention::all_of(entry) {
        let source = source_row(&intention);
        let row = IntentionRow {
            id: source
                .legacy_id
                .id()
                .unwrap_or_else(|| derived_id(&intention.source.name, intention.destination()))
                .into(),
            description: source.description,
            source_namespace: "default".into(),
            source_name: source.name,
            destination_namespace: "default".into(),
            destination_name: intention.destination().into(),
            source_type: source.kind,
            action: source.action,
            meta: source.legacy_meta.or_else(|| meta.clone()),
            precedence: source.precedence,
            created_at: source.legacy_create_time,
            updated_at: source.legacy_update_time,
            create_index: entry.create_index.0,
            modify_index: entry.modify_index.0,
        };
        output.record(kinds::INTENTION, &row)?;
    }
    Ok(())
}

fn source_row(intention: &Intention) -> SourceRow {
    let Source { name, action, description, legacy } = &intention.source;
    let row = SourceRow {
        name: Text(name.clone()),
        action: action.as_str().into(),
        precedence: intention.precedence(),
        kind: SOURCE_TYPE.into(),
        description: Text(description.clone()),
        ..SourceRow::default()
    };
    let Some(legacy) = legacy else { return row };

    let time = |text: &str| Moment(parse_moment(text).map(|time| (time, 0)));
    SourceRow {
        legacy_id: legacy.id.into(),
        legacy_meta: map(&legacy.meta, false),
        legacy_create_time: time(&legacy.created_at),
        legacy_update_time: time(&legacy.updated_at),
        ..row
    }
}

/// An archive is encoded twice, so the ID must not be random.
fn derived_id(source: &str, destination: &str) -> Uuid {
    let names = format!("{} {}", json!(source), json!(destination));
    Uuid::from_slice(&digest(&SHA256, names.as_bytes()).as_ref()[..16]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_id_has_its_recorded_value() {
        assert_eq!(derived_id("web", "db").to_string(), "20ffd0a7-1636-91c9-6863-aebbd66cbffc");
    }
}
