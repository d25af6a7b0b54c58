//! The bytes around the body of a message.
//!
//! - A request has the Raft ID of its target, the body, and a [`Trailer`].
//! - A response has the body, the last entry that the server knows to be committed, a [`LevelClaim`], and the [`Room`] of its disk.

use bytes::Bytes;
use lictor_registry::{level::ClusterLevel, lineage::Lineage};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::LogId;
use crate::raft::room::Room;

pub(crate) type EncodeError = postcard::SerializerError<!, !>;
pub(crate) type DecodeError = postcard::DeserializerError<postcard::UnexpectedEnd, !>;

/// Room for a message with one small entry.
const USUAL_BYTES: usize = 512;

/// The sender's description of its log (see `admission`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sender {
    /// Its RPC address, for messages.
    pub address: String,
    /// The last entry that it knows to be committed.
    pub committed: Option<LogId>,
    /// The lineage of its state, with the cluster ID that it has stored.
    #[serde(with = "as_protobuf")]
    pub lineage: Lineage,
}

/// The levels that a server reports (see `levels`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LevelClaim {
    /// The highest level of its program. It is also the version of this protocol.
    pub program: ClusterLevel,
    /// The level of its data directory.
    pub data: ClusterLevel,
    /// The level of its state.
    pub cluster: ClusterLevel,
    /// The setting `upgrade.hold`.
    pub holds: bool,
}

/// When a leader has sent a request, and whether it could know what was committed then (see `contact`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// A reading of its monotonic clock.
    pub clock_ms: u64,
    /// The time since a majority has confirmed it, or 0 within its lease.
    pub age_ms: u64,
}

/// The parts that follow the body of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trailer {
    pub sender: Sender,
    pub levels: LevelClaim,
    pub stamp: Stamp,
}

pub(crate) fn encode_request(
    target: u64,
    body: &impl Serialize,
    sender: &Sender,
    levels: LevelClaim,
    stamp: Stamp,
) -> Result<Bytes, EncodeError> {
    encode(&(target, body, sender, levels, stamp))
}

pub(crate) fn encode_response(
    body: &impl Serialize,
    committed: Option<LogId>,
    levels: LevelClaim,
    room: Option<Room>,
) -> Result<Bytes, EncodeError> {
    encode(&(body, committed, levels, room))
}

fn encode(message: &impl Serialize) -> Result<Bytes, EncodeError> {
    postcard::serialize_with_flavor(message, Vec::with_capacity(USUAL_BYTES)).map(Bytes::from)
}

/// The target of a request. It can be decoded even if the rest has another format.
pub(crate) fn decode_target(request: &[u8]) -> Result<u64, DecodeError> {
    postcard::from_bytes(request)
}

pub(crate) fn decode_request<T: DeserializeOwned>(request: &[u8]) -> Result<(T, Trailer), DecodeError> {
    let ((_target, body, sender, levels), rest) = postcard::take_from_bytes::<(u64, T, _, _)>(request)?;
    // A release without stamps is refused for its level, which tells its operator more than an error of decoding.
    let stamp = postcard::from_bytes(rest).unwrap_or_default();
    Ok((body, Trailer { sender, levels, stamp }))
}

pub(crate) fn decode_response<T: DeserializeOwned>(
    response: &[u8],
) -> Result<(T, Option<LogId>, LevelClaim, Option<Room>), DecodeError> {
    let ((body, committed, levels), rest) = postcard::take_from_bytes(response)?;
    // COMPAT(0.5.0): it sends no room. Decode all four parts together.
    Ok((body, committed, levels, postcard::from_bytes(rest).unwrap_or_default()))
}

/// Postcard cannot skip fields that a later version adds to a lineage.
mod as_protobuf {
    use lictor_registry::lineage::Lineage;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(lineage: &Lineage, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&lictor_proto::encode_lineage(lineage))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Lineage, D::Error> {
        lictor_proto::decode_lineage(<&[u8]>::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
