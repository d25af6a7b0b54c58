//! Checks the service and check definitions of all files together: if an ID is defined several times,
//! the last definition counts, as in Consul. Also finds parts of definitions that have no effect.
//!
//! `agent::definition` decodes single definitions. The agent checks whether the
//! service of a check exists, because it also knows services registered over HTTP.

use std::collections::BTreeMap;

use lictor_agent::definition::IGNORED_KEYS;
use lictor_registry::{
    fields::fold,
    model::{Key, Status},
};
use serde_json::Value;
use smol_str::SmolStr;

use crate::layer::Partial;

/// Records ignored keys and replaced values of a definition.
pub fn review(what: &str, written: &Value, partial: &mut Partial) {
    let Value::Object(fields) = written else { return };
    let text = |names: &[&str]| {
        let found = fields.iter().find(|(key, _)| names.contains(&fold(key).as_str()));
        found.and_then(|(_, value)| value.as_str()).unwrap_or_default()
    };
    let name = match text(&["name"]) {
        "" => text(&["id", "checkid"]),
        name => name,
    };

    for (key, value) in fields {
        match (fold(key).as_str(), value) {
            (folded, _) if IGNORED_KEYS.contains(&folded) => {
                partial.ignored.push(format!("{key} of {what} {name:?}"));
            }
            ("status", Value::String(status)) if !status.is_empty() && Status::parse(status).is_none() => {
                let known = "there are passing, warning and critical";
                partial
                    .warnings
                    .push(format!("{what} {name:?}: status {status:?} is unknown, critical is used ({known})"));
            }
            ("address", Value::String(address)) if matches!(address.as_str(), "0.0.0.0" | "::") => {
                let remedy = "set a reachable address";
                partial.warnings.push(format!(
                    "{what} {name:?}: address {address:?} is not reachable, the node's is used ({remedy})"
                ));
            }
            ("check" | "checks", Value::Array(checks)) => {
                checks.iter().for_each(|check| review("check", check, partial));
            }
            ("check" | "checks", check) => review("check", check, partial),
            _ => {}
        }
    }
}

/// Keeps the last service and the last check of each ID. Top-level checks come after the checks of services.
pub fn remove_repeated_ids(given: &mut Partial) {
    let services = given.services.iter().map(|definition| (definition.service.id.as_str(), &definition.file));
    let mut stays = mark_last_definitions("service", services, &mut given.warnings).into_iter();
    given.services.retain(|_| stays.next() == Some(true));

    let nested = given.services.iter().flat_map(|definition| &definition.checks);
    let checks = nested.chain(&given.checks).map(|check| (check.id.as_str(), &check.file));
    let mut stays = mark_last_definitions("check", checks, &mut given.warnings).into_iter();
    for definition in &mut given.services {
        definition.checks.retain(|_| stays.next() == Some(true));
    }
    given.checks.retain(|_| stays.next() == Some(true));
}

/// Returns for each definition (its ID and file) whether it is the last with that ID, and warns about the others.
fn mark_last_definitions<'a>(
    what: &str,
    definitions: impl Iterator<Item = (&'a str, &'a SmolStr)>,
    warnings: &mut Vec<String>,
) -> Vec<bool> {
    let mut last: BTreeMap<Key, (usize, &SmolStr)> = BTreeMap::new();
    let mut stays = Vec::new();
    for (number, (id, file)) in definitions.enumerate() {
        stays.push(true);
        let Some((earlier, first)) = last.insert(Key::new(id), (number, file)) else { continue };
        stays[earlier] = false;
        let place = if first == file { String::new() } else { format!(", not the one in {first}") };
        warnings.push(format!(
            "{file}: {what} {id:?} is defined twice, this definition is used{place} (set different ids)"
        ));
    }
    stays
}
