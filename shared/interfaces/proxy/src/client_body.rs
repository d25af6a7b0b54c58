//! The body of a request, as its client sends it. It ends with an error unless it is complete.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Request, Version};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{
    BoxError,
    client::{LINGER_LIMIT, LINGER_PAUSE},
    headers,
};

pub(crate) struct ClientBody {
    /// `None` after its end.
    body: Option<Incoming>,
    /// Until it is cancelled, an unread rest is discarded. Otherwise a reset follows the response, and curl drops a refusal.
    pub lingering: Option<CancellationToken>,
}

impl ClientBody {
    pub fn wrap(request: Request<Incoming>) -> Request<Self> {
        let is_stream = request.version() == Version::HTTP_2;
        let lingering = (is_stream && !headers::is_grpc(&request)).then(CancellationToken::new);
        request.map(|body| Self { body: Some(body), lingering })
    }
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx)?);
        if !frame.as_ref().is_some_and(Frame::is_data) {
            this.body = None;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for ClientBody {
    fn drop(&mut self) {
        if let Some(body) = self.body.take_if(|body| !body.is_end_stream())
            && let Some(lingering) = self.lingering.take()
        {
            tokio::spawn(lingering.run_until_cancelled_owned(discard(body)));
        }
    }
}

async fn discard(mut body: Incoming) {
    let discarding = async { while let Ok(Some(Ok(_))) = timeout(LINGER_PAUSE, body.frame()).await {} };
    timeout(LINGER_LIMIT, discarding).await.unwrap_or_default();
}
