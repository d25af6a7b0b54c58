//! The body of a response. It is streamed, and holds what its request uses until it ends.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Response};
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use lictor_telemetry::metrics::proxy::ErrorSource;
use tokio::time::{Sleep, sleep_until};

use crate::{BoxError, call::Call, client::OpenRequest, pool::Connection};

pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// gRPC's equivalents of the statuses from 500: `UNKNOWN`, `DEADLINE_EXCEEDED`, `UNIMPLEMENTED`, `INTERNAL`,
/// `UNAVAILABLE` and `DATA_LOSS`.
const GRPC_SERVER_ERRORS: [&str; 6] = ["2", "4", "12", "13", "14", "15"];

/// The proxy's own text, or the body from an instance.
pub(crate) type ResponseBody = Either<Full<Bytes>, Download>;

pub(crate) fn text(text: String) -> ResponseBody {
    Either::Left(text.into())
}

pub(crate) struct Download {
    body: Incoming,
    call: Call,
    /// `None` only while it is dropped.
    connection: Option<Connection>,
    deadline: Option<Pin<Box<Sleep>>>,
    _open: OpenRequest,
}

impl Download {
    pub fn begin(
        response: Response<Incoming>,
        mut call: Call,
        connection: Connection,
        open: OpenRequest,
    ) -> Response<ResponseBody> {
        if response.status().is_server_error() || has_grpc_error(response.headers()) {
            call.count_error(ErrorSource::Instance);
        }
        let deadline = call.deadline().map(|deadline| Box::pin(sleep_until(deadline)));
        response.map(|body| Either::Right(Self { body, call, connection: Some(connection), deadline, _open: open }))
    }
}

fn has_grpc_error(headers: &HeaderMap) -> bool {
    headers.get(GRPC_STATUS).is_some_and(|status| GRPC_SERVER_ERRORS.iter().any(|error| status == error))
}

impl Body for Download {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let is_late = self.deadline.as_mut().is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready());
        let frame = match is_late {
            true => Some(Err("the response has not ended within proxy-timeout".into())),
            false => ready!(Pin::new(&mut self.body).poll_frame(cx)).map(|frame| frame.map_err(Into::into)),
        };

        let has_failed = match &frame {
            Some(Ok(frame)) => frame.trailers_ref().is_some_and(has_grpc_error),
            Some(Err(_)) => true,
            None => false,
        };
        if has_failed {
            self.call.count_error(ErrorSource::Instance);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.connection.take().into_iter().for_each(Connection::release);
    }
}
