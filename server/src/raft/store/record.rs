//! A stored record: the CRC-32 of its key and its content (4 bytes, little-endian), then the content in protobuf, as in
//! snapshots.
//!
//! redb verifies the checksums of its pages only when it opens a file. The checksum of each record also detects damage
//! that happens later.

use crc32fast::Hasher;
use lictor_registry::{
    level::ClusterLevel,
    state::{Record, Table},
};

use super::Failure;

pub(super) fn encode(key: &[u8], record: &Record) -> Vec<u8> {
    let content = lictor_proto::encode_record(record);
    [&checksum(key, &content).to_le_bytes()[..], &content[..]].concat()
}

/// Whether the servers of a cluster with this level can read all of a record.
pub(super) fn fits(record: &Record, level: ClusterLevel) -> bool {
    level == ClusterLevel::SUPPORTED
        || lictor_proto::levels::of_record(&lictor_proto::encode_record(record)) <= level.max(ClusterLevel::FLOOR)
}

pub(super) fn decode(table: Table, key: &[u8], stored: &[u8]) -> Result<Record, Failure> {
    let content = content(table, key, stored)?;
    lictor_proto::decode_record(content).map_err(|error| damaged(table, key, &error.to_string()))
}

/// Verifies a record and returns its content.
pub(super) fn content<'a>(table: Table, key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], Failure> {
    match stored.split_first_chunk() {
        Some((sum, content)) if u32::from_le_bytes(*sum) == checksum(key, content) => Ok(content),
        _ => Err(damaged(table, key, "the checksum does not match")),
    }
}

fn checksum(key: &[u8], content: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(key);
    hasher.update(content);
    hasher.finalize()
}

fn damaged(table: Table, key: &[u8], reason: &str) -> Failure {
    Failure::Damaged(format!("record {:?} in table {}: {reason}", String::from_utf8_lossy(key), table.name()))
}
