//! Raft's RPCs on the servers' shared port.
//!
//! The bodies are the messages of `format`. With gRPC, they are in raw frames (`frame`). This is a
//! private protocol between servers with the same format version, which is part of the service name, so there is no
//! .proto file. Every request contains the Raft ID of its target, and a server rejects requests for another ID: a server
//! restarted with an empty directory has a new ID and must not answer for the old one.
//!
//! `peer` is the client, which logs with `peer_log`, and `service` is the server. Most requests use `direct` connections without gRPC.
//! `commit_notices` saves requests at the leader, and `last_append` work at the followers.

mod commit_notices;
mod direct;
mod frame;
mod last_append;
mod peer;
mod peer_log;
mod service;

pub use self::{
    direct::{DirectService, is_direct},
    service::RaftService,
};
pub(super) use self::{
    last_append::LastAppend,
    peer::{CallError, Peers},
    service::Server,
};

use super::format::{self, decode_request};

/// The gRPC service name.
const SERVICE: &str = "lictor.raft.v1.Raft";
const SNAPSHOT: &str = "/lictor.raft.v1.Raft/Snapshot";

/// The largest message that is sent or accepted, in bytes: a full request plus one entry of the largest size.
const MAX_MESSAGE_BYTES: usize = super::MAX_PROPOSAL_BYTES + (4 << 20);
/// The size of the pieces in which a snapshot is read, in bytes.
const PIECE_BYTES: usize = 256 << 10;

/// The status with which a server refuses a sender of another cluster or lineage.
const NOT_ADMITTED: tonic::Code = tonic::Code::Aborted;
/// The status if the sender or the recipient is below the cluster's level.
const TOO_OLD: tonic::Code = tonic::Code::OutOfRange;
/// The status with which a server refuses entries that would fill its disk.
const NO_ROOM: tonic::Code = tonic::Code::ResourceExhausted;
const NO_SUCH_METHOD: &str = "no such method";

/// A method with one request and one response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
    /// Asks for the server's levels and its `ServerAddress`, and changes nothing.
    Describe = 5,
}

impl Method {
    const ALL: [Self; 5] = [Self::Append, Self::Vote, Self::PreVote, Self::Transfer, Self::Describe];

    /// The path with gRPC.
    // COMPAT(0.5.0): its servers use gRPC for a minute after a connection without a welcome. Serve only `Describe` with gRPC.
    fn path(self) -> &'static str {
        match self {
            Self::Append => "/lictor.raft.v1.Raft/Append",
            Self::Vote => "/lictor.raft.v1.Raft/Vote",
            Self::PreVote => "/lictor.raft.v1.Raft/PreVote",
            Self::Transfer => "/lictor.raft.v1.Raft/Transfer",
            Self::Describe => "/lictor.raft.v1.Raft/Describe",
        }
    }
}

/// Decodes bytes as a server does with a received message. For the fuzzer.
#[doc(hidden)]
pub fn is_readable(kind: u8, bytes: &[u8]) -> bool {
    match kind % 4 {
        0 => decode_request::<format::AppendRequest>(bytes)
            .is_ok_and(|(request, _)| service::consecutive(&request.into())),
        1 => decode_request::<format::VoteRequest>(bytes).is_ok(),
        2 => decode_request::<format::TransferRequest>(bytes).is_ok(),
        _ => decode_request::<format::SnapshotOpening>(bytes).is_ok(),
    }
}
