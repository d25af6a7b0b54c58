//! Serves a connection with HTTP/2, for every port at which the agent itself answers.
//!
//! - **A connection on which data flows is alive.** Only a silent peer gets a ping, and any progress counts as its answer (`link`).
//! - **A stream whose client takes nothing is reset**, and its response is dropped. The other streams go on (`response`).
//!
//! It uses h2 without hyper. hyper accepts only the answer to a ping, which may wait behind data, and cannot reset a stream
//! that waits for its window.

mod link;
mod request_body;
mod response;
mod stalls;
#[cfg(test)]
mod tests;

use std::{
    future::{pending, poll_fn},
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt, future::FusedFuture};
use h2::{
    Ping, PingPong, RecvStream,
    server::{Connection, SendResponse},
};
use http::{HeaderValue, Request, Response, header};
use hyper::body::Body;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{sleep, timeout},
};

use self::{link::Signs, response::Part, stalls::Queue};
pub use self::{
    link::{Link, shorten_send_queue},
    request_body::RequestBody,
};
use crate::limits::resets;

/// The most bytes of a response that wait in h2 for the socket.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// The limits of each connection of a port.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The most concurrent requests.
    pub max_streams: u32,
    /// The size limit for all headers of a request.
    pub max_header_bytes: u32,
    /// The most bytes of a request's body that arrive before they are read.
    pub stream_window_bytes: u32,
    /// The same for all requests together.
    pub connection_window_bytes: u32,
    /// A peer gets a ping after this time without a sign of life.
    pub ping_interval: Duration,
    /// The connection is closed after this further time without one.
    pub ping_limit: Duration,
    /// A stream or connection ends if its client takes nothing for this long.
    pub stall_limit: Duration,
    /// A connection without requests is closed after one to two times this duration.
    pub idle_limit: Option<Duration>,
    /// The time for the open requests of a closing connection.
    pub drain_limit: Duration,
}

/// Serves a connection until it ends, or until `closing` is ready and the open requests are answered.
///
/// Each future of `respond` gets a task, and is dropped when the client cancels. The extensions of its response are kept
/// until the last byte is written, so they can hold a lease.
pub fn serve<F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    settings: &Settings,
    closing: impl Future<Output = ()>,
    respond: impl FnMut(Request<RequestBody>) -> F,
) -> impl Future<Output = ()>
where
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Send> + Send + 'static,
{
    run(stream, settings, closing, respond).unwrap_or_else(|error| tracing::debug!(%error, "HTTP/2: connection ended"))
}

async fn run<F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    settings: &Settings,
    closing: impl Future<Output = ()>,
    mut respond: impl FnMut(Request<RequestBody>) -> F,
) -> io::Result<()>
where
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Send> + Send + 'static,
{
    let link = Link::new(stream);
    let signs = link.signs();
    let mut closing = pin!(closing.fuse());
    let handshake = timeout(settings.ping_interval + settings.ping_limit, builder(settings).handshake(link));
    let mut connection = tokio::select! {
        biased;
        connection = handshake => connection?.map_err(io::Error::other)?,
        () = closing.as_mut().then(|()| sleep(settings.drain_limit)) => return Ok(()),
    };

    let pings = connection.ping_pong().expect("nothing else takes it");
    let queue = Arc::new(Queue::new(signs.clone(), settings.stall_limit));
    let requests = AtomicU64::new(0);
    let mut start = |request: Request<RecvStream>, reply| {
        requests.fetch_add(1, Relaxed);
        tokio::spawn(response::send(respond(RequestBody::wrap(request)), reply, queue.clone()));
    };
    if !closing.is_terminated() {
        tokio::select! {
            // What has arrived is read before the peer is judged.
            biased;
            ended = accept(&mut connection, &mut start) => return ended,
            error = death(&signs, pings, settings) => return Err(error),
            () = idleness(&requests, &queue, settings.idle_limit) => {}
            () = closing => {}
        }
    }

    connection.graceful_shutdown();
    timeout(settings.drain_limit, accept(&mut connection, &mut start)).await?
}

/// Gives a response the headers that hyper adds for HTTP/1, and removes those that HTTP/2 forbids. gRPC needs neither.
pub fn complete_headers(response: &mut Response<impl Body>) {
    let length = response.body().size_hint().exact().filter(|length| *length > 0);
    let headers = response.headers_mut();
    for name in ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"] {
        headers.remove(name);
    }

    if let Some(length) = length {
        headers.entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let now = || HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())).expect("a date is ASCII");
    headers.entry(header::DATE).or_insert_with(now);
}

fn builder(settings: &Settings) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(settings.max_streams)
        .max_pending_accept_reset_streams(settings.max_streams as usize)
        .max_local_error_reset_streams(Some(resets::MAX_ERRORS))
        .max_header_list_size(settings.max_header_bytes)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .initial_window_size(settings.stream_window_bytes)
        .initial_connection_window_size(settings.connection_window_bytes);
    builder
}

/// Reads and writes the connection until it ends, and starts its requests.
async fn accept(
    connection: &mut Connection<impl AsyncRead + AsyncWrite + Unpin, Part>,
    start: &mut impl FnMut(Request<RecvStream>, SendResponse<Part>),
) -> io::Result<()> {
    while let Some(accepted) = connection.accept().await {
        let (request, reply) = accepted.map_err(io::Error::other)?;
        start(request, reply);
    }
    Ok(())
}

/// Returns when the peer is silent despite a ping, or reads nothing.
async fn death(signs: &Signs, mut pings: PingPong, settings: &Settings) -> io::Error {
    loop {
        if signs.is_blocked_for(settings.stall_limit) {
            return io::Error::new(io::ErrorKind::TimedOut, "the peer reads nothing");
        }
        let last_sign = signs.last();
        let until_ping = settings.ping_interval.saturating_sub(last_sign.elapsed());
        if !until_ping.is_zero() {
            sleep(until_ping.min(settings.stall_limit)).await;
            continue;
        }

        // Fails while the previous ping is on its way, which is as good.
        drop(pings.send_ping(Ping::opaque()));
        match timeout(settings.ping_limit, poll_fn(|cx| pings.poll_pong(cx))).await {
            Ok(Err(closed)) => return io::Error::other(closed),
            Err(_) if signs.last() == last_sign => {
                return io::Error::new(io::ErrorKind::TimedOut, "the peer does not answer a ping");
            }
            Ok(Ok(_)) | Err(_) => {}
        }
    }
}

/// Returns when no request was open for the whole limit. Each open one has a reference to the queue.
async fn idleness(requests: &AtomicU64, queue: &Arc<Queue>, limit: Option<Duration>) {
    let Some(limit) = limit else { return pending().await };
    loop {
        let before = requests.load(Relaxed);
        let has_open_request = Arc::strong_count(queue) > 1;
        sleep(limit).await;
        if !has_open_request && requests.load(Relaxed) == before {
            return;
        }
    }
}
