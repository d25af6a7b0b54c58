//! Prepared queries, by name. Queries of a session end with it and are not mirrored, but `diff` and `status` list them.

use hyper::Method;
use lictor_api_client::query::Query;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    domain::{Batch, Domain, Outcome, Rules},
    item::{Item, Items},
    merge::Rule,
    node::{self, Remaining},
    objects::{Endpoint, HIDDEN},
    registry::Registry,
    side::Pair,
};
use crate::memory::lineage::Lineages;

/// The ending of the name of a query that is bound to a session.
const OF_SESSION: &str = " (of a session)";

/// The prepared queries.
pub struct Queries;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Row {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    session: String,
    token: String,
    template: Value,
    service: Value,
    #[serde(rename = "DNS")]
    dns: Value,
    modify_index: u64,
}

const ENDPOINT: Endpoint = Endpoint { path: "/v1/query", create: Method::POST, body };

impl Domain for Queries {
    const NAME: &'static str = "queries";
    const WATCHED: &'static str = "/v1/query";

    async fn read(&self, registry: &Registry) -> anyhow::Result<Items> {
        let rows: Vec<Row> = registry.rows(Query::new(Self::WATCHED)).await?;
        Ok(rows.into_iter().map(|row| (name(&row), item(row))).collect())
    }

    fn rules<'a>(&'a self, _seen: &'a Pair<Items>, default_rule: Rule) -> Rules<'a> {
        Box::new(move |name, _| if name.ends_with(OF_SESSION) { Rule::Leave } else { default_rule })
    }

    fn remaining(&self, seen: &Pair<Items>) -> Vec<Remaining> {
        let names = seen.consul.keys().filter_map(|name| name.strip_suffix(OF_SESSION));
        names.map(|name| Remaining::Query(name.into())).collect()
    }

    async fn restart(&self, registries: &Pair<Registry>, _lineages: &Lineages) -> anyhow::Result<()> {
        node::check_view(&registries.lictor, Self::NAME).await
    }

    async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        ENDPOINT.write(batch).await
    }
}

fn name(row: &Row) -> String {
    match (row.session.is_empty(), row.name.is_empty()) {
        (true, _) => row.name.clone(),
        (false, false) => format!("{}{OF_SESSION}", row.name),
        (false, true) => format!("{}{OF_SESSION}", row.id),
    }
}

fn item(row: Row) -> Item {
    // A registry returns tokens only to callers that may manage access control, or never.
    let redacted = if row.token.is_empty() { "" } else { HIDDEN };
    let content = json!({"Template": row.template, "Service": row.service, "DNS": row.dns, "Token": redacted});
    Item { handle: row.id, index: row.modify_index, uncompared: Some(row.token.into()), ..Item::new(&content) }
}

fn body(name: &str, item: &Item, _exists: bool) -> Value {
    let mut fields = item.fields();
    fields.insert("Name".into(), name.into());
    fields.insert("Token".into(), item.uncompared.clone().unwrap_or_default());
    Value::Object(fields)
}
