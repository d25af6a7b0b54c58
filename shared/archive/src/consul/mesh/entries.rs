//! Config entries. The record of one is nested: its kind, and then a request that has the entry.

use std::io::{self, Write};

use lictor_mesh::entries;
use lictor_registry::{
    fields::Strictness,
    model::{ConfigEntry, ConsulRecord, EntryId, EntryKind, Index},
};
use rmp_serde::decode::Error;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    LossKind,
    intentions::Destination,
    loose::{Loose, Nested, is_zero},
    losses::Losses,
    rows::EntryRequest,
};
use crate::consul::{
    fields::{Text, decode},
    kinds,
    write::Output,
};

/// The members that say nothing about the content.
const ENVELOPE: [&str; 5] = ["Kind", "Name", "Hash", "CreateIndex", "ModifyIndex"];
/// The members whose keys are the user's. An empty value counts there.
const FREE_FORM: [&str; 2] = ["Config", "Meta"];

pub struct Converted {
    /// `None` if nothing of it has an effect here.
    pub entry: Option<ConfigEntry>,
    pub losses: Losses,
}

pub fn read(value: &[u8]) -> Result<Converted, Error> {
    let (kind_name, request) = unwrap(value)?;
    let kind = EntryKind::parse(&kind_name.0);
    let mut losses = Losses::default();
    if kind == Some(EntryKind::ServiceIntentions) {
        let EntryRequest { entry } = decode(&request)?;
        return Ok(Converted { entry: Destination::of_entry(entry, &mut losses).into_entry(), losses });
    }

    let members = members(&request)?;
    let name = members["Name"].as_str().unwrap_or_default();
    let label = format!("{}/{name}", kind_name.0);
    let entry = kind.and_then(|kind| supported_part(kind, &members, &label, &mut losses));
    if entry.is_none() {
        losses = Losses::default();
        losses.add(LossKind::Entries, label);
    }
    Ok(Converted { entry, losses })
}

/// `None` for another record, and for a kind or a namespace that Lictor does not have.
pub fn id(record: &ConsulRecord) -> Option<EntryId> {
    let (kind, request) = unwrap(&record.value).ok().filter(|_| record.kind == kinds::CONFIG_ENTRY)?;
    let members = members(&request).ok().filter(is_of_default_tenant)?;
    Some(EntryId::new(EntryKind::parse(&kind.0)?, members["Name"].as_str()?))
}

/// The kind, and the encoded request.
fn unwrap(value: &[u8]) -> Result<(Text, Vec<u8>), Error> {
    let Nested(bytes) = decode(value)?;
    let mut rest = &bytes[..];
    let kind = rmp_serde::from_read(&mut rest)?;
    Ok((kind, rest.to_vec()))
}

/// Some kinds are nested once more.
fn members(request: &[u8]) -> Result<Value, Error> {
    match decode(request) {
        Ok(EntryRequest { entry: Nested(inner) }) => decode(&inner).map(|Loose(members)| members),
        Err(_) => decode(request).map(|EntryRequest { entry: Loose(members) }| members),
    }
}

fn is_of_default_tenant(members: &Value) -> bool {
    let is_default = |key| entries::refuse_tenant(key, members[key].as_str().unwrap_or_default()).is_ok();
    is_default("Namespace") && is_default("Partition")
}

/// The entry without the members that a write would be refused for.
fn supported_part(kind: EntryKind, members: &Value, label: &str, losses: &mut Losses) -> Option<ConfigEntry> {
    if !is_of_default_tenant(members) {
        return None;
    }
    let mut supported = json!({"Kind": kind.as_str(), "Name": members["Name"]});
    // Consul derives the protocol of `proxy-defaults` from its `Config`.
    let is_content = |name: &str| !ENVELOPE.contains(&name) && (kind, name) != (EntryKind::ProxyDefaults, "Protocol");
    for (name, value) in members.as_object()?.iter().filter(|(name, value)| is_content(name) && !is_zero(value)) {
        let mut tried = supported.clone();
        tried[name] = if FREE_FORM.contains(&name.as_str()) { value.clone() } else { without_zeros(value) };
        match entries::decode(&tried, Strictness::File) {
            Ok(_) => supported = tried,
            Err(_) => losses.add(LossKind::Members, format!("{name} of {label}")),
        }
    }

    let new = entries::decode(&supported, Strictness::File).ok()?;
    let index = |name: &str| Index(members[name].as_u64().unwrap_or_default().max(1));
    Some(ConfigEntry {
        id: new.id,
        content: new.content,
        create_index: index("CreateIndex"),
        modify_index: index("ModifyIndex"),
    })
}

/// Go writes every field of a structure, also those that Lictor does not know.
fn without_zeros(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let set = members.iter().filter(|(_, value)| !is_zero(value));
            set.map(|(name, value)| (name.clone(), without_zeros(value))).collect()
        }
        Value::Array(items) => items.iter().map(without_zeros).collect(),
        other => other.clone(),
    }
}

/// Writes an entry of another kind than intentions. Its content has the names of Go's fields.
pub fn write_defaults(output: &mut Output<impl Write>, entry: &ConfigEntry) -> io::Result<()> {
    let mut members: Map<String, Value> = serde_json::from_str(&entry.content)?;
    members.values_mut().for_each(remove_nulls);
    members.insert("Kind".into(), entry.id.kind.as_str().into());
    members.insert("Name".into(), entry.id.name.as_str().into());
    members.insert("CreateIndex".into(), entry.create_index.0.into());
    members.insert("ModifyIndex".into(), entry.modify_index.0.into());
    if entry.id.kind == EntryKind::ProxyDefaults {
        return write(output, entry, &Nested(encode(&members)?));
    }
    write(output, entry, &members)
}

/// Consul 1.10 crashes at a null in `Config`.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null());
            members.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => {
            items.retain(|item| !item.is_null());
            items.iter_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

pub fn write(output: &mut Output<impl Write>, entry: &ConfigEntry, row: &impl Serialize) -> io::Result<()> {
    let bytes = [encode(&entry.id.kind.as_str())?, encode(&EntryRequest { entry: row })?].concat();
    output.record(kinds::CONFIG_ENTRY, &Nested(bytes))
}

fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    rmp_serde::to_vec_named(value).map_err(io::Error::other)
}
