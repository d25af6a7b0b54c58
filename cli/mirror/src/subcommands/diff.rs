//! `lictor mirror diff`: lists every difference between the registries.
//!
//! Exit code 0: the registries are equal; 1: they differ; 2: an error. A difference counts if it is the same in two reads, so that
//! changes which a running mirror is about to copy are left out.

use std::{io, process::ExitCode, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, try_join_all};
use lictor_terminal::{format::json, table::aligned};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::{
    arguments::DiffFlags,
    domain::Domain,
    domains::{self, Visitor},
    fence::Fence,
    item::{Both, Item, join},
    registry::Registry,
    side::{Pair, Side},
};

/// Time between the two reads.
const CONFIRM_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of characters of a value in the table.
const VALUE_MAX_CHARACTERS: usize = 40;

/// An item that is not the same in both registries.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Difference {
    kind: &'static str,
    name: String,
    /// The registry that has the item, if the other one does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    only_in: Option<Side>,
    /// The fields that differ.
    #[serde(skip_serializing_if = "Map::is_empty")]
    fields: Map<String, Value>,
}

/// Compares each kind of object.
struct Compare {
    registries: Arc<Pair<Registry>>,
    found: Vec<BoxFuture<'static, anyhow::Result<Vec<Difference>>>>,
}

impl Visitor for Compare {
    fn visit<D: Domain>(&mut self, domain: D) -> anyhow::Result<()> {
        let registries = self.registries.clone();
        self.found.push(Box::pin(async move {
            let mut found = differences(&domain, &registries).await?;
            if !found.is_empty() {
                tokio::time::sleep(CONFIRM_AFTER).await;
                let confirmed = differences(&domain, &registries).await?;
                found.retain(|difference| confirmed.contains(difference));
            }
            Ok(found)
        }));
        Ok(())
    }
}

/// Prints the differences.
pub async fn run(flags: DiffFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let registries = Arc::new(flags.consul.registries(&flags.http)?);
    for side in Side::BOTH {
        crate::permissions::check(&registries[side], false).await?;
    }

    let mut compare = Compare { registries: registries.clone(), found: Vec::new() };
    domains::each(&registries, Arc::new(Fence::new(String::new())), &Side::BOTH, &mut compare).await?;
    let found: Vec<Difference> = try_join_all(compare.found).await?.into_iter().flatten().collect();

    if flags.format.is_json() {
        write!(out, "{}", json(&found)?)?;
    } else if !found.is_empty() {
        write!(out, "{}", aligned(&["Kind", "Name", "Consul", "Lictor"], found.iter().flat_map(rows)))?;
    }
    Ok(if found.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn differences<D: Domain>(domain: &D, registries: &Pair<Registry>) -> anyhow::Result<Vec<Difference>> {
    domain.detect_features(registries).await?;
    let (consul, lictor) = tokio::try_join!(domain.read(&registries.consul), domain.read(&registries.lictor))?;
    let seen = Pair { consul, lictor };
    let is_equivalent = domain.equivalence(&seen);
    let found = join(&seen).filter_map(|(name, both)| difference(D::NAME, name, &both));
    Ok(found.filter(|found| !is_equivalent(&found.name)).collect())
}

fn difference(kind: &'static str, name: &str, both: &Both<'_>) -> Option<Difference> {
    let name = name.to_owned();
    let (only_in, fields) = match (both.consul, both.lictor) {
        (Some(consul), Some(lictor)) if consul.digest == lictor.digest => return None,
        (Some(consul), Some(lictor)) => (None, fields(consul, lictor)),
        (Some(_), None) => (Some(Side::Consul), Map::new()),
        (None, _) => (Some(Side::Lictor), Map::new()),
    };
    Some(Difference { kind, name, only_in, fields })
}

/// The fields that differ, with the values of both registries.
fn fields(consul: &Item, lictor: &Item) -> Map<String, Value> {
    let consul = consul.fields();
    let lictor = lictor.fields();
    let names = consul.keys().chain(lictor.keys().filter(|name| !consul.contains_key(*name)));
    let value = |fields: &Map<String, Value>, name: &str| fields.get(name).cloned().unwrap_or_default();
    let pair = |name: &String| serde_json::json!({"Consul": value(&consul, name), "Lictor": value(&lictor, name)});
    names.filter(|name| consul.get(*name) != lictor.get(*name)).map(|name| (name.clone(), pair(name))).collect()
}

/// The rows of a difference in the table.
fn rows(difference: &Difference) -> Vec<Vec<String>> {
    let row = |consul: String, lictor: String| vec![difference.kind.into(), difference.name.clone(), consul, lictor];
    match difference.only_in {
        Some(Side::Consul) => vec![row("exists".into(), "missing".into())],
        Some(Side::Lictor) => vec![row("missing".into(), "exists".into())],
        None => {
            let cell = |name: &str, value: &Value| {
                let text = format!("{name}: {value}");
                let is_long = text.chars().count() > VALUE_MAX_CHARACTERS;
                if is_long { text.chars().take(VALUE_MAX_CHARACTERS).chain("...".chars()).collect() } else { text }
            };
            let rows = difference.fields.iter();
            rows.map(|(name, pair)| row(cell(name, &pair["Consul"]), cell(name, &pair["Lictor"]))).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_are_named() {
        let old = Item::new(&json!({"Port": 80, "Service": "web"}));
        let new = Item::new(&json!({"Port": 81}));
        for (consul, lictor, expected) in [
            (Some(&old), Some(&old), None),
            (Some(&old), None, Some("exists missing")),
            (None, Some(&old), Some("missing exists")),
            (Some(&old), Some(&new), Some("Port: 80 Port: 81")),
        ] {
            let difference = difference("catalog", "a/service/web", &Pair { consul, lictor });
            let cell = difference.map(|difference| rows(&difference)[0][2..].join(" "));
            assert_eq!(cell.as_deref(), expected);
        }
    }
}
