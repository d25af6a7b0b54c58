//! The payload of a log entry: a command with its leader's timestamp.
//!
//! A proposal is encoded once, by the task that proposes it, and decoded once, when it arrives.
//! The log, the replication streams and the cache share the encoded bytes. The decoded command is
//! dropped when it has been applied, because the log keeps many entries in memory and needs only
//! their bytes. This module does not interpret commands: `machine` applies them to the catalog.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use lictor_base::time::Time;
use lictor_registry::{command::Command, level::ClusterLevel};
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The largest encoded proposal, in bytes. Well above the largest registration that a handler accepts.
pub const MAX_PROPOSAL_BYTES: usize = 8 << 20;

/// Where the caller of a write of a key waits until it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwaitedAt {
    Leader,
    AnyServer,
}

/// The payload of a log entry. A clone shares its contents.
#[derive(Clone)]
pub struct Proposal {
    time: Time,
    /// `None` once the command has been taken.
    command: Arc<Mutex<Option<Command>>>,
    encoded: Bytes,
    /// Whether followers must learn of its commit at once. It is not stored or sent.
    pub is_urgent: bool,
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl Eq for Proposal {}

/// Why bytes cannot be decoded as a proposal.
#[derive(Debug, thiserror::Error)]
pub enum ProposalError {
    /// Too short to contain a timestamp.
    #[error("log entry of {0} bytes without a command")]
    Short(usize),
    /// The command cannot be decoded.
    #[error("invalid command in a log entry: {0}")]
    Command(#[from] lictor_proto::DecodeError),
}

impl Proposal {
    /// Encodes a command stamped with `time`: eight bytes of time (little-endian), then the command in protobuf.
    pub fn new(time: Time, command: Command) -> Self {
        let body = lictor_proto::encode_command(&command);
        let mut encoded = Vec::with_capacity(size_of::<u64>() + body.len());
        encoded.extend_from_slice(&time.0.to_le_bytes());
        encoded.extend_from_slice(&body);
        Self { time, command: cached(command), encoded: encoded.into(), is_urgent: true }
    }

    /// Decodes the bytes from [`Proposal::encoded`].
    pub fn decode(encoded: Bytes) -> Result<Self, ProposalError> {
        let (time, command) = decode_parts(&encoded)?;
        Ok(Self { time, command: cached(command), encoded, is_urgent: true })
    }

    /// The time at which the leader proposed it.
    pub fn time(&self) -> Time {
        self.time
    }

    /// Takes the command out of this proposal and its clones. A later call decodes it again.
    ///
    /// # Errors
    /// [`ProposalError`]; never for a proposal returned by [`Proposal::decode`].
    pub fn take_command(&self) -> Result<Command, ProposalError> {
        let cached = self.command.lock().take();
        cached.map_or_else(|| Ok(decode_parts(&self.encoded)?.1), Ok)
    }

    /// The level that a server needs in order to read all fields of the command.
    pub fn level(&self) -> ClusterLevel {
        lictor_proto::levels::of_command(&self.encoded[size_of::<u64>()..])
    }

    /// The encoded bytes, as stored in the log.
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }
}

fn cached(command: Command) -> Arc<Mutex<Option<Command>>> {
    Arc::new(Mutex::new(Some(command)))
}

fn decode_parts(encoded: &Bytes) -> Result<(Time, Command), ProposalError> {
    let (time, body) = encoded.split_first_chunk().ok_or(ProposalError::Short(encoded.len()))?;
    Ok((Time(u64::from_le_bytes(*time)), lictor_proto::decode_command(body)?))
}

impl Serialize for Proposal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encoded)
    }
}

impl<'de> Deserialize<'de> for Proposal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Encoded;

        impl de::Visitor<'_> for Encoded {
            type Value = Proposal;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the bytes of a proposal")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Proposal, E> {
                Proposal::decode(Bytes::copy_from_slice(bytes)).map_err(E::custom)
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Proposal, E> {
                Proposal::decode(bytes.into()).map_err(E::custom)
            }
        }

        deserializer.deserialize_byte_buf(Encoded)
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposal").field("time", &self.time).field("bytes", &self.encoded.len()).finish_non_exhaustive()
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command of {} bytes", self.encoded.len())
    }
}
