//! Consul's records of the service mesh.

use serde::{Deserialize, Serialize};

use super::loose::Loose;
use crate::consul::fields::{Moment, Pairs, Text};

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct RootRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub name: Text,
    pub serial_number: u64,
    #[serde(rename = "SigningKeyID")]
    pub signing_key_id: Text,
    pub external_trust_domain: Text,
    pub not_before: Moment,
    pub not_after: Moment,
    pub root_cert: Text,
    pub active: bool,
    pub rotated_out_at: Moment,
    pub private_key_type: Text,
    pub private_key_bits: u32,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProviderStateRow {
    #[serde(rename = "ID")]
    pub id: Text,
    /// In a secondary datacenter, that of the intermediate.
    pub private_key: Text,
    pub root_cert: Text,
    pub intermediate_cert: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct CaConfigRow {
    #[serde(rename = "ClusterID")]
    pub cluster_id: Text,
    pub provider: Text,
    pub config: Loose,
    pub create_index: u64,
    pub modify_index: u64,
}

/// What follows the kind in the record of a config entry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EntryRequest<Entry> {
    pub entry: Entry,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct IntentionsRow {
    pub kind: Text,
    pub name: Text,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub sources: Option<Vec<SourceRow>>,
    #[serde(rename = "JWT", skip_serializing)]
    pub jwt: Loose,
    pub meta: Pairs,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct SourceRow {
    pub name: Text,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    #[serde(skip_serializing)]
    pub peer: Text,
    #[serde(skip_serializing)]
    pub sameness_group: Text,
    pub action: Text,
    #[serde(skip_serializing)]
    pub permissions: Loose,
    pub precedence: u8,
    #[serde(rename = "Type")]
    pub kind: Text,
    pub description: Text,
    #[serde(rename = "LegacyID")]
    pub legacy_id: Text,
    pub legacy_meta: Pairs,
    pub legacy_create_time: Moment,
    pub legacy_update_time: Moment,
}

/// An intention before Consul 1.9.
#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct IntentionRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub description: Text,
    #[serde(rename = "SourceNS")]
    pub source_namespace: Text,
    pub source_name: Text,
    #[serde(rename = "DestinationNS")]
    pub destination_namespace: Text,
    pub destination_name: Text,
    pub source_type: Text,
    pub action: Text,
    pub meta: Pairs,
    pub precedence: u8,
    pub created_at: Moment,
    pub updated_at: Moment,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct SystemMetadataRow {
    pub key: Text,
}
