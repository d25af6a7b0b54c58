//! The HTTP connections to one instance: idle ones of `http1`, and those of `http2`, which have a `stream` for each request.
//! Those with `logins` belong to one client.
//!
//! hyper-util's pool does not say whether a failed request was sent, which decides whether it may be repeated.

mod http1;
mod http2;
mod logins;
mod response_head;
mod stream;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, header::TRANSFER_ENCODING};
use http_body_util::Either;
use hyper::body::Incoming;
use lictor_net::{limits::Lease, outbound::TransferError};

pub(crate) use self::logins::{Login, Logins};
use crate::{
    BoxError, Socket,
    client::ClientId,
    endpoint::{ConnectError, Dialer, UsedEndpoint},
    upload::UploadBody,
};

/// How long an unused connection is kept.
pub(crate) const IDLE_LIMIT: Duration = Duration::from_secs(30);

/// The body of a response. It ends with an error unless it is complete.
pub(crate) type InstanceBody = Either<Incoming, stream::StreamBody>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2,
}

#[derive(Default)]
pub(crate) struct Pool {
    http1: http1::Pool,
    http2: http2::Pool,
}

impl Pool {
    pub fn sweep(&self, max_idle: Duration) {
        self.http1.sweep(max_idle);
        self.http2.sweep(max_idle);
    }
}

enum Sender {
    Http1(http1::Sender),
    Http2(Arc<http2::Slot>),
}

/// The error of a sender.
enum Unanswered {
    /// The request was not sent, or the instance has declared that it ignores it.
    NotProcessed(BoxError),
    MayBeProcessed(BoxError),
}

/// A request has no response.
#[derive(Debug, thiserror::Error)]
#[error("{endpoint} has not responded: {cause}")]
pub(crate) struct SendError {
    endpoint: String,
    cause: TransferError,
    pub may_be_processed: bool,
}

/// The code with which an instance has reset a stream, if that has caused the error of a request or a body.
pub(crate) fn reset_reason(error: &BoxError) -> Option<h2::Reason> {
    let cause = error.downcast_ref::<SendError>().map_or(error, |error| &error.cause.0);
    cause.downcast_ref::<h2::Error>().filter(|cause| cause.is_remote() && cause.is_reset())?.reason()
}

/// A connection or a stream for one request.
pub(crate) struct Connection {
    sender: Sender,
    endpoint: UsedEndpoint,
    /// The client that has logged in on it.
    owner: Option<Weak<Logins>>,
}

impl Connection {
    /// Takes a connection that has been idle for less than `max_idle`, or opens one. `start` replaces the first bytes of the request.
    pub async fn http1(
        endpoint: UsedEndpoint,
        max_idle: Duration,
        start: Option<Bytes>,
        dialer: Dialer<'_>,
    ) -> Result<Self, ConnectError> {
        let sender = match (endpoint.pool.http1.take(max_idle), start) {
            (Some(sender), None) => sender,
            // Only a new connection knows where its request begins. It replaces an idle one, so that the pool does not grow.
            (_, start) => Box::pin(http1::Sender::open(&endpoint, start.unwrap_or_default(), dialer)).await?,
        };
        Ok(Self { sender: Sender::Http1(sender), endpoint, owner: None })
    }

    /// Continues a login. Returns `None` if its connection has ended.
    pub async fn of_login(mut login: Login, endpoint: UsedEndpoint, owner: &Arc<Logins>) -> Option<Self> {
        login.sender.ready().await.ok()?;
        Some(Self { sender: Sender::Http1(login.sender), endpoint, owner: Some(Arc::downgrade(owner)) })
    }

    /// Reserves a stream on a connection that no other client uses.
    pub async fn http2(endpoint: UsedEndpoint, client: ClientId, dialer: Dialer<'_>) -> Result<Self, ConnectError> {
        let slot = Box::pin(http2::Slot::reserve(&endpoint, client, dialer)).await?;
        Ok(Self { sender: Sender::Http2(Arc::new(slot)), endpoint, owner: None })
    }

    pub async fn send(
        &mut self,
        request: Request<UploadBody>,
        logins: &Arc<Logins>,
    ) -> Result<Response<InstanceBody>, SendError> {
        if logins::is_login(request.headers()) {
            self.owner = Some(Arc::downgrade(logins));
        }
        let sent = match &mut self.sender {
            Sender::Http1(sender) => sender.send(request).await.map(|response| response.map(Either::Left)),
            Sender::Http2(slot) => {
                Box::pin(stream::send(slot, request)).await.map(|response| response.map(Either::Right))
            }
        };
        let (cause, may_be_processed) = match sent {
            Ok(response) => return Ok(response),
            Err(Unanswered::NotProcessed(cause)) => (cause, false),
            Err(Unanswered::MayBeProcessed(cause)) => (cause, true),
        };
        Err(SendError { endpoint: self.endpoint.to_string(), cause: TransferError(cause), may_be_processed })
    }

    /// Whether its last response names two ways to find its end.
    pub fn is_ambiguous(&self, response: &HeaderMap) -> bool {
        matches!(&self.sender, Sender::Http1(sender) if sender.has_got_length())
            && response.contains_key(TRANSFER_ENCODING)
    }

    /// The socket, unless other requests may share it.
    pub fn own_socket(&self) -> Option<Socket> {
        match &self.sender {
            Sender::Http1(sender) => sender.socket.upgrade(),
            Sender::Http2(_) => None,
        }
    }

    /// Returns the connection to its pool, once both bodies have ended.
    pub fn release(self) {
        let Sender::Http1(sender) = self.sender else { return };
        if !sender.is_reusable() {
            return;
        }
        match self.owner.as_ref().map(Weak::upgrade) {
            None => sender.release(self.endpoint),
            Some(Some(owner)) => owner.put(Login { endpoint: Arc::clone(&self.endpoint), sender }),
            Some(None) => {}
        }
    }
}

/// The task ends with its connection, or with the proxy's threads. The requests report its errors.
fn drive(connection: impl Future + Send + 'static, lease: Lease) {
    tokio::spawn(async move {
        connection.await;
        drop(lease);
    });
}
