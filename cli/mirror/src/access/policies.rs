//! Policies, by name. Those that every registry has are not mirrored.

use hyper::Method;
use lictor_api_client::query::Query;
use serde_json::{Map, Value, json};

use crate::{
    details::Details,
    domain::{Batch, Domain, Outcome},
    item::{Item, Items, index_of, text},
    memory::lineage::Lineages,
    objects::Endpoint,
    registry::Registry,
    side::Pair,
};

/// The ID of the policy that allows everything.
const GLOBAL_MANAGEMENT: &str = "00000000-0000-0000-0000-000000000001";
/// The beginning of the names of policies that newer versions have from the start.
const BUILT_IN: &str = "builtin/";

#[derive(Default)]
pub struct Policies {
    /// A list of policies has no rules.
    details: Details,
}

const ENDPOINT: Endpoint = Endpoint { path: "/v1/acl/policy", create: Method::PUT, body };

impl Domain for Policies {
    const NAME: &'static str = "policies";
    const WATCHED: &'static str = "/v1/acl/policies";

    async fn read(&self, registry: &Registry) -> anyhow::Result<Items> {
        let mut rows: Vec<Map<String, Value>> = registry.rows(Query::new(Self::WATCHED)).await?;
        rows.retain(|row| text(row, "ID") != GLOBAL_MANAGEMENT && !text(row, "Name").starts_with(BUILT_IN));
        let rows = self.details.read(registry, ENDPOINT.path, "ID", rows).await?;
        let item = |row: &Map<String, Value>| {
            let content = json!({
                "Description": row.get("Description"), "Rules": row.get("Rules"), "Datacenters": row.get("Datacenters"),
            });
            Item { handle: text(row, "ID").into(), index: index_of(row), ..Item::new(&content) }
        };
        Ok(rows.iter().map(|row| (text(row, "Name").to_owned(), item(row))).collect())
    }

    async fn restart(&self, _registries: &Pair<Registry>, _lineages: &Lineages) -> anyhow::Result<()> {
        self.details.clear();
        Ok(())
    }

    async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        // A stored policy may have rules without effect, which Lictor refuses in a new one.
        ENDPOINT.write_with(batch, |query| query.pair("verbatim", "")).await
    }
}

fn body(name: &str, item: &Item, exists: bool) -> Value {
    let mut fields = item.fields();
    fields.insert("Name".into(), name.into());
    if exists {
        // Consul keeps the rules if they are absent.
        fields.entry("Rules").or_insert_with(|| "".into());
    }
    Value::Object(fields)
}
