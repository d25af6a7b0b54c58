//! Splits sets and deltas into messages of limited size.

use std::iter::Peekable;

use lictor_proto::metering::{Room, SMALL_MESSAGE_BYTES};
use prost::Message;

use crate::{queue::Sender, stream::CloseReason};

/// The most bytes of a message with several rows. So only a single row can exceed the 4 MiB that gRPC clients accept by default.
pub const PART_BYTES: usize = 256 << 10;
/// The most bytes that protobuf adds to a field.
pub const FRAMING_BYTES: usize = 8;
/// The most bytes of a message without its rows.
const ENVELOPE_BYTES: usize = 64;

/// A reference to a part of a set or a delta.
pub trait Change {
    /// The most bytes that it takes in a message.
    fn bytes(&self) -> usize;
}

/// The content of one message, and the memory for it.
pub struct Chunk<C> {
    pub changes: Vec<C>,
    pub is_last: bool,
    pub room: Room,
}

/// Waits until a message can be sent, and takes the changes for it.
pub async fn next_chunk<C: Change>(
    rest: &mut Peekable<impl Iterator<Item = C>>,
    sender: &Sender<impl Message>,
) -> Result<Chunk<C>, CloseReason> {
    sender.ready().await?;

    // Small messages never wait for those of other streams. A client whose share is busy gets more of them.
    let mut limit = None;
    let mut fits = |bytes| {
        let largest = || if sender.meter.has_room(PART_BYTES) { PART_BYTES } else { SMALL_MESSAGE_BYTES };
        bytes <= SMALL_MESSAGE_BYTES || bytes <= *limit.get_or_insert_with(largest)
    };

    let mut changes = Vec::new();
    let mut bytes = ENVELOPE_BYTES;
    while let Some(change) = rest.next_if(|change| changes.is_empty() || fits(bytes + change.bytes())) {
        bytes += change.bytes();
        changes.push(change);
    }

    let is_last = rest.peek().is_none();
    // A large row waits behind those of other streams. Several rows were only taken because there was room.
    let free = if changes.len() > 1 { sender.meter.room_if_free(bytes) } else { None };
    let room = match free {
        Some(room) => room,
        None => sender.room(bytes).await?,
    };
    Ok(Chunk { changes, is_last, room })
}
