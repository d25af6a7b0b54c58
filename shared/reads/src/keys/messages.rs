//! The JSON with which a node asks a server for changes of keys. CONTRIBUTING.md says how such messages may change.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_registry::{
    lineage::Position,
    model::{Index, KeyValue},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use smol_str::SmolStr;
use uuid::Uuid;

use super::KeySubject;

/// How long a server holds a request while nothing changes.
pub(super) const WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct KeyRequest {
    pub subject: KeySubject,
    /// `None` if the node has no keys yet.
    pub cursor: Option<Cursor>,
    /// Whether the server waits for a change.
    pub waits: bool,
    /// That of the former responses. The server does not wait if the token has other permissions now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// The bytes of the largest folder that the node can keep. COMPAT(0.5.0): it neither sends nor reads this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<usize>,
}

/// What a node has.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Cursor {
    pub position: Position,
    /// The node lacks the keys from this one on. `None` if it has all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_page: Option<SmolStr>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct KeyResponse {
    /// What the node has after it has applied the changes.
    pub cursor: Cursor,
    /// Whether the changes apply to an empty set.
    pub begins_again: bool,
    pub changes: Changes,
    /// With the first of several pages: the bytes of the folder. The count stops above the node's room, and the page is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// `None` without access control.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    pub known_leader: bool,
    /// The age of the server's state.
    pub age_ms: u64,
}

/// They are applied in the order of the fields.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Changes {
    /// Prefixes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_trees: Vec<SmolStr>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<SmolStr>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written: Vec<WrittenKey>,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.deleted_trees.is_empty() && self.deleted.is_empty() && self.written.is_empty()
    }
}

/// The permissions with which the server has selected the keys.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Access {
    /// In hexadecimal digits.
    pub fingerprint: String,
    /// The last change of any token or policy.
    pub index: Index,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WrittenKey(#[serde(with = "KeyJson")] pub KeyValue);

#[derive(Serialize, Deserialize)]
#[serde(remote = "KeyValue", rename_all = "PascalCase")]
struct KeyJson {
    key: SmolStr,
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    value: bytes::Bytes,
    flags: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session: Option<Uuid>,
    lock_index: u64,
    create_index: Index,
    modify_index: Index,
}

fn to_base64<S: Serializer>(value: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(value))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bytes::Bytes, D::Error> {
    let value = STANDARD.decode(String::deserialize(deserializer)?).map_err(D::Error::custom)?;
    Ok(value.into_boxed_slice().into())
}

#[cfg(test)]
mod tests {
    use lictor_backend::json_call::assert_round_trip;

    use super::*;

    #[test]
    fn messages_keep_their_form() {
        assert_round_trip::<KeyRequest>(r#"{"Subject":{"Key":"a"},"Cursor":null,"Waits":false}"#);
        assert_round_trip::<KeyRequest>(concat!(
            r#"{"Subject":{"Prefix":"a/"},"Cursor":{"Position":{"Epoch":"af5570f5a1810b7a","Index":7}},"#,
            r#""Waits":true,"Fingerprint":"00ff","Room":9000}"#
        ));
        assert_round_trip::<KeyResponse>(concat!(
            r#"{"Cursor":{"Position":{"Epoch":"af5570f5a1810b7a","Index":9},"NextPage":"a/z"},"BeginsAgain":false,"#,
            r#""Changes":{"DeletedTrees":["a/b/"],"Deleted":["a/c"],"Written":[{"Key":"a/d","Value":"/wA=","Flags":18446744073709551615,"#,
            r#""Session":"6a4bb5e8-0b0c-4a44-9c3c-000000000001","LockIndex":1,"CreateIndex":8,"ModifyIndex":9}]},"#,
            r#""Size":7000,"Access":{"Fingerprint":"00ff","Index":3},"KnownLeader":true,"AgeMs":12}"#,
        ));
    }
}
