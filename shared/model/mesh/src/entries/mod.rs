//! Decodes and validates config entries. A server accepts only content that this module would produce.

mod members;
#[cfg(test)]
mod tests;

use lictor_registry::{
    fields::{
        DefinitionError, Fields, Strictness,
        members::{self as table, Member, MemberType},
    },
    model::{ConfigEntry, EntryId, EntryKind},
};
use serde_json::{Map, Value};
use smol_str::{SmolStr, ToSmolStr};

use self::members::{CHOICES, LAYER_7, PEERING};
use crate::{Action, Source, Sources, WILDCARD, check_service_name};

/// The size limit of an entry's content, in bytes. That is room for about 5,000 sources.
pub const MAX_ENTRY_BYTES: usize = 256 << 10;
/// The size to which denials can grow a full entry, in bytes.
const MAX_BYTES_WITH_DENIALS: usize = MAX_ENTRY_BYTES + (64 << 10);
/// The size limit of all entries of a kind, in bytes, because every sidecar has them. Denials may exceed it.
pub const MAX_KIND_BYTES: usize = 8 << 20;

const SOURCE: &[Member] = &[
    ("Name", MemberType::Text),
    ("Action", MemberType::Text),
    ("Description", MemberType::Text),
    ("Type", MemberType::Text),
    ("Namespace", MemberType::Text),
    ("Partition", MemberType::Text),
    ("Permissions", MemberType::Refused(LAYER_7)),
    ("Peer", MemberType::Refused(PEERING)),
    ("SamenessGroup", MemberType::Refused(PEERING)),
    // A read has these, and its result can be written.
    ("Precedence", MemberType::Number),
    ("LegacyID", MemberType::Text),
    ("LegacyMeta", MemberType::Pairs),
    ("LegacyCreateTime", MemberType::Text),
    ("LegacyUpdateTime", MemberType::Text),
];
const INTENTIONS: &[Member] =
    &[("Sources", MemberType::List(SOURCE)), ("Meta", MemberType::Pairs), ("JWT", MemberType::Refused(LAYER_7))];

/// A valid entry that is not stored yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEntry {
    pub id: EntryId,
    pub content: SmolStr,
}

/// Decodes an entry of a request or a file.
pub fn decode(value: &Value, strictness: Strictness) -> Result<NewEntry, DefinitionError> {
    let mut fields = Fields::of(value, strictness)?;
    let kind = fields.text("kind")?;
    let Some(kind) = EntryKind::parse(&kind) else {
        let kinds = EntryKind::ALL.map(EntryKind::as_str).join(", ");
        return Err(DefinitionError::invalid(format!("Kind {kind:?} is not supported (there are {kinds})")));
    };
    let name = match (kind, fields.text("name")?) {
        (EntryKind::Mesh, name) if name.is_empty() => "mesh".into(),
        (EntryKind::ProxyDefaults, name) if name.is_empty() => "global".into(),
        (_, name) => name,
    };
    for key in ["namespace", "partition"] {
        refuse_tenant(key, &fields.text(key)?)?;
    }
    fields.ignore(&["createindex", "modifyindex", "hash"]);

    let id = EntryId::new(kind, &name);
    let content = content(kind, fields)?;
    check_name(&id)?;
    check_size(&id, &content, MAX_ENTRY_BYTES)?;
    Ok(NewEntry { id, content })
}

/// Checks an entry in a command, which replaces `former`.
pub fn check(id: &EntryId, stored: &str, former: Option<&ConfigEntry>) -> Result<(), DefinitionError> {
    check_name(id)?;
    if let Err(too_large) = check_size(id, stored, MAX_ENTRY_BYTES) {
        let grows = former.is_none_or(|former| stored.len() > former.content.len());
        if grows && !only_denies(id, stored, former) {
            return Err(too_large);
        }
        check_size(id, stored, MAX_BYTES_WITH_DENIALS)?;
    }

    let invalid = |error: serde_json::Error| DefinitionError::invalid(error.to_string());
    if id.kind != EntryKind::ServiceIntentions {
        let members = serde_json::from_str(stored).map_err(invalid)?;
        return content(id.kind, Fields::of_map(&members, Strictness::File)).map(drop);
    }

    if serde_json::from_str::<Sources>(stored).map_err(invalid)?.into_content()? != stored {
        return Err(DefinitionError::invalid("the entry has members that this server does not know (upgrade it)"));
    }
    Ok(())
}

/// Whether an entry allows no call that `former` does not allow, whatever the other entries have.
pub fn only_denies(id: &EntryId, stored: &str, former: Option<&ConfigEntry>) -> bool {
    id.kind == EntryKind::ServiceIntentions
        && serde_json::from_str::<Sources>(stored).is_ok_and(|new| new.restricts(&former.map_or_default(Sources::of)))
}

/// Refuses the namespaces and partitions of Consul's enterprise edition, which would widen an intention here.
pub fn refuse_tenant(key: &str, value: &str) -> Result<(), DefinitionError> {
    if matches!(value, "" | "default") {
        return Ok(());
    }
    Err(DefinitionError::invalid(format!("{key} is {value:?}, but there is only \"default\" (remove it)")))
}

pub fn check_source_type(text: &str) -> Result<(), DefinitionError> {
    if matches!(text, "" | "consul") {
        return Ok(());
    }
    Err(DefinitionError::invalid(format!("the type of a source is {text:?} (give \"consul\")")))
}

fn check_name(id: &EntryId) -> Result<(), DefinitionError> {
    let name = id.name.as_str();
    match (id.kind, name) {
        (EntryKind::ServiceIntentions, WILDCARD) | (EntryKind::ProxyDefaults, "global") | (EntryKind::Mesh, "mesh") => {
        }
        (EntryKind::ServiceIntentions | EntryKind::ServiceDefaults, _) => check_service_name(name)?,
        (EntryKind::ProxyDefaults, _) => {
            return Err(DefinitionError::invalid(format!("Name is {name:?} (give \"global\")")));
        }
        (EntryKind::Mesh, _) => return Err(DefinitionError::invalid(format!("Name is {name:?} (give \"mesh\")"))),
    }
    Ok(())
}

fn check_size(id: &EntryId, content: &str, limit: usize) -> Result<(), DefinitionError> {
    if content.len() > limit {
        let name = id.name.as_str();
        let bytes = content.len();
        return Err(DefinitionError::invalid(format!("the entry {name:?} has {bytes} bytes (at most {limit})")));
    }
    Ok(())
}

fn content(kind: EntryKind, fields: Fields<'_>) -> Result<SmolStr, DefinitionError> {
    let known = match kind {
        EntryKind::ServiceIntentions => return sources(&table::object(fields, INTENTIONS)?)?.into_content(),
        EntryKind::ServiceDefaults => members::SERVICE_DEFAULTS,
        EntryKind::ProxyDefaults => members::PROXY_DEFAULTS,
        EntryKind::Mesh => members::MESH,
    };
    let content = Value::Object(table::object(fields, known)?);
    check_values("", &content)?;
    Ok(content.to_smolstr())
}

fn check_values(name: &str, value: &Value) -> Result<(), DefinitionError> {
    let refuse = |remedy: &str| Err(DefinitionError::invalid(format!("{name} is {value} ({remedy})")));
    match value {
        Value::Object(_) if matches!(name, "Config" | "Meta") => Ok(()),
        _ if name == "Config" => refuse("give an object"),
        Value::Array(items) if name == "Addresses" && items.iter().all(Value::is_string) => Ok(()),
        _ if name == "Addresses" => refuse("give a list of strings"),
        Value::Object(members) => members.iter().try_for_each(|(name, value)| check_values(name, value)),
        Value::Array(items) => items.iter().try_for_each(|item| check_values(name, item)),
        Value::Number(number) if !number.is_u64() => refuse("give a positive number"),
        Value::String(text) => match CHOICES.iter().find(|(limited, _)| *limited == name) {
            Some((_, choices)) if !choices.contains(&text.as_str()) => {
                refuse(&format!("the mesh supports only {}", choices.join(", ")))
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// The sources of a whole entry get no IDs, so that nobody can copy that of another destination.
fn sources(entry: &Map<String, Value>) -> Result<Sources, DefinitionError> {
    let mut sources = Vec::new();
    for (number, source) in entry.get("Sources").and_then(Value::as_array).into_iter().flatten().enumerate() {
        let text = |name: &str| source[name].as_str().unwrap_or_default();
        for key in ["Namespace", "Partition"] {
            refuse_tenant(key, text(key))?;
        }
        check_source_type(text("Type"))?;
        let action = Action::parse(text("Action")).map_err(|error| error.within(format!("Sources[{number}]")))?;
        sources.push(Source {
            name: text("Name").into(),
            action,
            description: text("Description").into(),
            legacy: None,
        });
    }

    let meta = entry.get("Meta").and_then(|meta| serde_json::from_value(meta.clone()).ok());
    Ok(Sources { sources, meta: meta.unwrap_or_default() })
}
