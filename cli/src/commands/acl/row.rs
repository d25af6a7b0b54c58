//! JSON objects that are read, changed and written back, or created.

use serde_json::{Map, Value};

/// An object's fields by their JSON names.
pub type Row = Map<String, Value>;

/// Fields that only the servers set.
const SERVER_FIELDS: [&str; 3] = ["Hash", "CreateIndex", "ModifyIndex"];

/// Removes all fields except these.
pub fn retain_fields(row: &mut Row, fields: &[&str]) {
    row.retain(|key, _| fields.contains(&key.as_str()));
}

/// Removes the fields that only the servers set.
pub fn remove_server_fields(row: &mut Row) {
    row.retain(|key, _| !SERVER_FIELDS.contains(&key.as_str()));
}

/// Sets a field if `text` is given.
pub fn set(row: &mut Row, key: &str, text: Option<&str>) {
    if let Some(text) = text {
        row.insert(key.into(), text.into());
    }
}
