//! JSON objects that are read, changed and written back, or created.

use serde_json::{Map, Value};

/// An object's fields by their JSON names.
pub type Row = Map<String, Value>;

/// Fields that only the servers set.
const KEPT_BY_OTHERS: [&str; 3] = ["Hash", "CreateIndex", "ModifyIndex"];

/// Removes all fields except these.
pub fn only(row: &mut Row, kept: &[&str]) {
    row.retain(|key, _| kept.contains(&key.as_str()));
}

/// Removes the fields that only the servers set.
pub fn forget(row: &mut Row) {
    row.retain(|key, _| !KEPT_BY_OTHERS.contains(&key.as_str()));
}

/// Sets a field if `text` is given.
pub fn set(row: &mut Row, key: &str, text: Option<&str>) {
    if let Some(text) = text {
        row.insert(key.into(), text.into());
    }
}
