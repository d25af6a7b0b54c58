//! Copies bytes between two connections.
//!
//! Each direction ends separately, so a peer that has closed its sending side still gets its response. Any other end reaches both peers
//! as a reset, so that neither takes its data for complete.

use std::io;

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use lictor_net::outbound::Stream;
use tokio::io::{copy_bidirectional_with_sizes, join};

use crate::{Socket, early_response::LateWriteErrors};

/// The buffer of each direction.
const BUFFER_BYTES: usize = 32 << 10;

/// One side of a relay.
pub type Side = Box<dyn Stream>;

/// A connection without HTTP. It is reset if it is dropped.
pub fn raw(socket: Socket) -> Side {
    socket.reset_unless_shut_down();
    Box::new(socket)
}

/// An HTTP/1 connection that has switched its protocol. hyper may have read the first bytes of the new one.
pub fn upgraded(connection: Upgraded, socket: Socket) -> Side {
    Box::new(join(TokioIo::new(connection), raw(socket)))
}

/// Returns when both directions have ended, or one has failed.
pub async fn copy(one: Side, other: Side) -> io::Result<()> {
    let mut one = LateWriteErrors::new(one);
    let mut other = LateWriteErrors::new(other);
    copy_bidirectional_with_sizes(&mut one, &mut other, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}
