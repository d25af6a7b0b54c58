//! Consul's records about the datacenter as a whole.

use serde::{Deserialize, Serialize};

use super::fields::Text;

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct AutopilotRow {
    pub cleanup_dead_servers: bool,
    pub last_contact_threshold: i64,
    pub max_trailing_logs: u64,
    pub min_quorum: u32,
    pub server_stabilization_time: i64,
    pub redundancy_zone_tag: Text,
    pub disable_upgrade_migration: bool,
    pub upgrade_version_tag: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct CoordinateRow {
    pub node: Text,
    #[serde(skip_serializing)]
    pub segment: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub coord: Option<PlaceRow>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlaceRow {
    pub vec: Option<Vec<f64>>,
    pub error: f64,
    pub adjustment: f64,
    pub height: f64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct IndexRow {
    pub key: Text,
    pub value: u64,
}
