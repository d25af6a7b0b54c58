//! The limits on reset streams, for every HTTP/2 client and server of a node.
//!
//! **A client may cancel as many streams as it may open, and its other streams go on.** h2 has three limits that could end the connection:
//!
//! | h2 counts | limit |
//! |---|---|
//! | streams that this side has reset, and whose late frames it ignores | [`REMEMBERED`] at a client. A server has twice its limit of streams for five seconds |
//! | streams that a client has reset before the server has seen them | the server's limit of streams: all deadlines can pass while the process is paused |
//! | streams with errors of the peer, including late frames of a forgotten stream | [`MAX_ERRORS`] |
//!
//! `lictor-client` links no code of a node, and has the same values.

use std::time::Duration;

/// The oldest one makes room for a further one. Each takes about 400 bytes.
pub const REMEMBERED: usize = 4096;
/// On a narrow link, late frames wait behind all that the peer has sent before.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// In the lifetime of a connection. Without a limit, the resets for a peer that does not read would fill the memory.
pub const MAX_ERRORS: usize = 1024;

/// A client with these limits. It accepts no pushed streams.
pub fn http2_client() -> h2::client::Builder {
    let mut builder = h2::client::Builder::new();
    builder
        .enable_push(false)
        .max_concurrent_reset_streams(REMEMBERED)
        .reset_stream_duration(REMEMBERED_FOR)
        .max_local_error_reset_streams(Some(MAX_ERRORS));
    builder
}
