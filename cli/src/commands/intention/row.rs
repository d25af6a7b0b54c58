//! An intention as the agent returns it, and the paths that name one.

use std::{collections::BTreeMap, fmt};

use lictor_api_client::{client::Agent, json::nullable, query::Query};
use serde::Deserialize;

use crate::commands::mesh::{self, INTENTIONS};

/// `Display` writes `web => db (allow)`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Intention {
    /// Empty if it was written by its names, or in a config entry.
    #[serde(rename = "ID")]
    pub id: String,
    pub source_name: String,
    pub destination_name: String,
    pub action: String,
    pub precedence: u32,
    pub description: String,
    #[serde(deserialize_with = "nullable")]
    pub meta: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable")]
    pub created_at: String,
}

impl Intention {
    /// The intention at a path, if there is one.
    pub async fn find(agent: &Agent, query: &Query) -> anyhow::Result<Option<Self>> {
        let response = agent.find(query.as_str()).await.map_err(mesh::explain)?;
        if !response.found {
            return Ok(None);
        }
        Ok(Some(agent.decode(query.as_str(), &response.body)?))
    }
}

impl fmt::Display for Intention {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} => {} ({})", self.source_name, self.destination_name, self.action)
    }
}

pub fn by_names(source: &str, destination: &str) -> Query {
    Query::of(INTENTIONS, "exact").pair("source", source).pair("destination", destination)
}

pub fn by_id(id: &str) -> Query {
    Query::of(INTENTIONS, id)
}
