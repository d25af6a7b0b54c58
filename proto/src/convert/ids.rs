//! UUIDs, which messages contain as 16 bytes, and IP addresses, as 4 or 16.

use std::net::IpAddr;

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

pub(super) fn encode_address(address: Option<IpAddr>) -> Bytes {
    match address {
        Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
        Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
        None => Bytes::new(),
    }
}

pub(super) fn decode_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
