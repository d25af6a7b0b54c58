//! The body of a response. It is streamed, and holds what its request uses until it ends.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::Reason;
use http::{HeaderMap, HeaderName, Response};
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, SizeHint};
use lictor_telemetry::metrics::proxy::ErrorSource;
use tokio::time::{Sleep, sleep_until};

use crate::{
    BoxError,
    call::Call,
    client::OpenRequest,
    failure::Failure,
    headers,
    pool::{Connection, InstanceBody, reset_reason},
};

pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// gRPC's equivalents of the statuses from 500: `UNKNOWN`, `DEADLINE_EXCEEDED`, `UNIMPLEMENTED`, `INTERNAL`,
/// `UNAVAILABLE` and `DATA_LOSS`.
const GRPC_SERVER_ERRORS: [&str; 6] = ["2", "4", "12", "13", "14", "15"];

/// The proxy's own text, or the body from an instance.
pub(crate) type ResponseBody = Either<Full<Bytes>, Box<Download>>;

pub(crate) fn text(text: String) -> ResponseBody {
    Either::Left(text.into())
}

pub(crate) struct Download {
    body: InstanceBody,
    /// Whether a failure becomes a status in trailers.
    is_grpc: bool,
    /// The error for the next poll.
    error: Option<BoxError>,
    call: Call,
    /// `None` only while it is dropped.
    connection: Option<Connection>,
    deadline: Option<Pin<Box<Sleep>>>,
    _open: OpenRequest,
}

impl Download {
    pub fn begin(
        response: Response<InstanceBody>,
        is_grpc_call: bool,
        mut call: Call,
        connection: Connection,
        open: OpenRequest,
    ) -> Response<ResponseBody> {
        if response.status().is_server_error() || has_grpc_error(response.headers()) {
            call.count_error(ErrorSource::Instance);
        }
        let deadline = call.deadline().map(|deadline| Box::pin(sleep_until(deadline)));
        let is_grpc = is_grpc_call && headers::has_grpc_type(response.headers());
        let connection = Some(connection);
        response.map(|body| {
            Either::Right(Box::new(Self { body, is_grpc, error: None, call, connection, deadline, _open: open }))
        })
    }

    fn poll_instance(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let name = &self.call.route.name;
        if self.deadline.as_mut().is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Some(Err(Failure::Timeout(name.clone()))));
        }
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        frame.map_err(|cause| Failure::NoResponse { name: name.clone(), cause, reasons: String::new() })
    }
}

/// hyper resets the client's stream with the code of this error, or else with INTERNAL_ERROR.
fn body_error(failure: Failure) -> BoxError {
    let Failure::NoResponse { cause, .. } = &failure else { return failure.into() };
    match reset_reason(cause) {
        // Clients would take the response for complete, or the request for unprocessed.
        None | Some(Reason::NO_ERROR | Reason::REFUSED_STREAM) => failure.into(),
        Some(reason) => h2::Error::from(reason).into(),
    }
}

fn has_grpc_error(headers: &HeaderMap) -> bool {
    headers.get(GRPC_STATUS).is_some_and(|status| GRPC_SERVER_ERRORS.iter().any(|error| status == error))
}

impl Body for Download {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(error) = self.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        let frame = match ready!(self.poll_instance(cx)) {
            None => return Poll::Ready(None),
            Some(Ok(frame)) => frame,
            Some(Err(failure)) if self.is_grpc => Frame::trailers(failure.grpc_trailers()),
            Some(Err(failure)) => {
                self.call.count_error(ErrorSource::Instance);
                // hyper first has to send what it has buffered. Without the head, a client might repeat its request.
                self.error = Some(body_error(failure));
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        };
        if frame.trailers_ref().is_some_and(has_grpc_error) {
            self.call.count_error(ErrorSource::Instance);
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.error.is_none() && self.body.is_end_stream()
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
