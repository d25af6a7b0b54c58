//! The queue between the task of a stream and its connection.
//!
//! It holds one encoded message. A task asks for room before it builds the next one, so a client that does not read makes
//! the agent hold two messages, and both count against its share.

use std::{
    marker::PhantomData,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use futures_util::Stream;
use lictor_proto::metering::{Encoded, Meter, Room, SMALL_MESSAGE_BYTES};
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use crate::stream::CloseReason;

/// Creates the queue of a call. After its last message, the call ends with `final_status`.
pub(crate) fn queue<T>(meter: Meter, final_status: Arc<OnceLock<Status>>) -> (Sender<T>, Events<T>) {
    let (queue, messages) = mpsc::channel(1);
    let events = Events { messages, meter: meter.clone(), final_status, is_over: false, kind: PhantomData };
    (Sender { queue, meter, kind: PhantomData }, events)
}

/// The stream that the connection reads.
#[derive(Debug)]
pub struct Events<T> {
    messages: mpsc::Receiver<Encoded>,
    meter: Meter,
    final_status: Arc<OnceLock<Status>>,
    is_over: bool,
    kind: PhantomData<fn() -> T>,
}

impl<T: Message + Default> Stream for Events<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        match ready!(self.messages.poll_recv(context)) {
            Some(message) => self.meter.pass(message).map(Some),
            None => {
                self.is_over = true;
                Poll::Ready(self.final_status.get().cloned().map(Err))
            }
        }
    }
}

/// The task's end of the queue. No wait has a time limit, because the connection resets a stalled stream.
#[derive(Clone)]
pub(crate) struct Sender<T> {
    queue: mpsc::Sender<Encoded>,
    pub meter: Meter,
    kind: PhantomData<fn(T)>,
}

impl<T: Message> Sender<T> {
    /// Returns when the client has gone.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }

    /// Waits until the connection has taken the previous message.
    pub async fn ready(&self) -> Result<(), CloseReason> {
        self.queue.reserve().await.map(drop).map_err(|_| CloseReason::Disconnected)
    }

    /// Waits until a message of this size can be sent.
    pub async fn room(&self, bytes: usize) -> Result<Room, CloseReason> {
        self.ready().await?;
        if bytes <= SMALL_MESSAGE_BYTES {
            return Ok(Room::default());
        }
        tokio::select! {
            room = Box::pin(self.meter.room(bytes)) => room.map_err(CloseReason::Refused),
            () = self.closed() => Err(CloseReason::Disconnected),
        }
    }

    /// Queues a message, after [`Self::ready`] or [`Self::room`].
    pub fn send_in(&self, room: Room, message: &T) -> Result<(), CloseReason> {
        self.queue.try_send(room.encode(message)).map_err(|_| CloseReason::Disconnected)
    }

    /// Sends a message that holds no memory of its own worth counting while it waits.
    pub async fn send(&self, message: T) -> Result<(), CloseReason> {
        let room = self.room(message.encoded_len()).await?;
        self.send_in(room, &message)
    }
}
