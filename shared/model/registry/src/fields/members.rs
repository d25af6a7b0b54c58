//! Decodes an object by a table of its members, for settings that are stored as JSON in Consul's spelling.

use serde_json::{Map, Value, json};

use super::{DefinitionError, Fields, fold, is_unset};

/// The type of a member.
pub enum MemberType {
    Text,
    Number,
    Flag,
    /// Any JSON; empty objects and lists are omitted.
    Free,
    /// A map of texts.
    Pairs,
    /// Refused unless it is empty, for this reason.
    Refused(&'static str),
    Object(&'static [Member]),
    List(&'static [Member]),
}

pub type Member = (&'static str, MemberType);

/// The members of an object that are set, in Consul's spelling.
pub fn object(mut fields: Fields<'_>, members: &[Member]) -> Result<Map<String, Value>, DefinitionError> {
    let mut object = Map::new();
    for (name, member_type) in members {
        let key = &fold(name);
        let value = match member_type {
            MemberType::Text => json!(fields.text(key)?),
            MemberType::Number => json!(fields.number::<i64>(key)?.unwrap_or_default()),
            MemberType::Flag => json!(fields.flag(key)?),
            MemberType::Free => fields.take(key).map_or(Value::Null, |(_, value)| value.clone()),
            MemberType::Pairs => json!(fields.map(key)?),
            MemberType::Refused(reason) => match fields.take(key) {
                Some((_, value)) if !is_empty(value) => {
                    return Err(DefinitionError::invalid(format!("{name}: {reason}")));
                }
                _ => Value::Null,
            },
            MemberType::Object(members) => match fields.fields(key)? {
                Some(fields) => Value::Object(self::object(fields, members).map_err(|error| error.within(name))?),
                None => Value::Null,
            },
            MemberType::List(members) => list(&mut fields, name, members)?,
        };
        if !is_unset(&value) {
            object.insert((*name).into(), value);
        }
    }
    fields.finish().map(|()| object)
}

fn list(fields: &mut Fields<'_>, name: &str, members: &[Member]) -> Result<Value, DefinitionError> {
    let strictness = fields.strictness();
    let items = match fields.take(&fold(name)) {
        None => &[],
        Some((_, Value::Array(list))) => list.as_slice(),
        // In HCL, a single block is an object.
        Some((_, item)) => std::slice::from_ref(item),
    };
    let read = |(number, item)| {
        let read = Fields::of(item, strictness).and_then(|fields| object(fields, members));
        read.map(Value::Object).map_err(|error| error.within(format!("{name}[{number}]")))
    };
    items.iter().enumerate().map(read).collect()
}

/// Consul's client sends an unused struct with all its empty fields.
fn is_empty(value: &Value) -> bool {
    value.as_object().map_or_else(|| is_unset(value), |members| members.values().all(is_empty))
}
