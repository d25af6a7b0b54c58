//! Conversions between the generated types and those of a node: `From` to encode, `TryFrom` to decode.
//!
//! Decoding validates all input: a missing field or an invalid value is a [`DecodeError`] that names the
//! field. No input causes a panic. `model` contains the rows, `command` the commands, `coordination` and
//! `transaction` those for keys and sessions, `query` prepared queries, `access` tokens and policies,
//! `fetch` forwarded HTTP requests, `change` the data for watchers and snapshots, `restore` the parts of
//! a restore, `lineage` positions, `ids` UUIDs and addresses, `timeline` past changes, `drain` drains, `host` hosts,
//! `mesh` the mesh's tables, `copy` the parts of partial
//! copies, `servers` the leader's report on the servers, `backups` their backups, and `public` the messages for applications.

mod access;
mod access_settings;
mod backups;
mod change;
mod command;
mod coordination;
mod copy;
mod drain;
mod fetch;
mod host;
mod ids;
mod level;
mod lineage;
mod mesh;
mod model;
mod premise;
mod public;
mod query;
mod restore;
mod servers;
#[cfg(test)]
mod tests;
mod timeline;
mod transaction;

use bytes::Bytes;
use lictor_registry::{
    command::Command,
    level::ClusterLevel,
    lineage::Lineage,
    state::{Change, Record},
};
use prost::Message;

pub use self::{
    copy::{decode_part, encode_part},
    lineage::{decode_cluster, decode_epoch, encode_cluster, encode_epoch},
};
use crate::internal;

/// Why bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not a valid protobuf message of this type.
    #[error("malformed {what}: {reason}")]
    Malformed {
        /// The type of the message.
        what: &'static str,
        /// The decoder's error.
        reason: prost::DecodeError,
    },
    /// A required field is missing, or has a variant that this version does not know.
    #[error("{field}: missing, or of a kind unknown to this version")]
    Missing {
        /// `Message.field`.
        field: &'static str,
    },
    /// The value of a field is out of range.
    #[error("{field}: {value} is out of range")]
    OutOfRange {
        /// `Message.field`.
        field: &'static str,
        value: i64,
    },
    /// The cluster has a higher level than this program.
    #[error("the cluster has {0}, which needs a later release of Lictor")]
    Level(ClusterLevel),
    /// An ID does not have 16 bytes.
    #[error("{field}: {length} bytes, an ID has 16")]
    IdLength {
        /// `Message.field`.
        field: &'static str,
        length: usize,
    },
}

/// Encodes a command for the log.
pub fn encode_command(command: &Command) -> Bytes {
    internal::Command::from(command).encode_to_vec().into()
}

/// Decodes a command from [`encode_command`].
///
/// # Errors
/// [`DecodeError`], also for a command from a later version.
pub fn decode_command(bytes: &[u8]) -> Result<Command, DecodeError> {
    decode::<internal::Command>("Command", bytes)?.try_into()
}

/// Encodes a change for watch streams.
pub fn encode_change(change: &Change) -> Bytes {
    internal::Change::from(change).encode_to_vec().into()
}

/// Decodes a change from [`encode_change`].
///
/// # Errors
/// [`DecodeError`], also for a row from a later version.
pub fn decode_change(bytes: &[u8]) -> Result<Change, DecodeError> {
    decode::<internal::Change>("Change", bytes)?.try_into()
}

/// Encodes a record for snapshots.
pub fn encode_record(record: &Record) -> Bytes {
    internal::Record::from(record).encode_to_vec().into()
}

/// Decodes a record from [`encode_record`].
///
/// # Errors
/// [`DecodeError`], also for a record from a later version.
pub fn decode_record(bytes: &[u8]) -> Result<Record, DecodeError> {
    decode::<internal::Record>("Record", bytes)?.try_into()
}

/// Decodes a record for a sidecar. `None` if it belongs to a table that a later release has added. A server must not
/// skip these, because it would lose them.
pub fn decode_known_record(bytes: &[u8]) -> Result<Option<Record>, DecodeError> {
    let record = decode::<internal::Record>("Record", bytes)?;
    (record.record.is_some() || record.history.is_some()).then(|| record.try_into()).transpose()
}

/// Encodes a lineage for Raft's messages.
pub fn encode_lineage(lineage: &Lineage) -> Vec<u8> {
    internal::History::from(lineage).encode_to_vec()
}

/// Decodes a lineage from [`encode_lineage`].
pub fn decode_lineage(bytes: &[u8]) -> Result<Lineage, DecodeError> {
    decode::<internal::History>("History", bytes)?.try_into()
}

fn decode<M: Message + Default>(what: &'static str, bytes: &[u8]) -> Result<M, DecodeError> {
    M::decode(bytes).map_err(|reason| DecodeError::Malformed { what, reason })
}

fn required<T>(value: Option<T>, field: &'static str) -> Result<T, DecodeError> {
    value.ok_or(DecodeError::Missing { field })
}
