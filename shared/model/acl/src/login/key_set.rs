//! A set of public keys, from PEM or from a JSON Web Key Set (RFC 7517, section 5).

use serde_json::Value;

use super::key::Key;

/// Limit on the number of keys, since a login may have to try all of them.
pub(super) const MAX_KEYS: usize = 32;
/// Limit on the number of keys that are taken from an issuer. Only those with the key ID of the JWT are tried.
const MAX_PUBLISHED_KEYS: usize = 256;

/// Why a document is not a JSON Web Key Set.
#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    #[error("not a JSON Web Key Set: {0}")]
    Json(serde_json::Error),
    #[error("expected an object with a list \"keys\"")]
    NoKeyList,
}

/// A set of public keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

impl KeySet {
    pub(super) const fn new(keys: Vec<Key>) -> Self {
        Self(keys)
    }

    /// Parses a set that an issuer has published. Ignores keys that are invalid or have an unsupported type, because
    /// the issuer may have them for other programs. The result may be empty: an issuer revokes a key by omitting it.
    pub fn published(body: &[u8]) -> Result<Self, KeySetError> {
        let set: Value = serde_json::from_slice(body).map_err(KeySetError::Json)?;
        let keys = listed(&set)?.iter().filter_map(|jwk| Key::of_set(jwk).ok().flatten());
        Ok(Self(keys.take(MAX_PUBLISHED_KEYS).collect()))
    }

    /// Whether the set has no usable key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn keys(&self) -> &[Key] {
        &self.0
    }
}

/// The members of a JSON Web Key Set.
pub(super) fn listed(set: &Value) -> Result<&[Value], KeySetError> {
    let list = set.get("keys").and_then(Value::as_array);
    list.map(Vec::as_slice).ok_or(KeySetError::NoKeyList)
}
