//! The instances of a service that get traffic, divided by a drain's selectors.

use lictor_api_client::{client::Agent, query::Query};
use serde_json::Value;

use super::DrainFlags;

/// The weights that the instances have while they pass, with the effect of drains.
pub struct Weights {
    pub selected: Vec<u64>,
    pub others: Vec<u64>,
    /// Whether the token may not read some instances.
    pub is_partial: bool,
}

impl Weights {
    pub async fn read(agent: &Agent, service: &str, flags: &DrainFlags) -> anyhow::Result<Self> {
        let query = Query::of("/v1/health/service", service)
            .pair("filter", "not Checks.Status == critical")
            .pair("uncounted", "")
            .in_datacenter(&flags.http);
        let response = agent.get_response(query.as_str()).await?;
        let instances: Vec<Value> = agent.decode(query.as_str(), &response.body)?;

        let mut weights = Self { selected: Vec::new(), others: Vec::new(), is_partial: response.is_filtered };
        for instance in &instances {
            let node = instance["Node"]["Node"].as_str().unwrap_or_default();
            let id = instance["Service"]["ID"].as_str().unwrap_or_default();
            let side = if flags.selectors.select(node, id, true) { &mut weights.selected } else { &mut weights.others };
            side.push(instance["Service"]["Weights"]["Passing"].as_u64().unwrap_or(1));
        }
        Ok(weights)
    }
}
