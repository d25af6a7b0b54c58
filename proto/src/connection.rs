//! Accepts connections on a gRPC port: limits their number and requires an HTTP/2 preface in time.
//!
//! After the preface, HTTP/2 limits the peer: the streams per connection, the size of headers
//! and messages, and its [`resets`]. [`crate::serving`] does that.
//!
//! Where the servers' port requires a certificate, a peer without one can only request one. Its connection ends after a short time.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, stream};
use lictor_net::{
    http2,
    limits::{Acceptor, Claimant, ConnectionPermit, Paced, Proof, resets},
    tls::{IncomingConnection, Peer, PeerCell, Port, Tls},
};
use lictor_sys::sockets::{self, SockRef};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    time::{Sleep, sleep},
};
use tokio_util::{
    either::Either,
    sync::{CancellationToken, DropGuard},
};
use tonic::transport::{Endpoint, Error, server::Connected};

/// A client's endpoint for `HOST:PORT`, with the limits on [`resets`]. Its connector handles TLS.
pub fn bounded_endpoint(address: &str) -> Result<Endpoint, Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .http2_max_concurrent_reset_streams(resets::REMEMBERED)
        .http2_reset_stream_duration(resets::REMEMBERED_FOR)
        .http2_max_local_error_reset_streams(resets::MAX_ERRORS))
}

/// As [`bounded_endpoint`], with a ping after this much silence during a call. The answer may wait behind data, so it has no limit:
/// the connector detects a silent server.
pub fn pinging_endpoint(address: &str, interval: Duration) -> Result<Endpoint, Error> {
    const NEVER: Duration = Duration::from_hours(24 * 365);
    Ok(bounded_endpoint(address)?.http2_keep_alive_interval(interval).keep_alive_timeout(NEVER))
}

/// The length of the HTTP/2 preface (RFC 9113, section 3.4). After it, pings detect a dead peer.
const PREFACE_BYTES: usize = 24;
/// The lifetime of a connection without the required certificate.
const ANONYMOUS_LIMIT: Duration = Duration::from_secs(30);

/// An accepted connection and its permit.
pub struct Connection {
    stream: Paced<Either<TcpStream, Box<IncomingConnection>>>,
    seen: PeerCell,
    /// The end of the connection, while it lacks a required certificate.
    expiry: Option<Pin<Box<Sleep>>>,
    remote: Option<SocketAddr>,
    /// A byte read ahead by [`Connection::first_byte`].
    peeked: Option<u8>,
    /// The missing bytes of the preface and the deadline for them. `None` after the preface.
    pending_preface: Option<(usize, Pin<Box<Sleep>>)>,
    closed: CancellationToken,
    _close_guard: DropGuard,
    permit: Option<CancellationToken>,
    place: ConnectionPermit,
}

/// The peer of a connection, available to its requests.
#[derive(Clone, Debug, Default)]
pub struct ConnectInfo {
    /// The peer's address.
    pub remote: Option<SocketAddr>,
    /// The peer's identity from its certificate.
    pub seen: PeerCell,
    /// Cancelled when the connection is closed.
    pub closed: CancellationToken,
    /// Present if the peer was accepted as a server in a preamble. Cancelled when that no longer holds.
    pub permit: Option<CancellationToken>,
}

impl ConnectInfo {
    /// The peer of a call. Nodes at one address are distinguished by their certificates.
    pub fn claimant(extensions: &http::Extensions) -> Claimant {
        let info = extensions.get::<Self>();
        let client = Claimant::client(info.and_then(|info| info.remote).map(|address| address.ip()));
        info.and_then(|info| info.seen.identity()).map_or(client, |identity| client.part(identity))
    }
}

/// Accepts connections from `listener` within the limits of `acceptor`, with TLS if given. The stream never ends.
pub fn accept(
    listener: TcpListener,
    tls: Option<(Arc<Tls>, Port)>,
    acceptor: Arc<Acceptor>,
) -> impl Stream<Item = io::Result<Connection>> {
    stream::unfold((listener, tls, acceptor), |(listener, tls, acceptor)| async {
        let (stream, place) = acceptor.next(&listener).await;
        Some((Ok(Connection::new(stream, place, tls.as_ref(), &acceptor)), (listener, tls, acceptor)))
    })
}

impl Connection {
    /// Wraps a connection that `acceptor` has accepted. The time limits for its handshake and its preface begin now.
    pub fn new(
        stream: TcpStream,
        place: ConnectionPermit,
        tls: Option<&(Arc<Tls>, Port)>,
        acceptor: &Acceptor,
    ) -> Self {
        // Fails if the peer has already disconnected, which the connection will notice.
        let _ = stream.set_nodelay(true);
        http2::shorten_send_queue(&stream);
        let remote = stream.peer_addr().ok();
        let stream = match tls {
            None => Either::Left(stream),
            Some((tls, port)) => Either::Right(Box::new(IncomingConnection::new(stream, tls.clone(), *port))),
        };
        let seen = match &stream {
            Either::Left(_) => PeerCell::default(),
            Either::Right(secured) => secured.peer_cell(),
        };

        let needs_certificate = matches!(tls, Some((tls, Port::Rpc)) if tls.rpc_verifies());
        let expiry = needs_certificate.then(|| Box::pin(sleep(ANONYMOUS_LIMIT)));
        let mut stream = Paced::new(stream);
        if acceptor.is_for_nodes() && !needs_certificate {
            stream.trust();
        }

        let pending_preface = Some((PREFACE_BYTES, Box::pin(sleep(acceptor.first_data_timeout()))));
        let closed = CancellationToken::new();
        let _close_guard = closed.clone().drop_guard();
        Self { stream, seen, expiry, remote, peeked: None, pending_preface, closed, _close_guard, permit: None, place }
    }

    /// Waits for the first byte, which remains to be read. Part of that is the TLS handshake.
    ///
    /// # Errors
    /// The connection has failed, or the first bytes did not arrive in time.
    pub async fn first_byte(&mut self) -> io::Result<u8> {
        let first = self.read_u8().await?;
        self.peeked = Some(first);
        Ok(first)
    }

    /// Notes that a preamble has ended with this permit. The time for the preface begins again.
    pub fn end_preamble(&mut self, permit: CancellationToken, acceptor: &Acceptor) {
        self.permit = Some(permit);
        self.pending_preface = Some((PREFACE_BYTES, Box::pin(sleep(acceptor.first_data_timeout()))));
    }

    /// Counts the connection for its peer instead of its address, after the handshake. Closes it if that peer has no room.
    #[must_use]
    pub fn identified(self, acceptor: &Acceptor, speaks_raft: bool) -> Option<Self> {
        let identity = self.seen.identity();
        let is_server = matches!(self.seen.peer(), Peer::Server { .. }) || (identity.is_none() && speaks_raft);
        Some(Self { place: acceptor.identify(self.place, Proof { identity, is_server })?, ..self })
    }

    /// Lets the current runtime wait for the socket, instead of the accepting runtime.
    ///
    /// # Errors
    /// The handshake is not complete, or no descriptor is free. The connection is then unchanged.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let socket = match self.stream.get_mut() {
            Either::Left(socket) => socket,
            Either::Right(secured) => secured.socket_mut().ok_or(io::ErrorKind::NotConnected)?,
        };
        let duplicate = sockets::duplicate(&SockRef::from(&*socket))?;
        duplicate.set_nonblocking(true)?;
        *socket = TcpStream::from_std(duplicate.into())?;
        Ok(())
    }

    fn check_expiry(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let Some(expiry) = &mut self.expiry else { return Ok(()) };
        if self.seen.peer().is_node() {
            self.expiry = None;
            self.stream.trust();
        } else if expiry.as_mut().poll(cx).is_ready() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        ConnectInfo {
            remote: self.remote,
            seen: self.seen.clone(),
            closed: self.closed.clone(),
            permit: self.permit.clone(),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if buffer.remaining() > 0
            && let Some(first) = self.peeked.take()
        {
            buffer.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        self.check_expiry(cx)?;
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);

        let Some((missing, limit)) = &mut self.pending_preface else { return read };
        *missing = missing.saturating_sub(buffer.filled().len() - before);
        if *missing == 0 {
            self.pending_preface = None;
        } else if read.is_pending() && limit.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_expiry(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_expiry(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_expiry(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
