//! Raft's requests without gRPC, on their own connections to the same port. A request costs one write and one read at
//! each end, which matters for the latency of every write to the registry.
//!
//! A client begins with [`HELLO`], and the server responds with [`WELCOME`]. Then both send
//! frames: a length of four bytes (big-endian), then the number of the request, its method or the result, and the body.
//! Responses can arrive in another order than the requests. The bodies are the same as with gRPC.
//!
//! A server that is still receiving a request or working on one sends a *sign of life*: a frame with the number 0. So a client's time limit
//! measures silence, and neither a disk nor a link.
//!
//! `peer` uses gRPC only for snapshots, and to verify the claim of a server.

mod client;
mod service;
#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::LengthDelimitedCodec;

pub(super) use self::client::{DirectConnection, connect};
pub use self::service::{DirectService, is_direct};
use super::MAX_MESSAGE_BYTES;

/// The first bytes of a client. No HTTP/2 connection begins with a zero.
const HELLO: [u8; 8] = *b"\0raft/1\n";
/// The first bytes of a server.
const WELCOME: [u8; 8] = *b"\0raft/1.";
/// The length of a frame's number and of its method or result.
const HEAD_BYTES: usize = 5;
/// The number that no request has.
const SIGN_OF_LIFE: u32 = 0;
/// The body of a sign of life after a part of a leader's request.
const GOT_PART: &[u8] = b"part";

fn codec() -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder().max_frame_length(MAX_MESSAGE_BYTES + HEAD_BYTES).new_codec()
}

fn frame(number: u32, kind: u8, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(HEAD_BYTES + body.len());
    frame.put_u32(number);
    frame.put_u8(kind);
    frame.put_slice(body);
    frame.freeze()
}

/// The number, the method or result, and the body of a frame; `None` if it is too short.
fn parse(mut frame: BytesMut) -> Option<(u32, u8, Bytes)> {
    (frame.len() >= HEAD_BYTES).then(|| {
        let number = frame.get_u32();
        let kind = frame.get_u8();
        (number, kind, frame.freeze())
    })
}
