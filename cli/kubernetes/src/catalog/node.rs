//! The node that has a cluster's instances. Its metadata names the owner, so that no other cluster takes it.

use std::time::Duration;

use anyhow::Context;
use lictor_api_client::{json::nullable, query::Query};
use lictor_doctor::kubernetes::CLUSTER_META;
use serde::Deserialize;
use serde_json::json;

use super::{
    Catalog, consistent,
    stored::{Stored, StoredRow},
};
use crate::mapping::rows::{Meta, SOURCE, SOURCE_KEY, is_from_kubernetes};

/// The UID of the namespace `kube-system`. It tells two clusters apart that were given the same name.
const CLUSTER_ID_META: &str = "external-k8s-cluster-id";
const LIST_LIMIT: Duration = Duration::from_secs(60);
/// Room for about a million instances.
const MAX_LIST_BYTES: usize = 1 << 30;

/// The node belongs to someone else. No retry changes that.
#[derive(Debug, thiserror::Error)]
pub enum ForeignNode {
    #[error("The node {0:?} exists, and lacks the metadata {SOURCE_KEY} = {SOURCE:?}: choose another -node")]
    Host(String),
    #[error("The node {node:?} belongs to the Kubernetes cluster {owner:?}: choose another -node")]
    OtherName { node: String, owner: String },
    #[error(
        "Another Kubernetes cluster has the name {cluster:?}: choose another -cluster. If that one is gone, run: lictor kubernetes purge -cluster={cluster} -node={node}"
    )]
    SameName { node: String, cluster: String },
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(deserialize_with = "nullable")]
    meta: Meta,
    pub modify_index: u64,
    /// Of the last change of the node, its instances or its checks.
    #[serde(skip)]
    pub content_index: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeServices {
    node: Option<Node>,
    #[serde(deserialize_with = "nullable")]
    services: Vec<StoredRow>,
}

impl Node {
    /// A node of consul-k8s has no owner, and can be adopted.
    pub fn check_owner(&self, catalog: &Catalog, cluster_id: Option<&str>) -> Result<(), ForeignNode> {
        let node = catalog.node.clone();
        if !is_from_kubernetes(&self.meta) {
            Err(ForeignNode::Host(node))
        } else if let Some(owner) = self.meta.get(CLUSTER_META).filter(|owner| **owner != catalog.cluster) {
            Err(ForeignNode::OtherName { node, owner: owner.clone() })
        } else if self.meta.get(CLUSTER_ID_META).zip(cluster_id).is_some_and(|(stored, own)| stored != own) {
            Err(ForeignNode::SameName { node, cluster: catalog.cluster.clone() })
        } else {
            Ok(())
        }
    }

    /// Writes the owner into the metadata, unless it names one.
    pub async fn mark(&self, catalog: &Catalog, cluster_id: &str) -> anyhow::Result<()> {
        let mut meta = self.meta.clone();
        let marks = [(SOURCE_KEY, SOURCE), (CLUSTER_META, &catalog.cluster), (CLUSTER_ID_META, cluster_id)];
        for (key, value) in marks {
            meta.entry(key.into()).or_insert_with(|| value.into());
        }
        if meta == self.meta {
            return Ok(());
        }

        let node =
            json!({"Node": catalog.node, "Address": "127.0.0.1", "Meta": meta, "ModifyIndex": self.modify_index});
        let purpose = format!("write the node {:?}", catalog.node);
        catalog.commit(&[json!({"Node": {"Verb": "cas", "Node": node}})], &purpose).await
    }
}

/// Reads the node without its instances.
pub async fn read(catalog: &Catalog) -> anyhow::Result<Option<Node>> {
    let agent = catalog.agent()?;
    let query = services(catalog).pair("filter", r#"ID == """#);
    let response =
        agent.get_response(query.as_str()).await.with_context(|| format!("cannot read the node {:?}", catalog.node))?;
    let found: NodeServices = agent.decode(query.as_str(), &response.body)?;
    Ok(found.node.map(|node| Node { content_index: response.index, ..node }))
}

pub async fn read_instances(catalog: &Catalog) -> anyhow::Result<Stored> {
    let agent = catalog.agent()?.with_timeout(LIST_LIMIT).with_body_limit(MAX_LIST_BYTES);
    let found: NodeServices = agent.get(services(catalog).as_str()).await?;
    let checks = agent.get(consistent(Query::of("/v1/health/node", &catalog.node)).as_str()).await?;
    Ok(Stored::new(found.services, checks))
}

fn services(catalog: &Catalog) -> Query {
    consistent(Query::of("/v1/catalog/node-services", &catalog.node))
}

/// Creates the node, or checks that it is this cluster's.
pub async fn claim(catalog: &Catalog, cluster_id: &str) -> anyhow::Result<()> {
    let found = read(catalog).await?;
    if let Some(node) = &found {
        node.check_owner(catalog, Some(cluster_id))?;
    }
    found.unwrap_or_default().mark(catalog, cluster_id).await
}
