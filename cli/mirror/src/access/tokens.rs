//! Tokens with their secrets, by accessor ID.
//!
//! Not mirrored: tokens of logins, which only the registry of the login can create, and tokens of the ACL system from
//! before Consul 1.4. If both registries have a token with the same secret but another accessor ID, such as the token
//! in their configuration files, each keeps its own. A token from a backup of Lictor may have no readable secret. The
//! mirror then learns of the other token when the registry refuses to create it.
//!
//! The tokens that Lictor has [`issued`] to itself stay there.

use std::collections::{HashMap, HashSet};

use hyper::Method;
use lictor_api_client::query::Query;
use lictor_base::error_phrases::SECRET_IN_USE;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::{grants, issued, with_links};
use crate::{
    details::Details,
    domain::{Batch, Domain, Equivalence, Outcome, Rules},
    item::{Item, Items, index_of, text},
    memory::lineage::Lineages,
    merge::Rule,
    objects::{Endpoint, HIDDEN},
    registry::Registry,
    side::{Pair, Side},
};

#[derive(Default)]
pub struct Tokens {
    /// The list of older versions has no secrets.
    details: Details,
    /// The accessor IDs of Consul's tokens whose secrets Lictor has refused as being in use.
    duplicates: Mutex<HashSet<String>>,
    /// The accessor IDs of Lictor's own tokens, according to the last read.
    issued: Mutex<HashSet<String>>,
}

const ENDPOINT: Endpoint = Endpoint { path: "/v1/acl/token", create: Method::PUT, body };

impl Domain for Tokens {
    const NAME: &'static str = "tokens";
    const HAS_BUILT_IN_ITEMS: bool = true;
    const WATCHED: &'static str = "/v1/acl/tokens";

    async fn read(&self, registry: &Registry) -> anyhow::Result<Items> {
        let mut rows: Vec<Map<String, Value>> = registry.rows(Query::new(Self::WATCHED)).await?;
        rows.retain(|row| text(row, "AuthMethod").is_empty() && row.get("Legacy") != Some(&Value::Bool(true)));
        let rows = self.details.read(registry, ENDPOINT.path, "AccessorID", rows).await?;
        if registry.side == Side::Lictor {
            let issued = issued::accessors(registry, &rows).await?;
            *self.issued.lock() = issued;
        }
        Ok(rows.iter().map(|row| (text(row, "AccessorID").to_owned(), item(row))).collect())
    }

    fn rules<'a>(&'a self, seen: &'a Pair<Items>, default_rule: Rule) -> Rules<'a> {
        let accessors = Pair::each(|side| accessors(&seen[side]));
        let duplicates = if has_unreadable_secret(seen) { self.duplicates.lock().clone() } else { HashSet::new() };
        let issued = self.issued.lock().clone();
        Box::new(move |name, items| {
            // An equal copy, as earlier releases made it, is remembered, so that it is deleted with its original.
            if issued.contains(name) && items.consul.map(|item| item.digest) != items.lictor.map(|item| item.digest) {
                return Rule::Leave;
            }
            let is_duplicate = duplicates.contains(name) || has_other_accessor(&accessors, seen, name);
            if is_duplicate { Rule::Leave } else { default_rule }
        })
    }

    fn equivalence<'a>(&'a self, seen: &'a Pair<Items>) -> Equivalence<'a> {
        let accessors = Pair::each(|side| accessors(&seen[side]));
        let issued = self.issued.lock().clone();
        Box::new(move |name| issued.contains(name) || has_other_accessor(&accessors, seen, name))
    }

    async fn restart(&self, _registries: &Pair<Registry>, _lineages: &Lineages) -> anyhow::Result<()> {
        self.details.clear();
        self.duplicates.lock().clear();
        Ok(())
    }

    async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        let outcome = ENDPOINT.write(batch).await?;
        if let (Side::Lictor, Outcome::Written(refusals)) = (batch.to, &outcome) {
            let in_use = refusals.iter().filter(|it| it.reason.as_ref().is_some_and(|text| SECRET_IN_USE.is_in(text)));
            self.duplicates.lock().extend(in_use.map(|refusal| refusal.name.clone()));
        }
        Ok(outcome)
    }
}

fn item(row: &Map<String, Value>) -> Item {
    let mut content = grants(row);
    content.insert("Description".into(), text(row, "Description").into());
    content.insert("Local".into(), row.get("Local").cloned().unwrap_or_default());
    // Neither of them can change.
    let fixed = json!({"SecretID": text(row, "SecretID"), "ExpirationTime": row.get("ExpirationTime")});
    let handle = text(row, "AccessorID").into();
    Item { handle, index: index_of(row), uncompared: Some(fixed), ..Item::new(&Value::Object(content)) }
}

/// The accessor IDs by secret, as far as the registry returns secrets.
fn accessors(items: &Items) -> HashMap<&str, &str> {
    let secrets = items.iter().map(|(accessor, item)| (secret(item), accessor.as_str()));
    secrets.filter(|(secret, _)| !secret.is_empty() && *secret != HIDDEN).collect()
}

/// Whether the token's secret has another accessor ID in the other registry.
fn has_other_accessor(accessors: &Pair<HashMap<&str, &str>>, seen: &Pair<Items>, name: &str) -> bool {
    let Some(item) = seen.consul.get(name).or_else(|| seen.lictor.get(name)) else { return false };
    let owners = Pair::each(|side| accessors[side].get(secret(item)));
    owners.consul.zip(owners.lictor).is_some_and(|(consul, lictor)| consul != lictor)
}

/// Whether Lictor hides the secret of a token that Consul does not have.
fn has_unreadable_secret(seen: &Pair<Items>) -> bool {
    seen.lictor.iter().any(|(name, item)| matches!(secret(item), "" | HIDDEN) && !seen.consul.contains_key(name))
}

fn secret(item: &Item) -> &str {
    item.uncompared.as_ref().and_then(|fixed| fixed["SecretID"].as_str()).unwrap_or_default()
}

fn body(accessor: &str, item: &Item, exists: bool) -> Value {
    let mut fields = with_links(item.fields());
    fields.insert("AccessorID".into(), accessor.into());
    if !exists && let Some(Value::Object(fixed)) = &item.uncompared {
        fields.extend(
            fixed.iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.clone(), value.clone())),
        );
    }
    Value::Object(fields)
}
