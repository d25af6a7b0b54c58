//! Reads objects one by one whose list lacks some of their fields. Only new and changed objects are read again.

use std::collections::HashMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use lictor_api_client::query::Query;
use parking_lot::Mutex;
use serde_json::{Map, Value};

use super::{
    objects::CONCURRENT_REQUESTS,
    registry::Registry,
    side::{Pair, Side},
};

type Row = Map<String, Value>;

/// The objects as they were last read, by their ID.
#[derive(Debug, Default)]
pub struct Details {
    known: Pair<Mutex<HashMap<String, Row>>>,
}

impl Details {
    /// Forgets all objects. In another lineage, the same index can stand for other content.
    pub fn clear(&self) {
        for side in Side::BOTH {
            self.known[side].lock().clear();
        }
    }

    /// Returns the complete rows of a list. Objects deleted since are omitted.
    pub async fn read(
        &self,
        registry: &Registry,
        path: &'static str,
        id_field: &str,
        list: Vec<Row>,
    ) -> anyhow::Result<Vec<Row>> {
        let known = std::mem::take(&mut *self.known[registry.side].lock());
        let rows = list.into_iter().map(|row| {
            let id = row.get(id_field).and_then(Value::as_str).unwrap_or_default().to_owned();
            let unchanged = known.get(&id).filter(|known| known.get("ModifyIndex") == row.get("ModifyIndex")).cloned();
            async move {
                let row = match unchanged {
                    Some(row) => Some(row),
                    None => registry.read::<Row>(Query::of(path, &id)).await?,
                };
                Ok::<_, anyhow::Error>(row.map(|row| (id, row)))
            }
        });
        let rows: Vec<Option<(String, Row)>> = stream::iter(rows).buffered(CONCURRENT_REQUESTS).try_collect().await?;

        let rows: HashMap<String, Row> = rows.into_iter().flatten().collect();
        *self.known[registry.side].lock() = rows.clone();
        Ok(rows.into_values().collect())
    }
}
