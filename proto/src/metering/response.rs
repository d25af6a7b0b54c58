//! The way of a response from its handler to the connection.
//!
//! tonic encodes all messages of a call into one buffer, which never shrinks. So large messages of streams are encoded apart,
//! and go past tonic into the body.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture};
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame};
use lictor_net::limits::keeping;
use prost::Message;
use tokio::sync::oneshot;
use tonic::{Status, body::Body};

use super::{Encoded, Meter, SMALL_MESSAGE_BYTES};

/// After this many bytes, a body waits until the connection has written them.
const UNSENT_BYTES: usize = SMALL_MESSAGE_BYTES / 2;
/// The bytes of a frame in the connection's queue, without its data.
const FRAME_BYTES: usize = 256;

/// A body that keeps its call counted until the last byte is written, and gives the connection little more than one message.
pub(super) struct MeteredBody {
    body: Body,
    meter: Meter,
    /// The bytes since the last wait.
    unsent: usize,
    /// Ends when the connection has dropped the last frame.
    written: Option<oneshot::Receiver<!>>,
}

impl MeteredBody {
    pub fn new(body: Body, meter: Meter) -> Self {
        Self { body, meter, unsent: 0, written: None }
    }

    fn frame_of(&mut self, data: Bytes) -> Frame<Bytes> {
        self.unsent += data.len() + FRAME_BYTES;
        let mut signal = None;
        if self.unsent >= UNSENT_BYTES {
            let (sender, written) = oneshot::channel();
            signal = Some(sender);
            self.written = Some(written);
            self.unsent = 0;
        }
        Frame::data(keeping(data, (self.meter.clone(), signal)))
    }

    /// Counts what tonic has encoded, or ends the call.
    fn count(&mut self, data: Bytes) -> Result<Frame<Bytes>, Status> {
        let Err(refusal) = self.meter.count_buffer(data.len()) else { return Ok(self.frame_of(data)) };
        self.body = Body::empty();
        let mut trailers = HeaderMap::new();
        refusal.add_header(&mut trailers)?;
        Ok(Frame::trailers(trailers))
    }
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(written) = &mut self.written {
            let Err(_) = ready!(written.poll_unpin(cx));
            self.written = None;
        }

        // The stream has paused for this message, and tonic has returned the small ones before it.
        if let Some(Encoded(data)) = self.meter.take_passed() {
            return Poll::Ready(Some(Ok(self.frame_of(data))));
        }
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => Poll::Ready(Some(self.count(data))),
                Err(trailers) => Poll::Ready(Some(Ok(trailers))),
            },
            Poll::Pending => match self.meter.take_passed() {
                Some(Encoded(data)) => Poll::Ready(Some(Ok(self.frame_of(data)))),
                None => Poll::Pending,
            },
            end => end,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// A stream whose large messages wait for room before they are encoded. Until then, they should only refer to shared bytes.
pub struct MeteredStream<S> {
    stream: S,
    meter: Meter,
    encoding: Option<BoxFuture<'static, Result<Encoded, Status>>>,
}

impl<S> MeteredStream<S> {
    pub fn new(stream: S, meter: Meter) -> Self {
        Self { stream, meter, encoding: None }
    }
}

impl<T, S> Stream for MeteredStream<S>
where
    T: Message + Default + 'static,
    S: Stream<Item = Result<T, Status>> + Unpin,
{
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        loop {
            if let Some(encoding) = &mut self.encoding {
                let encoded = ready!(encoding.poll_unpin(cx));
                self.encoding = None;
                return self.meter.pass(encoded?).map(Some);
            }

            let Some(message) = ready!(self.stream.poll_next_unpin(cx)?) else { return Poll::Ready(None) };
            let bytes = message.encoded_len();
            if bytes <= SMALL_MESSAGE_BYTES {
                return Poll::Ready(Some(Ok(message)));
            }
            let meter = self.meter.clone();
            self.encoding = Some(Box::pin(async move { Ok(meter.room(bytes).await?.encode(&message)) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::stream;
    use http::Request;
    use http_body_util::BodyExt;
    use lictor_net::limits::{Capacity, Claimant};
    use lictor_telemetry::metrics::ExceededLimit;
    use tonic::{
        Code,
        codec::{Codec, EncodeBody, SingleMessageCompressionOverride},
    };
    use tonic_prost::ProstCodec;

    use super::*;
    use crate::metering::{CALL_BYTES, Terms};

    const SHARE: usize = 1 << 20;

    fn call() -> (Capacity, Meter) {
        let capacity = Capacity::memory(ExceededLimit::GrpcMemory, SHARE);
        let terms = Terms {
            capacity: &capacity,
            backlog: &Arc::default(),
            claimant: Claimant::AGENT,
            waits: false,
            call_bytes: CALL_BYTES,
            max_message_bytes: 0,
            expansion: 0,
            late_refusal: Code::Aborted,
        };
        let meter = Meter::attach(&mut Request::new(Body::empty()), &terms).unwrap();
        (capacity, meter)
    }

    fn messages(lengths: &[usize]) -> impl Stream<Item = Result<Vec<u8>, Status>> + Unpin + use<> {
        stream::iter(Vec::from_iter(lengths.iter().map(|length| Ok(vec![7; *length]))))
    }

    fn encoded(messages: impl Stream<Item = Result<Vec<u8>, Status>> + Send + 'static) -> Body {
        let encoder = ProstCodec::<Vec<u8>, ()>::default().encoder();
        Body::new(EncodeBody::new_server(encoder, messages, None, SingleMessageCompressionOverride::default(), None))
    }

    #[tokio::test]
    async fn large_and_small_messages_keep_their_order() {
        let lengths = [1, 2, 100_000, 3, 200_000, 300_000, 4];
        let (_, meter) = call();
        let mut body = MeteredBody::new(encoded(MeteredStream::new(messages(&lengths), meter.clone())), meter);
        let mut sent = Vec::new();
        while let Some(frame) = body.frame().await {
            sent.extend(frame.unwrap().into_data().unwrap_or_default());
        }
        assert!(sent == encoded(messages(&lengths)).collect().await.unwrap().to_bytes());
    }

    #[tokio::test]
    async fn a_stream_holds_one_message_and_only_until_it_is_written() {
        let (capacity, meter) = call();
        let stream = MeteredStream::new(messages(&[100_000; 3]), meter.clone());
        let mut body = MeteredBody::new(encoded(stream), meter);
        for _ in 0..3 {
            let frame = body.frame().await;
            assert!(body.frame().now_or_never().is_none());
            assert_eq!(capacity.used(), CALL_BYTES + 100_004);
            drop(frame);
            assert_eq!(capacity.used(), CALL_BYTES);
        }
    }

    #[tokio::test]
    async fn a_single_response_counts_after_its_call_has_ended() {
        for (length, expected) in [(1, CALL_BYTES), (100_000, CALL_BYTES + 100_009)] {
            let (capacity, meter) = call();
            let frame = MeteredBody::new(encoded(messages(&[length])), meter).frame().await;
            assert_eq!(capacity.used(), expected);
            drop(frame);
            assert_eq!(capacity.used(), 0);
        }
    }

    #[tokio::test]
    async fn a_response_above_the_share_becomes_a_status() {
        for is_stream in [false, true] {
            let (_, meter) = call();
            let body = match is_stream {
                true => encoded(MeteredStream::new(messages(&[SHARE]), meter.clone())),
                false => encoded(messages(&[SHARE])),
            };
            let response = MeteredBody::new(body, meter).collect().await.unwrap();
            let status = Status::from_header_map(response.trailers().unwrap()).unwrap();
            assert!(status.code() == Code::Aborted && status.message().contains("request_memory_per_client"));
            assert!(response.to_bytes().is_empty());
        }
    }
}
