//! Serves a connection with HTTP/2, which clients may choose on the HTTPS port. Prometheus needs it: it keeps a blocking query
//! open for each service.
//!
//! The requests of a connection are concurrent, so the timeouts of `timeout_stream` do not fit. A connection is closed if it
//! has had no request for some time, or if its client does not take a part of a response.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::{Either, FutureExt, ready};
use http::{HeaderValue, Method, header};
use hyper::{
    body::{Frame, Incoming, SizeHint},
    server::conn::http2::Builder,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use lictor_net::limits::{Claimant, Lease, Paced, resets};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{DRAIN_TIMEOUT, HEAD_BYTES, IDLE_TIMEOUT, Server, WRITE_TIMEOUT, socket::Stream};
use crate::{
    Failure,
    answer::{Answer, Body},
};

/// The most concurrent requests of a connection. Beyond it, Go's client dials once for each waiting request, and would
/// exceed the limit on its connections.
const STREAMS: u32 = 8192;
/// The size of the parts of a response. The client must take each within [`WRITE_TIMEOUT`].
const PART_BYTES: usize = 64 * 1024;
/// The most bytes of a request's body that arrive before they are read.
pub(super) const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The flow control window of a connection. h2 closes a connection that has one unread small frame for each 512 bytes
/// of it, so every stream needs that much.
const WINDOW_BYTES: u32 = STREAMS * 512;
/// The time between two checks of a connection's activity.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The settings of a connection.
pub(super) fn builder(max_streams: u32) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.timer(TokioTimer::new()).keep_alive_interval(IDLE_TIMEOUT).keep_alive_timeout(WRITE_TIMEOUT);
    builder
        .max_concurrent_streams(max_streams)
        .max_pending_accept_reset_streams(max_streams as usize)
        .max_local_error_reset_streams(resets::MAX_ERRORS)
        .initial_connection_window_size(WINDOW_BYTES);
    builder.initial_stream_window_size(STREAM_WINDOW_BYTES);
    builder.max_header_list_size(u32::try_from(HEAD_BYTES).unwrap_or(u32::MAX));
    builder
}

/// Serves a connection until it ends.
pub(super) async fn serve(server: Arc<Server>, stream: Stream, peer: Option<IpAddr>) {
    let stopping = server.stopping.clone();
    let activity = Activity::default();
    let of_requests = activity.clone();
    let service = service_fn(move |request| admit(&server, request, peer, of_requests.clone()));
    let connection = builder(STREAMS).serve_connection(TokioIo::new(Paced::new(stream)), service);
    tokio::pin!(connection);

    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = activity.idle_or_stalled() => None,
        () = stopping.cancelled() => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            timeout(DRAIN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "connection ended");
    }
}

/// Counts a request before it gets a task, so that a refused one holds almost nothing.
fn admit(
    server: &Arc<Server>,
    request: hyper::Request<Incoming>,
    peer: Option<IpAddr>,
    activity: Activity,
) -> impl Future<Output = Result<hyper::Response<WatchedBody>, !>> + use<> {
    let in_progress = activity.mark(false);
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
        let unsent = Some(Arc::new(activity.mark(true)));
        let request = Arc::new(OpenRequest { _in_progress: in_progress, _lease: lease });
        Ok(response.map(|body| WatchedBody { body, rest: Bytes::new(), unsent, activity, request }))
    })
}

async fn respond(
    server: Arc<Server>,
    mut request: hyper::Request<Incoming>,
    peer: Option<IpAddr>,
) -> hyper::Response<Body> {
    if let Some(host) = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().entry(header::HOST).or_insert(host);
    }
    server.handle_request(request, peer, true).await
}

/// What a request holds until the last part of its response is written.
struct OpenRequest {
    _in_progress: Mark,
    _lease: Option<Lease>,
}

/// The open requests and unsent parts of a connection.
#[derive(Clone, Default)]
struct Activity(Arc<Mutex<Marks>>);

#[derive(Default)]
struct Marks {
    /// The number of marks so far.
    count: u64,
    /// The requests in progress, and the parts that wait for the client with the time since when, by number.
    present: BTreeMap<u64, Option<Instant>>,
}

/// An entry in [`Marks::present`], until it is dropped.
struct Mark {
    activity: Activity,
    number: u64,
}

impl Activity {
    fn mark(&self, waits_for_client: bool) -> Mark {
        let mut marks = self.0.lock();
        marks.count += 1;
        let number = marks.count;
        marks.present.insert(number, waits_for_client.then(Instant::now));
        Mark { activity: self.clone(), number }
    }

    /// Returns when the connection is idle, or its client does not read.
    async fn idle_or_stalled(&self) {
        let mut count = 0;
        let mut active = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            let marks = self.0.lock();
            if marks.count != count || !marks.present.is_empty() {
                count = marks.count;
                active = Instant::now();
            }
            let is_stalled =
                marks.present.values().flatten().next().is_some_and(|since| since.elapsed() > WRITE_TIMEOUT);
            if is_stalled || active.elapsed() >= IDLE_TIMEOUT {
                return;
            }
        }
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        self.activity.0.lock().present.remove(&self.number);
    }
}

/// A part of a response, which is marked until it has been written.
struct Part {
    bytes: Bytes,
    _unsent: Arc<Mark>,
    _request: Arc<OpenRequest>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A body that is sent in marked parts.
struct WatchedBody {
    body: Body,
    /// The unsent rest of the body's last frame.
    rest: Bytes,
    /// The mark of the last part. `None` while the body waits for its own data, and not for the client.
    unsent: Option<Arc<Mark>>,
    activity: Activity,
    request: Arc<OpenRequest>,
}

impl hyper::body::Body for WatchedBody {
    type Data = Bytes;
    type Error = <Body as hyper::body::Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.unsent = None;
        if self.rest.is_empty() {
            match Pin::new(&mut self.body).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) => self.rest = frame.into_data().unwrap_or_default(),
                other => return other,
            }
        }

        let length = self.rest.len().min(PART_BYTES);
        let mark = Arc::new(self.activity.mark(true));
        self.unsent = Some(mark.clone());
        let part = Part { bytes: self.rest.split_to(length), _unsent: mark, _request: self.request.clone() };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(part)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let size = self.body.size_hint().exact();
        size.map_or_else(SizeHint::default, |size| SizeHint::with_exact(size + self.rest.len() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_when_it_is_idle_or_a_part_is_not_taken() {
        for (marks, expected) in
            [(&[][..], Some(IDLE_TIMEOUT)), (&[false], None), (&[false, true], Some(WRITE_TIMEOUT + CHECK_INTERVAL))]
        {
            let activity = Activity::default();
            let began = Instant::now();
            let _marks: Vec<Mark> = marks.iter().map(|waits| activity.mark(*waits)).collect();
            let ended = timeout(IDLE_TIMEOUT * 10, activity.idle_or_stalled()).await;
            assert_eq!(ended.ok().map(|()| began.elapsed()), expected, "{marks:?}");
        }
    }
}
