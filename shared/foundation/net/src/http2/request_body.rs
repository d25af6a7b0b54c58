//! The body of a request, which opens the client's window as it is read.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::RecvStream;
use http::{Request, header};
use hyper::body::{Body, Frame, SizeHint};

/// The body of a request with HTTP/2.
#[derive(Debug)]
pub struct RequestBody {
    stream: RecvStream,
    /// The unread bytes according to `Content-Length`, which h2 enforces.
    remaining: Option<u64>,
}

impl RequestBody {
    pub(super) fn wrap(request: Request<RecvStream>) -> Request<Self> {
        let length = request.headers().get(header::CONTENT_LENGTH);
        let remaining = length.and_then(|length| length.to_str().ok()?.parse().ok());
        request.map(|stream| Self { stream, remaining })
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let Some(data) = ready!(self.stream.poll_data(cx)?) else {
            return self
                .stream
                .poll_trailers(cx)
                .map_ok(|trailers| trailers.map(Frame::trailers))
                .map(Result::transpose);
        };

        // Fails only for a stream that has ended.
        drop(self.stream.flow_control().release_capacity(data.len()));
        self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(data.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_default(SizeHint::with_exact)
    }
}
