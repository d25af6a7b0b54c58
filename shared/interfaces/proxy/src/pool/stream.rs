//! One request and its response on an HTTP/2 connection to an instance.
//!
//! It uses h2 without hyper, whose client drops `100 Continue`, and cannot cancel a stalled upload after the
//! response has begun.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use http::{Method, Request, Response, StatusCode, header::CONTENT_LENGTH};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use tokio_util::sync::CancellationToken;

use super::{Unanswered, http2::Slot};
use crate::{BoxError, upload::UploadBody};

pub(super) async fn send(slot: &Arc<Slot>, request: Request<UploadBody>) -> Result<Response<StreamBody>, Unanswered> {
    let (head, body) = request.into_parts();
    let is_head = head.method == Method::HEAD;
    let approval = body.approval();
    let has_body = !body.is_end_stream();
    let opened = slot.sender().send_request(Request::from_parts(head, ()), !has_body);
    let (mut response, sending) = opened.map_err(|error| Unanswered::NotProcessed(error.into()))?;

    let interest = Interest { slot: slot.clone(), cancellation: CancellationToken::new(), is_satisfied: false };
    if has_body {
        tokio::spawn(upload(body, sending, slot.clone(), interest.cancellation.clone()));
    }
    while let Some(approval) = &approval
        && let Some(Ok(interim)) = poll_fn(|cx| response.poll_informational(cx)).await
    {
        if interim.status() == StatusCode::CONTINUE {
            approval.give();
        }
    }

    let response = response.await.map_err(classify)?;
    let length = response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let remaining = length.filter(|_| !is_head && response.status() != StatusCode::NOT_MODIFIED);
    Ok(response.map(|stream| StreamBody { stream, remaining, interest }))
}

/// RFC 9113, section 8.7. An orderly GOAWAY fails only the streams after its last one.
fn classify(error: h2::Error) -> Unanswered {
    let is_ignored = match error.reason() {
        Some(Reason::REFUSED_STREAM) => error.is_reset(),
        Some(Reason::NO_ERROR) => error.is_go_away(),
        _ => false,
    };
    if is_ignored && error.is_remote() {
        Unanswered::NotProcessed(error.into())
    } else {
        Unanswered::MayBeProcessed(error.into())
    }
}

/// Cancels the upload if the response is dropped before its end.
struct Interest {
    slot: Arc<Slot>,
    cancellation: CancellationToken,
    is_satisfied: bool,
}

impl Drop for Interest {
    fn drop(&mut self) {
        if !self.is_satisfied {
            self.slot.note_reset();
            self.cancellation.cancel();
        }
    }
}

/// It may outlast the response.
async fn upload(body: UploadBody, mut stream: SendStream<Bytes>, slot: Arc<Slot>, cancellation: CancellationToken) {
    let result = cancellation.run_until_cancelled(send_frames(body, &mut stream)).await;
    if !matches!(result, Some(Ok(()))) {
        slot.note_reset();
        // This has no effect on a stream that has failed already.
        stream.send_reset(Reason::CANCEL);
    }
}

/// Also succeeds if the instance wants no more.
async fn send_frames(mut body: UploadBody, stream: &mut SendStream<Bytes>) -> Result<(), BoxError> {
    loop {
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return Ok(()),
            frame = body.frame() => frame.transpose()?,
        };
        let data = match frame.map(Frame::into_data) {
            None => return Ok(stream.send_data(Bytes::new(), true)?),
            Some(Err(trailers)) => return Ok(stream.send_trailers(trailers.into_trailers().unwrap_or_default())?),
            Some(Ok(data)) if data.is_empty() => continue,
            Some(Ok(data)) => data,
        };

        // h2 would buffer any amount.
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            let Some(Ok(_)) = poll_fn(|cx| stream.poll_capacity(cx)).await else { return Ok(()) };
        }
        let is_last = body.is_end_stream();
        stream.send_data(data, is_last)?;
        if is_last {
            return Ok(());
        }
    }
}

/// The body of a response.
pub(crate) struct StreamBody {
    stream: RecvStream,
    /// In bytes, if the response has a length.
    remaining: Option<u64>,
    interest: Interest,
}

impl Body for StreamBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        match ready!(self.stream.poll_data(cx)) {
            Some(Ok(data)) => {
                // It fails only for a stream that has ended.
                drop(self.stream.flow_control().release_capacity(data.len()));
                self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(data.len() as u64));
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
            Some(Err(error)) => Poll::Ready(Some(Err(error))),
            None => self.stream.poll_trailers(cx).map(|trailers| Some(trailers.transpose()?.map(Frame::trailers))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_default(SizeHint::with_exact)
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        // For a client with HTTP/1, hyper does not wait for an END_STREAM after the announced length.
        self.interest.is_satisfied = self.is_end_stream() || self.remaining == Some(0);
    }
}
