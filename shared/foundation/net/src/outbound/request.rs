//! The HTTP client: sends one HTTP/1.1 request on a new connection. Errors have the wording of Go's client, which people
//! search for: `Get "http://127.0.0.1:80/": dial tcp 127.0.0.1:80: connect: connection refused`.

use std::{
    error::Error,
    fmt::{self, Display},
    io, iter,
    pin::Pin,
};

use bytes::Bytes;
use http::{
    HeaderMap, Method, Request, Response,
    header::{AUTHORIZATION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING},
};
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper_util::rt::TokioIo;
use lictor_base::reason::system_reason;

use super::{HttpUrl, Outbound, Protocol, Stream, Trust};

impl Outbound {
    /// Sends a request. A user in the URL is sent as Basic authorization unless `headers` contain another one. The
    /// caller must read the response's body and limit its size.
    ///
    /// # Errors
    /// A message that contains the URL without its password.
    // Not `async`, and therefore not compiled again, with an HTTP client, in every crate that calls it.
    pub fn request<'a>(
        &'a self,
        method: &'a Method,
        url: &'a HttpUrl,
        headers: &'a HeaderMap,
        body: Bytes,
        trust: Trust<'a>,
    ) -> Pin<Box<dyn Future<Output = Result<Response<Incoming>, String>> + Send + 'a>> {
        Box::pin(self.send(method, url, headers, body, trust))
    }

    async fn send(
        &self,
        method: &Method,
        url: &HttpUrl,
        headers: &HeaderMap,
        body: Bytes,
        trust: Trust<'_>,
    ) -> Result<Response<Incoming>, String> {
        let failed = |error: &dyn Display| request_error(method, url, error);
        let tls = url.is_secured().then_some(Protocol::Http1);
        let stream = self.open(url.host(), url.port(), tls, trust).await.map_err(|error| failed(&error))?;
        let request = Request::builder().method(method).uri(url.target()).body(Full::new(body));
        let mut request = request.map_err(|error| failed(&error))?;
        *request.headers_mut() = headers.clone();
        // These headers are derived from the body.
        request.headers_mut().remove(CONTENT_LENGTH);
        request.headers_mut().remove(TRANSFER_ENCODING);
        for (name, value) in [(HOST, url.host_header()), (AUTHORIZATION, url.authorization())] {
            if let Some(value) = value {
                request.headers_mut().entry(name).or_insert(value);
            }
        }
        exchange(stream, request).await.map_err(|error| failed(&error))
    }
}

/// Sends a request on a new connection, which ends when the response's body was read or dropped.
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
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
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

impl Display for TransferError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error: &(dyn Error + 'static) = &*self.0;
        if error.downcast_ref::<hyper::Error>().is_some_and(|error| error.is_incomplete_message() || error.is_closed())
        {
            return formatter.write_str("EOF");
        }
        let innermost = iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
        match innermost.downcast_ref::<io::Error>() {
            // With TLS.
            Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => formatter.write_str("EOF"),
            Some(error) => formatter.write_str(&system_reason(error)),
            None => write!(formatter, "{innermost}"),
        }
    }
}

impl Error for TransferError {}

/// The message of Go's client for a failed request.
pub fn request_error(method: &Method, url: &dyn Display, reason: &dyn Display) -> String {
    let (first, rest) = method.as_str().split_at(1);
    format!("{first}{} {:?}: {reason}", rest.to_ascii_lowercase(), url.to_string())
}

/// The message of Go's client for a request that timed out.
pub fn request_timeout(method: &Method, url: &dyn Display) -> String {
    request_error(method, url, &"context deadline exceeded (Client.Timeout exceeded while awaiting headers)")
}
