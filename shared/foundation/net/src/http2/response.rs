//! Sends a response. h2 gets only the bytes for which the client has opened its windows, so all others stay here, where they
//! can be dropped.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes};
use h2::{Reason, SendStream, server::SendResponse};
use http::{Extensions, Response};
use hyper::body::Body;
use tokio::time::timeout;

use super::stalls::Queue;

/// The most bytes for which a stream asks at a time: one frame, so that streams take turns.
const PART_BYTES: usize = 16 << 10;

/// A response that is not completely written. Its task has one reference, and each unwritten part another.
struct Unwritten {
    queue: Arc<Queue>,
    _extensions: Extensions,
}

/// Data of a response, until h2 has written it.
pub(super) struct Part {
    bytes: Bytes,
    _response: Arc<Unwritten>,
}

impl Buf for Part {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

/// The task of a stream. It ends early if either side resets the stream.
pub(super) async fn send<B: Body<Data = Bytes>>(
    response: impl Future<Output = Response<B>>,
    mut reply: SendResponse<Part>,
    queue: Arc<Queue>,
) {
    let (mut head, body) = tokio::select! {
        biased;
        response = response => response.into_parts(),
        _ = poll_fn(|cx| reply.poll_reset(cx)) => return,
    };

    let extensions = std::mem::take(&mut head.extensions);
    let stream = match reply.send_response(Response::from_parts(head, ()), body.is_end_stream()) {
        Ok(_) if body.is_end_stream() => return,
        Ok(stream) => stream,
        Err(_) => return reply.send_reset(Reason::INTERNAL_ERROR),
    };

    let mut sender = Sender { stream, response: Arc::new(Unwritten { queue, _extensions: extensions }) };
    if let Err(error) = sender.send_body(body).await {
        tracing::debug!(%error, "response not sent completely");
        sender.stream.send_reset(error.reason().unwrap_or(Reason::INTERNAL_ERROR));
    }
}

struct Sender {
    stream: SendStream<Part>,
    response: Arc<Unwritten>,
}

impl Sender {
    async fn send_body(&mut self, body: impl Body<Data = Bytes>) -> Result<(), h2::Error> {
        let mut body = pin!(body);
        loop {
            let next = poll_fn(|cx| match body.as_mut().poll_frame(cx) {
                Poll::Ready(frame) => Poll::Ready(frame.transpose().map_err(|_| Reason::INTERNAL_ERROR.into())),
                Poll::Pending => self.stream.poll_reset(cx).map(|reason| Err(h2::Error::from(reason?))),
            });
            let Some(frame) = next.await? else { return self.send_part(Bytes::new(), true) };
            let mut data = match frame.into_data() {
                Ok(data) => data,
                Err(trailers) => return self.stream.send_trailers(trailers.into_trailers().unwrap_or_default()),
            };

            let is_last_frame = body.is_end_stream();
            while !data.is_empty() {
                let room = self.room(data.len().min(PART_BYTES)).await?;
                let part = if room < data.len() { data.split_to(room) } else { std::mem::take(&mut data) };
                if is_last_frame && data.is_empty() {
                    return self.send_part(part, true);
                }
                self.send_part(part, false)?;
            }
        }
    }

    fn send_part(&mut self, bytes: Bytes, is_last: bool) -> Result<(), h2::Error> {
        self.stream.send_data(Part { bytes, _response: self.response.clone() }, is_last)
    }

    /// Waits until the stream may send at least one of the `wanted` bytes, and returns how many.
    async fn room(&mut self, wanted: usize) -> Result<usize, h2::Error> {
        let Self { stream, response } = self;
        let ticket = response.queue.ticket();
        stream.reserve_capacity(wanted);

        let mut room = stream.capacity();
        if room == 0 {
            let mut wait = response.queue.wait();
            room = loop {
                if let Ok(room) = timeout(wait.period(), poll_fn(|cx| poll_room(stream, cx))).await {
                    break room?;
                }
                let has_unwritten_parts = Arc::strong_count(response) > 1;
                if wait.is_stalled(has_unwritten_parts) {
                    // gRPC clients report this reason as `RESOURCE_EXHAUSTED`.
                    return Err(Reason::ENHANCE_YOUR_CALM.into());
                }
            };
        }
        response.queue.note_served(ticket);
        Ok(room)
    }
}

fn poll_room(stream: &mut SendStream<Part>, cx: &mut Context<'_>) -> Poll<Result<usize, h2::Error>> {
    loop {
        match ready!(stream.poll_capacity(cx)?) {
            Some(0) => {}
            Some(room) => return Poll::Ready(Ok(room)),
            None => return Poll::Ready(Err(Reason::CANCEL.into())),
        }
    }
}
