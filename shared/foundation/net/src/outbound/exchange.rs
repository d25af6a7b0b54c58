//! Sends one request on an open connection, with HTTP/1.1 or HTTP/2.

use std::{
    error::Error,
    fmt::{self, Display},
    io, iter,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use http::{Method, Request, Response, header::CONTENT_LENGTH};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    body::{Body, Incoming},
    client::conn::{http1, http2},
    rt::Executor,
};
use hyper_util::rt::TokioIo;
use lictor_base::reason::system_reason;
use lictor_sys::sockets::is_reset;
use smol_str::SmolStr;
use tokio_util::sync::CancellationToken;

use super::{Stream, lenient::LenientStream};
use crate::limits::resets;

/// Maximum number of headers in a response.
const HEADERS_MAX: usize = 2000;
/// Maximum size of a response's head, in bytes.
const HEAD_BYTES_MAX: u32 = 400 << 10;

type RequestBody = UnsyncBoxBody<Bytes, io::Error>;

/// A request's extension that capitalizes the names of its headers, as in `Content-Type`. The listed names are sent as they are.
#[derive(Clone, Default)]
pub(super) struct Capitalized(pub(super) Vec<SmolStr>);

/// Sends a request with HTTP/1.1 on a new connection, which ends when the response's body was read or dropped.
///
/// # Errors
/// The connection breaks, or the response is not HTTP.
pub async fn exchange<B>(
    stream: impl Stream + 'static,
    request: Request<B>,
) -> Result<Response<Incoming>, TransferError>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    exchange_boxed(Box::new(stream), request.map(|body| body.map_err(io::Error::other).boxed_unsync())).await
}

/// With one type of stream and body, hyper's client is compiled once.
fn exchange_boxed(
    stream: Box<dyn Stream>,
    mut request: Request<RequestBody>,
) -> BoxFuture<'static, Result<Response<Incoming>, TransferError>> {
    Box::pin(async move {
        // Servers respond with 411 otherwise (RFC 9110, section 8.6).
        if request.body().is_end_stream() && [Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
            request.headers_mut().insert(CONTENT_LENGTH, 0.into());
        }

        let capitalized = request.extensions_mut().remove::<Capitalized>();
        let (mut sender, connection) = http1::Builder::new()
            .title_case_headers(capitalized.is_some())
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .max_headers(HEADERS_MAX)
            .max_header_size(HEAD_BYTES_MAX as usize)
            .handshake(TokioIo::new(LenientStream::new(stream, capitalized.unwrap_or_default().0)))
            .await?;

        let tasks = ConnectionTasks::default();
        let response = sender.send_request(request);
        tasks.execute(connection.with_upgrades());
        tasks.await_response(response).await
    })
}

/// As [`exchange`], with HTTP/2. The request has an absolute URL.
pub(super) async fn exchange_http2(
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, TransferError> {
    let tasks = ConnectionTasks::default();
    let (mut sender, connection) = http2::Builder::new(tasks.clone())
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_concurrent_reset_streams(resets::REMEMBERED)
        .reset_stream_duration(resets::REMEMBERED_FOR)
        .max_local_error_reset_streams(resets::MAX_ERRORS)
        .handshake(TokioIo::new(stream))
        .await?;

    let response = sender.send_request(request);
    tasks.execute(connection);
    tasks.await_response(response).await
}

/// The tasks that drive one connection.
#[derive(Clone, Default)]
struct ConnectionTasks(CancellationToken);

impl ConnectionTasks {
    /// Ends the tasks if there is no response, or if the caller stops waiting for it.
    async fn await_response(
        self,
        response: impl Future<Output = hyper::Result<Response<Incoming>>>,
    ) -> Result<Response<Incoming>, TransferError> {
        let guard = self.0.drop_guard();
        let response = response.await?;
        guard.disarm();
        Ok(response)
    }
}

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for ConnectionTasks {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task.map(drop).boxed()));
    }
}

/// Why a request or a body was not transferred. `Display` gives the innermost cause, or `EOF` if the peer has closed the
/// connection too early.
#[derive(Debug)]
pub struct TransferError(pub Box<dyn Error + Send + Sync>);

impl From<hyper::Error> for TransferError {
    fn from(error: hyper::Error) -> Self {
        Self(error.into())
    }
}

impl TransferError {
    /// Whether the peer has closed or reset the connection.
    pub fn is_disconnect(&self) -> bool {
        self.is_early_end() || self.io_error().is_some_and(is_reset)
    }

    fn is_early_end(&self) -> bool {
        let in_http = self
            .0
            .downcast_ref::<hyper::Error>()
            .is_some_and(|error| error.is_incomplete_message() || error.is_closed());
        in_http || self.io_error().is_some_and(|error| error.kind() == io::ErrorKind::UnexpectedEof)
    }

    fn io_error(&self) -> Option<&io::Error> {
        self.innermost().downcast_ref()
    }

    fn innermost(&self) -> &(dyn Error + 'static) {
        let error: &(dyn Error + 'static) = &*self.0;
        iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error)
    }
}

impl Display for TransferError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.io_error() {
            _ if self.is_early_end() => formatter.write_str("EOF"),
            Some(error) => formatter.write_str(&system_reason(error)),
            None => write!(formatter, "{}", self.innermost()),
        }
    }
}

impl Error for TransferError {}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_response_may_precede_the_request_and_the_end_of_the_connection() {
        for (is_closed, body_bytes) in [(false, 0), (true, 0), (false, 100_000), (true, 100_000)] {
            let (ours, mut theirs) = duplex(1024);
            theirs.write_all(b"HTTP/1.1 202 Accepted\r\n\r\n").await.unwrap();
            let _open = (!is_closed).then_some(theirs);

            let request = Request::post("/").body(Full::new(Bytes::from(vec![0; body_bytes]))).unwrap();
            assert_eq!(exchange(ours, request).await.unwrap().status(), 202);
        }
    }

    #[tokio::test]
    async fn a_closed_connection_without_a_response_is_an_error() {
        let (ours, _) = duplex(1024);
        let error = exchange(ours, Request::new(Full::new(Bytes::new()))).await.unwrap_err();
        assert_eq!(error.to_string(), "EOF");
    }
}
