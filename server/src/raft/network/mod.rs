//! Raft's RPCs on the servers' shared port.
//!
//! The bodies are the messages of `format`. With gRPC, they are in raw frames (`frame`). This is a
//! private protocol between servers with the same format version, which is part of the service name, so there is no
//! .proto file. Every request contains the Raft ID of its target, and a server rejects requests for another ID: a server
//! restarted with an empty directory has a new ID and must not answer for the old one.
//!
//! A request is followed by the description of its sender, and a response by the last entry that its sender knows to be
//! committed (`admission`). Earlier versions ignore these bytes, and do not send them.
//!
//! `peer` is the client, which logs with `peer_log`, and `service` is the server. Most requests use `direct` connections without gRPC.

mod direct;
mod frame;
mod peer;
mod peer_log;
mod service;

pub use self::{
    direct::{DirectService, is_direct},
    service::RaftService,
};
pub(super) use self::{
    peer::Peers,
    service::{Contact, Server},
};

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{LogId, admission::Sender, format};

/// The gRPC service name.
const SERVICE: &str = "lictor.raft.v1.Raft";
const SNAPSHOT: &str = "/lictor.raft.v1.Raft/Snapshot";

/// The largest message that is sent or accepted, in bytes: a full request plus one entry of the largest size.
const MAX_MESSAGE_BYTES: usize = super::MAX_PROPOSAL_BYTES + (4 << 20);
/// The chunk size of a snapshot stream, in bytes.
const PIECE_BYTES: usize = 256 << 10;

/// The status with which a server refuses a sender of another cluster or history.
const NOT_ADMITTED: tonic::Code = tonic::Code::Aborted;

/// A method with one request and one response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
}

impl Method {
    const ALL: [Self; 4] = [Self::Append, Self::Vote, Self::PreVote, Self::Transfer];

    /// The path with gRPC.
    fn path(self) -> &'static str {
        match self {
            Self::Append => "/lictor.raft.v1.Raft/Append",
            Self::Vote => "/lictor.raft.v1.Raft/Vote",
            Self::PreVote => "/lictor.raft.v1.Raft/PreVote",
            Self::Transfer => "/lictor.raft.v1.Raft/Transfer",
        }
    }
}

/// A request with the Raft ID of its target.
#[derive(Serialize, Deserialize)]
struct Addressed<T> {
    target: u64,
    body: T,
}

fn encode<T: Serialize>(value: &T) -> Result<Bytes, postcard::Error> {
    postcard::to_stdvec(value).map(Bytes::from)
}

/// Decodes a message, and what follows it unless its sender has an earlier version.
fn decode<T: DeserializeOwned, Rest: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Option<Rest>), postcard::Error> {
    let (message, rest) = postcard::take_from_bytes(bytes)?;
    Ok((message, (!rest.is_empty()).then(|| postcard::from_bytes(rest)).transpose()?))
}

fn decode_request<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Option<Sender>), postcard::Error> {
    decode(bytes).map(|(Addressed { body, .. }, sender)| (body, sender))
}

/// Decodes a response, and the committed entry that it reports.
fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Option<LogId>), postcard::Error> {
    decode(bytes)
        .map(|(response, committed)| (response, Option::<Option<format::LogId>>::flatten(committed).map(Into::into)))
}

/// Decodes bytes as a server does with a received message. For the fuzzer.
#[doc(hidden)]
#[must_use]
pub fn is_readable(kind: u8, bytes: &[u8]) -> bool {
    match kind % 4 {
        0 => decode_request::<format::AppendRequest>(bytes)
            .is_ok_and(|(request, _)| service::consecutive(&request.into())),
        1 => decode_request::<format::VoteRequest>(bytes).is_ok(),
        2 => decode_request::<format::TransferRequest>(bytes).is_ok(),
        _ => decode_request::<format::SnapshotOpening>(bytes).is_ok(),
    }
}
