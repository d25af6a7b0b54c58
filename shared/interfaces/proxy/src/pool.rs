//! The HTTP connections to one instance: idle ones of HTTP/1, and shared ones of HTTP/2.
//!
//! hyper-util's pool does not say whether a failed request was sent, which decides whether it may be repeated.

use std::{error::Error, sync::Arc, time::Duration};

use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use lictor_net::{limits::Lease, outbound::TransferError};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::{
    BUFFER_BYTES, LateWriteErrors,
    endpoint::{ConnectError, Dialer, Endpoint, UsedEndpoint},
    upload::UploadBody,
};

/// How long an unused connection is kept.
pub(crate) const IDLE_LIMIT: Duration = Duration::from_secs(30);
/// The streams on one connection. Servers should allow at least this many (RFC 9113, section 6.5.2).
const MAX_STREAMS: usize = 100;
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2,
}

#[derive(Default)]
pub(crate) struct Pool {
    /// The most recently used one is last.
    idle: Mutex<Vec<Pooled<http1::SendRequest<UploadBody>>>>,
    /// Each stream has a reference to its connection.
    shared: Mutex<Vec<Pooled<Arc<http2::SendRequest<UploadBody>>>>>,
    /// Held while a shared connection is opened, so that concurrent requests wait for it.
    connecting: tokio::sync::Mutex<()>,
}

struct Pooled<S> {
    sender: S,
    used: Instant,
}

impl Pool {
    pub fn sweep(&self) {
        self.idle.lock().retain(|idle| idle.used.elapsed() < IDLE_LIMIT && !idle.sender.is_closed());
        self.shared.lock().retain(|shared| shared.used.elapsed() < IDLE_LIMIT || Arc::strong_count(&shared.sender) > 1);
    }

    fn take_idle(&self, max_idle: Duration) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let mut recent = std::iter::from_fn(|| idle.pop().filter(|last| last.used.elapsed() < max_idle));
        recent.find(|last| last.sender.is_ready()).map(|last| Sender::Http1(last.sender))
    }

    fn put_idle(&self, sender: http1::SendRequest<UploadBody>) {
        self.idle.lock().push(Pooled { sender, used: Instant::now() });
    }

    fn take_stream(&self) -> Option<Sender> {
        let mut shared = self.shared.lock();
        shared.retain(|shared| !shared.sender.is_closed());
        let free = shared.iter_mut().find(|shared| Arc::strong_count(&shared.sender) <= MAX_STREAMS)?;
        free.used = Instant::now();
        Some(Sender::Http2(free.sender.clone()))
    }
}

enum Sender {
    Http1(http1::SendRequest<UploadBody>),
    Http2(Arc<http2::SendRequest<UploadBody>>),
}

/// A request has no response.
#[derive(Debug, thiserror::Error)]
#[error("{endpoint} has not responded: {cause}")]
pub(crate) struct SendError {
    endpoint: String,
    cause: TransferError,
    /// False if it was not sent, or the instance has declared that it ignores it.
    pub may_be_processed: bool,
}

/// A connection or a stream for one request.
pub(crate) struct Connection {
    sender: Sender,
    endpoint: UsedEndpoint,
}

impl Connection {
    /// Takes a pooled connection, or opens one. One of HTTP/1 must have been idle for less than `max_idle`.
    pub async fn to(
        endpoint: UsedEndpoint,
        protocol: Protocol,
        max_idle: Duration,
        dialer: Dialer<'_>,
    ) -> Result<Self, ConnectError> {
        let pooled = match protocol {
            Protocol::Http1 => endpoint.pool.take_idle(max_idle),
            Protocol::Http2 => endpoint.pool.take_stream(),
        };
        // The futures are boxed, because few requests need them.
        let sender = match (pooled, protocol) {
            (Some(sender), _) => sender,
            (None, Protocol::Http1) => Box::pin(open_http1(&endpoint, dialer)).await?,
            (None, Protocol::Http2) => Box::pin(open_http2(&endpoint, dialer)).await?,
        };
        Ok(Self { sender, endpoint })
    }

    pub async fn send(&mut self, request: Request<UploadBody>) -> Result<Response<Incoming>, SendError> {
        let sent = match &mut self.sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => http2::SendRequest::clone(sender).try_send_request(request).await,
        };
        sent.map_err(|error| self.failed(error))
    }

    fn failed(&self, mut error: TrySendError<Request<UploadBody>>) -> SendError {
        let is_unsent = error.take_message().is_some();
        let error = error.into_error();
        let of_http2 = error.source().and_then(|source| source.downcast_ref::<h2::Error>());

        // RFC 9113, section 8.7. An orderly GOAWAY fails only the streams after its last one.
        let is_ignored = of_http2.filter(|error| error.is_remote()).is_some_and(|error| match error.reason() {
            Some(h2::Reason::REFUSED_STREAM) => error.is_reset(),
            Some(h2::Reason::NO_ERROR) => error.is_go_away(),
            _ => false,
        });
        if let Sender::Http2(sender) = &self.sender
            && !of_http2.is_some_and(h2::Error::is_reset)
        {
            self.endpoint.pool.shared.lock().retain(|shared| !Arc::ptr_eq(&shared.sender, sender));
        }
        SendError {
            endpoint: self.endpoint.to_string(),
            cause: error.into(),
            may_be_processed: !is_unsent && !is_ignored,
        }
    }

    /// Returns the connection to its pool, once both bodies have ended.
    pub fn release(self) {
        let Self { sender: Sender::Http1(mut sender), endpoint } = self else { return };
        if sender.is_ready() {
            return endpoint.pool.put_idle(sender);
        }
        tokio::spawn(async move {
            if sender.ready().await.is_ok() {
                endpoint.pool.put_idle(sender);
            }
        });
    }
}

async fn open_http1(endpoint: &Endpoint, dialer: Dialer<'_>) -> Result<Sender, ConnectError> {
    let (stream, lease) = endpoint.connect(dialer).await?;
    let stream = TokioIo::new(LateWriteErrors::new(stream));
    let handshake = http1::Builder::new().title_case_headers(true).max_buf_size(BUFFER_BYTES).handshake(stream);
    let (sender, connection) = handshake.await?;
    drive(connection.with_upgrades(), lease);
    Ok(Sender::Http1(sender))
}

async fn open_http2(endpoint: &Endpoint, dialer: Dialer<'_>) -> Result<Sender, ConnectError> {
    let turn = timeout_at(dialer.deadline, endpoint.pool.connecting.lock()).await;
    let _turn = turn.map_err(|_| ConnectError::Timeout(endpoint.to_string()))?;
    if let Some(sender) = endpoint.pool.take_stream() {
        return Ok(sender);
    }

    let (stream, lease) = endpoint.connect(dialer).await?;
    // The connection's window covers all streams, so that a slow reader blocks no other.
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(MAX_STREAMS as u32 * STREAM_WINDOW_BYTES)
        .handshake(TokioIo::new(stream))
        .await?;
    drive(connection, lease);

    let sender = Arc::new(sender);
    endpoint.pool.shared.lock().push(Pooled { sender: sender.clone(), used: Instant::now() });
    Ok(Sender::Http2(sender))
}

/// The task ends with its connection, or with the proxy's threads. The requests report its errors.
fn drive(connection: impl Future<Output = hyper::Result<()>> + Send + 'static, lease: Lease) {
    tokio::spawn(async move {
        drop(connection.await);
        drop(lease);
    });
}
