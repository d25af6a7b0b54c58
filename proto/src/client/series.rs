//! Sends consecutive calls of a method as the messages of one stream, which costs half as much as a call for each.
//!
//! A stream has one request in progress, so a caller that gives up ends it. It lasts only [`LIFETIME`], because the server checks the
//! node's token and position from its beginning, and because an idle node should hold nothing. Single calls and traced ones stay unary.

use std::{mem, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use lictor_registry::lineage::EpochId;
use lictor_telemetry::traces;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{ServerChannel, registry};
use crate::internal::{BarrierReply, BarrierRequest, WriteReply, WriteRequest};

/// A call opens a stream if it follows the previous reply within this time.
const GAP: Duration = Duration::from_millis(50);
const LIFETIME: Duration = Duration::from_secs(1);

type Call<T> = BoxFuture<'static, Result<Response<T>, Status>>;

/// The request of a method that exists in both forms.
pub(super) trait Method: Sized + Send + 'static {
    type Reply: Send + 'static;

    fn call(channel: ServerChannel, request: Request<Self>) -> Call<Self::Reply>;

    fn open(channel: ServerChannel, requests: Request<ReceiverStream<Self>>) -> Call<Streaming<Self::Reply>>;
}

/// The calls of one method at one server.
pub(super) struct Series<M: Method> {
    channel: ServerChannel,
    last_call: Arc<Mutex<LastCall<M>>>,
}

enum LastCall<M: Method> {
    /// Also while a call is in progress, and after a failure.
    None,
    Ended(Instant),
    LeftOpen(Box<OpenStream<M>>),
}

struct OpenStream<M: Method> {
    requests: mpsc::Sender<M>,
    replies: Streaming<M::Reply>,
    expiry: Instant,
    /// The epoch of the view whose lineage the server has checked.
    epoch: Option<EpochId>,
}

impl<M: Method> Series<M> {
    pub fn new(channel: ServerChannel) -> Self {
        Self { channel, last_call: Arc::new(Mutex::new(LastCall::None)) }
    }

    /// `head` returns the metadata for a new call or stream.
    pub async fn call(&self, message: M, head: impl FnOnce() -> Request<()>) -> Result<M::Reply, Status> {
        let last_call = mem::replace(&mut *self.last_call.lock(), LastCall::None);
        let stream = match last_call {
            _ if traces::current().is_some() => None,
            LastCall::LeftOpen(mut stream) => stream.is_usable(self.channel.epoch()).then_some(stream),
            LastCall::Ended(at) if at.elapsed() < GAP => {
                return self.receive(Box::pin(self.open(message, head())).await?).await;
            }
            LastCall::Ended(_) | LastCall::None => None,
        };
        let Some(stream) = stream else { return self.call_alone(head().map(|()| message)).await };

        // The queue is empty. If the stream has just ended, its replies have the reason.
        let _ = stream.requests.try_send(message);
        self.receive(stream).await
    }

    async fn call_alone(&self, request: Request<M>) -> Result<M::Reply, Status> {
        let reply = M::call(self.channel.clone(), request).await?.into_inner();
        let mut last_call = self.last_call.lock();
        if !matches!(*last_call, LastCall::LeftOpen(_)) {
            *last_call = LastCall::Ended(Instant::now());
        }
        Ok(reply)
    }

    async fn open(&self, first: M, head: Request<()>) -> Result<Box<OpenStream<M>>, Status> {
        let epoch = self.channel.epoch();
        let (requests, outgoing) = mpsc::channel(1);
        // Cannot fail: the queue is empty.
        let _ = requests.try_send(first);
        let replies = M::open(self.channel.clone(), head.map(|()| outgoing.into())).await?.into_inner();

        let expiry = Instant::now() + LIFETIME;
        let last_call = self.last_call.clone();
        tokio::spawn(async move {
            sleep_until(expiry).await;
            let mut last_call = last_call.lock();
            if matches!(&*last_call, LastCall::LeftOpen(stream) if stream.expiry <= expiry) {
                *last_call = LastCall::None;
            }
        });
        Ok(Box::new(OpenStream { requests, replies, expiry, epoch }))
    }

    async fn receive(&self, mut stream: Box<OpenStream<M>>) -> Result<M::Reply, Status> {
        let reply = stream.replies.message().await?;
        let reply = reply.ok_or_else(|| Status::unavailable("the stream has ended without a reply"))?;

        let mut last_call = self.last_call.lock();
        let now = Instant::now();
        *last_call = if now < stream.expiry { LastCall::LeftOpen(stream) } else { LastCall::Ended(now) };
        Ok(reply)
    }
}

impl<M: Method> OpenStream<M> {
    /// A request on a stream that has ended would have an unknown outcome.
    fn is_usable(&mut self, epoch: Option<EpochId>) -> bool {
        self.epoch == epoch && self.replies.message().now_or_never().is_none()
    }
}

impl Method for WriteRequest {
    type Reply = WriteReply;

    fn call(channel: ServerChannel, request: Request<Self>) -> Call<WriteReply> {
        Box::pin(async { registry(channel).write(request).await })
    }

    fn open(channel: ServerChannel, requests: Request<ReceiverStream<Self>>) -> Call<Streaming<WriteReply>> {
        Box::pin(async { registry(channel).write_series(requests).await })
    }
}

impl Method for BarrierRequest {
    type Reply = BarrierReply;

    fn call(channel: ServerChannel, request: Request<Self>) -> Call<BarrierReply> {
        Box::pin(async { registry(channel).barrier(request).await })
    }

    fn open(channel: ServerChannel, requests: Request<ReceiverStream<Self>>) -> Call<Streaming<BarrierReply>> {
        Box::pin(async { registry(channel).barrier_series(requests).await })
    }
}
