//! The fields of the catalog's rows that the sync writes and compares, in Consul's JSON.

use std::collections::BTreeMap;

use lictor_api_client::json::nullable;
use serde::{Deserialize, Serialize};

/// The metadata that marks the node and the instances as copies from Kubernetes.
pub const SOURCE_KEY: &str = "external-source";
pub const SOURCE: &str = "kubernetes";
pub const NAMESPACE_KEY: &str = "external-k8s-ns";

pub type Meta = BTreeMap<String, String>;

pub fn is_from_kubernetes(meta: &Meta) -> bool {
    meta.get(SOURCE_KEY).is_some_and(|source| source == SOURCE)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRow {
    #[serde(rename = "ID")]
    pub id: String,
    pub service: String,
    #[serde(deserialize_with = "nullable")]
    pub tags: Vec<String>,
    pub address: String,
    pub port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
    #[serde(deserialize_with = "nullable")]
    pub meta: Meta,
    pub weights: Weights,
    /// In a response, if a drain has changed the weights.
    #[serde(skip_serializing)]
    pub registered_weights: Option<Weights>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NamedPort {
    pub name: String,
    pub port: u16,
    pub default: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    pub passing: u32,
    pub warning: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckRow {
    #[serde(rename = "CheckID")]
    pub id: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    #[serde(rename = "Type")]
    pub kind: String,
    pub status: String,
}
