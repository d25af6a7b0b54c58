//! Serves a connection with HTTP/2, which clients may choose on the HTTPS port. Prometheus needs it: it keeps a blocking query
//! open for each service.

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use futures_util::future::{Either, FutureExt, ready};
use http::{HeaderValue, Method, Request, Response, header};
use lictor_net::{
    http2::{self, RequestBody, Settings},
    limits::{Claimant, Paced},
};

use super::{DRAIN_TIMEOUT, HEAD_BYTES, IDLE_TIMEOUT, Server, WRITE_TIMEOUT, body::Incoming, socket::Stream};
use crate::{
    Failure,
    answer::{Answer, Body},
};

/// The most concurrent requests of a connection. Beyond it, Go's client dials once for each waiting request, and would
/// exceed the limit on its connections.
const STREAMS: u32 = 8192;
/// The most bytes of a request's body that arrive before they are read.
pub(super) const STREAM_WINDOW_BYTES: u32 = 256 * 1024;

/// The limits of each connection.
pub(super) const SETTINGS: Settings = Settings {
    max_streams: STREAMS,
    max_header_bytes: HEAD_BYTES as u32,
    stream_window_bytes: STREAM_WINDOW_BYTES,
    // h2 closes a connection that has one unread small frame for each 512 bytes of its window, so every stream needs that much.
    connection_window_bytes: STREAMS * 512,
    ping_interval: IDLE_TIMEOUT,
    ping_limit: WRITE_TIMEOUT,
    stall_limit: WRITE_TIMEOUT,
    idle_limit: Some(IDLE_TIMEOUT),
    drain_limit: DRAIN_TIMEOUT,
};

/// Serves a connection until it ends.
pub(super) async fn serve(server: Arc<Server>, mut stream: Stream, peer: Option<IpAddr>) {
    if let Stream::Right(secured) = &mut stream
        && let Some(socket) = secured.socket_mut()
    {
        http2::shorten_send_queue(socket);
    }
    let respond = |request| admit(&server, request, peer);
    http2::serve(Paced::new(stream), &SETTINGS, server.stopping.cancelled(), respond).await;
}

/// Counts a request before it gets a task, so that a refused one holds almost nothing.
fn admit(
    server: &Arc<Server>,
    request: Request<RequestBody>,
    peer: Option<IpAddr>,
) -> impl Future<Output = Response<Body>> + use<> {
    let is_head = request.method() == Method::HEAD;
    let (lease, response) = match server.context.memory.stream(Claimant::client(peer), &request) {
        Ok(lease) => (Some(lease), Either::Left(Box::pin(respond(server.clone(), request, peer)))),
        Err(exhausted) => {
            let refusal = Answer::from(Failure::from(exhausted)).into_response(false);
            (server.context.connection_limiter.stream_refusal(peer), Either::Right(ready(refusal)))
        }
    };

    response.map(move |mut response| {
        // For HTTP/1, hyper drops the body itself. Without a lease, no body may wait for the client.
        if is_head || lease.is_none() {
            *response.body_mut() = Body::Left(Bytes::new().into());
        }
        http2::complete_headers(&mut response);
        response.extensions_mut().insert(Arc::new(lease));
        response
    })
}

async fn respond(server: Arc<Server>, mut request: Request<RequestBody>, peer: Option<IpAddr>) -> Response<Body> {
    if let Some(host) = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().entry(header::HOST).or_insert(host);
    }
    server.handle_request(request.map(Incoming::Right), peer, true).await
}
