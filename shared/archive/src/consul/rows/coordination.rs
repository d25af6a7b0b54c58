//! Consul's records of keys and sessions.

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use super::fields::{Text, Texts};

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyRow {
    #[serde(serialize_with = "as_text")]
    pub key: Bytes,
    pub value: Option<Bytes>,
    pub flags: u64,
    pub session: Text,
    pub lock_index: u64,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct SessionRow {
    #[serde(rename = "ID")]
    pub id: Text,
    pub name: Text,
    pub node: Text,
    pub lock_delay: i64,
    pub behavior: Text,
    #[serde(rename = "TTL")]
    pub ttl: Text,
    pub node_checks: Texts,
    pub service_checks: Option<Vec<ServiceCheckRow>>,
    pub checks: Texts,
    #[serde(skip_serializing)]
    pub namespace: Text,
    #[serde(skip_serializing)]
    pub partition: Text,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceCheckRow {
    #[serde(rename = "ID")]
    pub id: Text,
}

/// Consul does not accept the binary type for a string.
fn as_text<S: Serializer>(key: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&String::from_utf8_lossy(key))
}
