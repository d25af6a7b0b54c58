//! Consul's records of prepared queries.

use serde::{Deserialize, Serialize};

use super::fields::{Pairs, Text, Texts};

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct QueryRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub name: Text,
    pub session: Text,
    pub token: Text,
    pub template: TemplateRow,
    pub service: ServiceRow,
    #[serde(rename = "DNS")]
    pub dns: DnsRow,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct TemplateRow {
    #[serde(rename = "Type")]
    pub kind: Text,
    pub regexp: Text,
    pub remove_empty_tags: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRow {
    pub service: Text,
    pub failover: FailoverRow,
    pub only_passing: bool,
    #[serde(rename = "IgnoreCheckIDs")]
    pub ignored_checks: Texts,
    pub near: Text,
    pub tags: Texts,
    pub node_meta: Pairs,
    pub service_meta: Pairs,
    pub connect: bool,
    #[serde(skip_serializing)]
    pub peer: Text,
    #[serde(skip_serializing)]
    pub sameness_group: Text,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverRow {
    pub nearest_n: i64,
    pub datacenters: Texts,
    pub targets: Option<Vec<TargetRow>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct TargetRow {
    pub peer: Text,
    pub datacenter: Text,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub struct DnsRow {
    #[serde(rename = "TTL")]
    pub ttl: Text,
}
