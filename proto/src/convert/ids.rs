//! UUIDs, which messages contain as 16 bytes.

use bytes::Bytes;
use uuid::Uuid;

use super::DecodeError;

pub(super) fn encode_id(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

pub(super) fn decode_id(bytes: &[u8], field: &'static str) -> Result<Uuid, DecodeError> {
    Uuid::from_slice(bytes).map_err(|_| DecodeError::IdLength { field, length: bytes.len() })
}

/// An empty field means `None`.
pub(super) fn decode_optional_id(bytes: &[u8], field: &'static str) -> Result<Option<Uuid>, DecodeError> {
    (!bytes.is_empty()).then(|| decode_id(bytes, field)).transpose()
}
