//! The fields of Kubernetes' objects that the sync uses.

use std::{collections::BTreeMap, fmt};

use lictor_api_client::json::nullable;
use serde::{Deserialize, Deserializer};

use crate::arguments::NodePortSyncType;

/// The prefix of consul-k8s's annotations.
pub const ANNOTATION_PREFIX: &str = "consul.hashicorp.com/service-";

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// Empty for a Node.
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.namespace, self.name)
    }
}

/// Of an object or a list.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Metadata {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub resource_version: String,
    /// Set by the API server, in UTC and with a fixed length. So an earlier one is also less as text.
    #[serde(deserialize_with = "nullable")]
    pub creation_timestamp: String,
    #[serde(rename = "continue")]
    pub next_page: String,
    pub labels: Labels,
    /// Only those with the [`ANNOTATION_PREFIX`], and without it.
    #[serde(deserialize_with = "own_annotations")]
    pub annotations: BTreeMap<String, String>,
}

impl Metadata {
    pub fn object_name(&self) -> ObjectName {
        ObjectName { namespace: self.namespace.clone(), name: self.name.clone() }
    }
}

#[derive(Debug, Default, Deserialize)]
pub struct Labels {
    #[serde(rename = "kubernetes.io/service-name", default)]
    pub service_name: String,
}

#[derive(Deserialize)]
pub struct AnyObject {
    pub metadata: Metadata,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Service {
    pub metadata: Metadata,
    pub spec: ServiceSpec,
    pub status: ServiceStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceSpec {
    #[serde(rename = "type")]
    pub kind: ServiceType,
    pub ports: Vec<Port>,
    #[serde(rename = "externalIPs")]
    pub external_ips: Vec<String>,
    pub selector: Option<serde::de::IgnoredAny>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub enum ServiceType {
    #[default]
    ClusterIP,
    NodePort,
    LoadBalancer,
    /// Such as `ExternalName`.
    #[serde(other)]
    Other,
}

/// Of a Service or an EndpointSlice. Absent numbers are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Port {
    pub name: String,
    #[serde(deserialize_with = "port_number")]
    pub port: u16,
    pub node_port: u16,
    /// A number or a name.
    pub target_port: serde_json::Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ServiceStatus {
    pub load_balancer: LoadBalancer,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LoadBalancer {
    pub ingress: Vec<Ingress>,
}

#[derive(Debug, Deserialize)]
pub struct Ingress {
    pub ip: Option<String>,
    pub hostname: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct EndpointSlice {
    pub metadata: Metadata,
    #[serde(deserialize_with = "nullable")]
    pub endpoints: Vec<Endpoint>,
    #[serde(deserialize_with = "nullable")]
    pub ports: Vec<Port>,
}

impl EndpointSlice {
    pub fn service(&self) -> ObjectName {
        ObjectName { namespace: self.metadata.namespace.clone(), name: self.metadata.labels.service_name.clone() }
    }
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoint {
    pub addresses: Vec<String>,
    conditions: Conditions,
    pub target_ref: Reference,
    pub node_name: String,
    pub zone: String,
}

impl Endpoint {
    /// All addresses of an endpoint have the same family.
    pub fn is_ipv6(&self) -> bool {
        self.addresses.first().is_some_and(|address| is_ipv6(address))
    }

    pub fn is_terminating(&self) -> bool {
        self.conditions.terminating == Some(true)
    }

    /// The API defines an absent condition as ready.
    pub fn is_ready(&self) -> bool {
        self.conditions.ready != Some(false) && !self.is_terminating()
    }
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Conditions {
    ready: Option<bool>,
    terminating: Option<bool>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
pub struct Reference {
    pub kind: String,
    pub name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Node {
    pub metadata: Metadata,
    status: NodeStatus,
}

impl Node {
    /// The addresses that a `NodePort` may have, with the preferred one first.
    pub fn addresses(&self, sync_type: NodePortSyncType) -> Vec<String> {
        let kinds: &[&str] = match sync_type {
            NodePortSyncType::ExternalOnly => &["ExternalIP"],
            NodePortSyncType::InternalOnly => &["InternalIP"],
            NodePortSyncType::ExternalFirst => &["ExternalIP", "InternalIP"],
        };
        let of_kind = |kind| self.status.addresses.iter().filter(move |address| address.kind == kind);
        kinds.iter().copied().flat_map(of_kind).map(|found| found.address.clone()).collect()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NodeStatus {
    addresses: Vec<NodeAddress>,
}

#[derive(Debug, Deserialize)]
struct NodeAddress {
    #[serde(rename = "type")]
    kind: String,
    address: String,
}

pub fn is_ipv6(address: &str) -> bool {
    address.contains(':')
}

/// The API server accepts any number in an EndpointSlice. One such object must not make a whole list unreadable.
fn port_number<'de, D: Deserializer<'de>>(input: D) -> Result<u16, D::Error> {
    nullable(input).map(|number: i64| number.try_into().unwrap_or_default())
}

fn own_annotations<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let all: BTreeMap<String, String> = nullable(input)?;
    Ok(all.into_iter().filter_map(|(key, value)| Some((key.strip_prefix(ANNOTATION_PREFIX)?.into(), value))).collect())
}
