//! The node that has a cluster's instances. Its metadata names the owner, so that no other cluster takes it.

use std::time::Duration;

use anyhow::Context;
use lictor_api_client::{json::nullable, query::Query};
use lictor_doctor::kubernetes::CLUSTER_META;
use serde::Deserialize;
use serde_json::json;

use super::{
    Catalog, consistent,
    lock::Session,
    stored::{Stored, StoredRow},
};
use crate::{
    log::log,
    mapping::rows::{Meta, SOURCE, SOURCE_KEY, is_from_kubernetes},
};

/// The UID of the namespace `kube-system`. It tells two clusters apart that were given the same name.
const CLUSTER_ID_META: &str = "external-k8s-cluster-id";
const LIST_LIMIT: Duration = Duration::from_mins(1);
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
        "Another Kubernetes cluster has the name {cluster:?}: choose another -cluster. If that one is gone, add -take-over, or run: lictor kubernetes purge -cluster={cluster} -node={node}"
    )]
    SameName { node: String, cluster: String },
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    id: String,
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

/// The Kubernetes cluster that wants the node.
#[derive(Clone, Copy)]
pub struct Claimant<'a> {
    pub cluster_id: &'a str,
    /// Whether it may replace another cluster with the same name.
    pub takes_over: bool,
}

impl Node {
    /// Fails with a [`ForeignNode`] unless the node belongs to a cluster with this name. One of consul-k8s has no owner, and can be adopted.
    pub async fn check_owner(&self, catalog: &Catalog) -> anyhow::Result<()> {
        let node = catalog.node.clone();
        if let Some(owner) = self.meta.get(CLUSTER_META).filter(|owner| **owner != catalog.cluster) {
            return Err(ForeignNode::OtherName { node, owner: owner.clone() }.into());
        }
        if !is_from_kubernetes(&self.meta) && !self.has_lost_its_marks(catalog).await? {
            return Err(ForeignNode::Host(node).into());
        }
        Ok(())
    }

    /// Whether this is the cluster's node, although a registration has cleared its metadata.
    async fn has_lost_its_marks(&self, catalog: &Catalog) -> anyhow::Result<bool> {
        // Every agent gives its node an ID, and the sync does not.
        if !self.id.is_empty() {
            return Ok(false);
        }

        let has_default_name = catalog.node == default_name(&catalog.cluster);
        let has_synced = catalog.read_lock().await?.modify_index > 0;
        if read_instances(catalog).await.context("cannot read the instances")?.instance_count() > 0 {
            // The instances do not name their cluster, so a new one must not get them with a mistaken `-node`.
            Ok(has_default_name || has_synced)
        } else {
            Ok(has_default_name && has_synced)
        }
    }

    async fn check_claim(&self, catalog: &Catalog, claimant: Claimant<'_>) -> anyhow::Result<()> {
        self.check_owner(catalog).await?;
        if self.other_cluster_id(claimant).is_some() && !claimant.takes_over {
            return Err(ForeignNode::SameName { node: catalog.node.clone(), cluster: catalog.cluster.clone() }.into());
        }
        Ok(())
    }

    fn other_cluster_id(&self, claimant: Claimant<'_>) -> Option<&String> {
        self.meta.get(CLUSTER_ID_META).filter(|stored| *stored != claimant.cluster_id)
    }

    /// Writes the owner into the metadata, unless it names one.
    pub async fn mark(&self, catalog: &Catalog, session: &Session, cluster_id: &str) -> anyhow::Result<()> {
        let mut meta = marks(catalog, cluster_id);
        meta.extend(self.meta.clone());
        self.write(catalog, Some(session), meta).await
    }

    /// Fails if the node has changed since it was read, or if the session lacks the lock.
    async fn write(&self, catalog: &Catalog, session: Option<&Session>, meta: Meta) -> anyhow::Result<()> {
        if meta == self.meta {
            return Ok(());
        }

        let node =
            json!({"Node": catalog.node, "Address": "127.0.0.1", "Meta": meta, "ModifyIndex": self.modify_index});
        let mut operations = Vec::from_iter(session.map(|session| session.fence(catalog)));
        operations.push(json!({"Node": {"Verb": "cas", "Node": node}}));
        catalog.commit(&operations, &format!("write the node {:?}", catalog.node)).await
    }
}

pub fn default_name(cluster: &str) -> String {
    format!("k8s-sync-{cluster}")
}

fn marks(catalog: &Catalog, cluster_id: &str) -> Meta {
    let pairs = [(SOURCE_KEY, SOURCE), (CLUSTER_META, &catalog.cluster), (CLUSTER_ID_META, cluster_id)];
    pairs.map(|(key, value)| (key.into(), value.into())).into()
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

/// Creates the node, which a session needs, or checks that the claimant may take it. An existing node is not changed.
pub async fn prepare(catalog: &Catalog, claimant: Claimant<'_>) -> anyhow::Result<()> {
    match read(catalog).await? {
        Some(node) => node.check_claim(catalog, claimant).await,
        None => Node::default().write(catalog, None, marks(catalog, claimant.cluster_id)).await,
    }
}

/// Makes the claimant the owner. That needs the lock, so no running sync loses its node.
pub async fn take(catalog: &Catalog, session: &Session, claimant: Claimant<'_>) -> anyhow::Result<()> {
    let node = read(catalog).await?.context("the node is gone, or the token may not read it")?;
    node.check_claim(catalog, claimant).await?;

    let mut meta = node.meta.clone();
    meta.extend(marks(catalog, claimant.cluster_id));
    node.write(catalog, Some(session), meta).await?;

    if let Some(former) = node.other_cluster_id(claimant) {
        log(&format!("took the node over from the Kubernetes cluster with the ID {former:?}"));
    }
    Ok(())
}
