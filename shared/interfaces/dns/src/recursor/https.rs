//! Queries on one connection of HTTP/2 (RFC 8484).
//!
//! The client of `hickory-resolver` is not used. It drops responses that it cannot decode, ignores `Age`, and does not tell an error
//! status from a broken connection.

use std::io;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use h2::client::SendRequest;
use http::{
    HeaderValue, Method, Request, Uri,
    header::{ACCEPT, AGE, CONTENT_LENGTH, CONTENT_TYPE},
};
use lictor_net::limits::resets::http2_client;

use super::{
    connection::{QueryError, Socket},
    question::ForwardedQuery,
    response::RawResponse,
};

const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/dns-message");
/// The most concurrent queries until the recursor has announced its limit (RFC 9113, section 6.5.2).
const INITIAL_STREAMS: usize = 100;
const MAX_HEADER_BYTES: u32 = 64 << 10;

pub(super) struct HttpsClient {
    requests: SendRequest<Bytes>,
    url: Uri,
}

impl From<h2::Error> for QueryError {
    fn from(error: h2::Error) -> Self {
        Self::Connection(io::Error::other(error))
    }
}

impl HttpsClient {
    /// Also returns the future that drives the connection.
    pub async fn new(socket: Socket, authority: &str, path: &str) -> io::Result<(Self, BoxFuture<'static, ()>)> {
        let url = format!("https://{authority}{path}").parse().map_err(io::Error::other)?;
        let mut builder = http2_client();
        builder.initial_max_send_streams(INITIAL_STREAMS).max_header_list_size(MAX_HEADER_BYTES);
        let (requests, connection) = builder.handshake(socket).await.map_err(io::Error::other)?;
        // The open queries get its error.
        Ok((Self { requests, url }, connection.map(drop).boxed()))
    }

    pub async fn ask(&self, query: &ForwardedQuery) -> Result<RawResponse, QueryError> {
        let invalid = |problem: String| QueryError::Response(io::Error::other(problem));
        let packet = query.packet(0);
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut upload) = requests.send_request(self.request(packet.len()), false)?;
        upload.send_data(packet.into(), true)?;

        let (head, mut download) = response.await?.into_parts();
        if !head.status.is_success() {
            return Err(invalid(format!("the status is {}", head.status)));
        }
        let mut body = Vec::new();
        while let Some(chunk) = download.data().await.transpose()? {
            download.flow_control().release_capacity(chunk.len())?;
            body.extend(chunk);
            if body.len() > u16::MAX.into() {
                return Err(invalid("the response is too long".into()));
            }
        }

        // The content shows whether it is a response, whatever type it is said to have.
        let received =
            RawResponse::receive(&body, 0, query).ok_or_else(|| invalid("the body is no response".into()))?;
        let mut received = received.map_err(QueryError::Response)?;
        if let Some(age) = head.headers.get(AGE).and_then(|age| age.to_str().ok()?.parse().ok()) {
            received.subtract_age(age);
        }
        Ok(received)
    }

    fn request(&self, length: usize) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        request.headers_mut().extend([
            (CONTENT_TYPE, MEDIA_TYPE),
            (ACCEPT, MEDIA_TYPE),
            (CONTENT_LENGTH, length.into()),
        ]);
        request
    }
}
