//! Keeps a namespace out of a service that others have in the catalog: hosts, or other namespaces of other clusters.

use anyhow::Context;
use lictor_api_client::{client::Agent, json::nullable, query::Query};
use serde::Deserialize;

use super::consistent;
use crate::mapping::{
    annotations::TRUST_REMEDY,
    rows::{Meta, NAMESPACE_KEY, is_from_kubernetes},
};

/// Says that a response lacks rows which the token may not read.
const FILTERED: &str = "x-consul-results-filtered-by-acls";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Row {
    node: String,
    #[serde(default, deserialize_with = "nullable")]
    service_meta: Meta,
}

impl Row {
    fn is_of(&self, namespace: &str) -> bool {
        is_from_kubernetes(&self.service_meta)
            && self.service_meta.get(NAMESPACE_KEY).is_some_and(|own| own == namespace)
    }
}

/// Why a namespace must not add its first instance to a service. The inventory decides about the instances on `own_node`.
pub async fn refusal(agent: &Agent, own_node: &str, service: &str, namespace: &str) -> anyhow::Result<Option<String>> {
    let query = consistent(Query::of("/v1/catalog/service", service));
    let response =
        agent.get_response(query.as_str()).await.with_context(|| format!("cannot read the service {service:?}"))?;
    let rows: Vec<Row> = agent.decode(query.as_str(), &response.body)?;

    if let Some(Row { node, .. }) =
        rows.iter().find(|row| !row.node.eq_ignore_ascii_case(own_node) && !row.is_of(namespace))
    {
        return Ok(Some(format!(
            "its instance on the node {node:?} is not from the namespace {namespace} (rename the Service, or {TRUST_REMEDY})"
        )));
    }
    if response.headers.contains_key(FILTERED) {
        return Ok(Some(format!(
            "it has instances that the token may not read, so they may not be from the namespace {namespace} \
             (the token needs service:read for it, and node:read for all nodes)"
        )));
    }
    Ok(None)
}
