//! Roles, by name.

use hyper::Method;
use lictor_api_client::query::Query;
use serde_json::{Map, Value};

use super::{grants, with_links};
use crate::{
    domain::{Batch, Domain, Outcome},
    item::{Item, Items, index_of, text},
    objects::Endpoint,
    registry::Registry,
};

pub struct Roles;

const ENDPOINT: Endpoint = Endpoint { path: "/v1/acl/role", create: Method::PUT, body };

impl Domain for Roles {
    const NAME: &'static str = "roles";
    const WATCHED: &'static str = "/v1/acl/roles";

    async fn read(&self, registry: &Registry) -> anyhow::Result<Items> {
        let rows: Vec<Map<String, Value>> = registry.rows(Query::new(Self::WATCHED)).await?;
        let item = |row: &Map<String, Value>| {
            let mut content = grants(row);
            content.insert("Description".into(), text(row, "Description").into());
            Item { handle: text(row, "ID").into(), index: index_of(row), ..Item::new(&Value::Object(content)) }
        };
        Ok(rows.iter().map(|row| (text(row, "Name").to_owned(), item(row))).collect())
    }

    async fn write(&self, batch: &Batch<'_>) -> anyhow::Result<Outcome> {
        ENDPOINT.write(batch).await
    }
}

fn body(name: &str, item: &Item, _exists: bool) -> Value {
    let mut fields = with_links(item.fields());
    fields.insert("Name".into(), name.into());
    Value::Object(fields)
}
