//! The bytes that Raft stores and sends: Lictor's own types, encoded with postcard, and their conversions to openraft's.
//!
//! Postcard has no tags, so the order of fields and variants is the format, and must never change. `tests` has recorded bytes.
//! A message can grow only at its end, because a reader ignores trailing bytes.
//!
//! Only the commands in log entries and the records in snapshots are protobuf, so that the stored format can evolve.

mod envelope;
mod messages;
mod records;
#[cfg(test)]
mod tests;

pub(super) use self::{
    envelope::{
        DecodeError, LevelClaim, Sender, Stamp, Trailer, decode_request, decode_response, decode_target,
        encode_request, encode_response,
    },
    messages::{
        AppendRequest, AppendResponse, SnapshotOpening, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
    },
    records::{Entry, LogId, SnapshotMeta, Vote},
};
