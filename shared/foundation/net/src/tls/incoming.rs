//! An incoming connection to a port with TLS. The handshake is part of the first read or write, so the limits on
//! connections also cover handshakes. It has a timeout.
//!
//! The servers' port also accepts connections without TLS, unless certificates are required.

use std::{
    future::Future,
    io, mem,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};
use tokio_rustls::{Accept, TlsAcceptor, server::TlsStream};

use super::{
    Peer, PeerCell, Port, Tls, TlsRejection,
    configs::{HTTP2, TlsConfigs},
    remedies,
};

/// Timeout of a handshake, from when the connection was accepted.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The first byte of a handshake (RFC 8446, 5.1). No HTTP request starts with it.
const HANDSHAKE_BYTE: u8 = 22;

pub struct IncomingConnection {
    state: State,
    peer: PeerCell,
    tls: Arc<Tls>,
    port: Port,
    remote: Option<SocketAddr>,
}

enum State {
    /// No data was received yet.
    New(TcpStream, Pin<Box<Sleep>>),
    Handshaking(Box<Accept<TcpStream>>, Arc<TlsConfigs>, Pin<Box<Sleep>>),
    Secured(Box<TlsStream<TcpStream>>),
    Plain(TcpStream),
    Failed,
}

impl IncomingConnection {
    /// Wraps a newly accepted connection.
    pub fn new(stream: TcpStream, tls: Arc<Tls>, port: Port) -> Self {
        let remote = stream.peer_addr().ok();
        let state = State::New(stream, Box::pin(sleep(HANDSHAKE_LIMIT)));
        Self { state, peer: PeerCell::default(), tls, port, remote }
    }

    /// A handle that provides the peer after the handshake.
    pub fn peer_cell(&self) -> PeerCell {
        self.peer.clone()
    }

    /// The socket, after the handshake.
    pub fn socket_mut(&mut self) -> Option<&mut TcpStream> {
        match &mut self.state {
            State::Secured(stream) => Some(stream.get_mut().0),
            State::Plain(stream) => Some(stream),
            State::New(..) | State::Handshaking(..) | State::Failed => None,
        }
    }

    /// Completes the handshake. Returns whether the client has chosen HTTP/2.
    ///
    /// # Errors
    /// The handshake fails or takes too long.
    pub async fn is_http2(&mut self) -> io::Result<bool> {
        std::future::poll_fn(|cx| self.poll_ready(cx)).await?;
        Ok(matches!(&self.state, State::Secured(stream) if stream.get_ref().1.alpn_protocol() == Some(HTTP2)))
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match &mut self.state {
                State::Secured(_) | State::Plain(_) => return Poll::Ready(Ok(())),
                State::Failed => return Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
                State::New(stream, timer) => {
                    let mut first = [0];
                    let is_tls = match stream.poll_peek(cx, &mut ReadBuf::new(&mut first)) {
                        Poll::Pending => {
                            ready!(timer.as_mut().poll(cx));
                            Err(io::ErrorKind::TimedOut.into())
                        }
                        // An overloaded or suspended process may see the data only after the deadline. A handshake
                        // would then cost CPU time, and time out anyway.
                        Poll::Ready(_) if Instant::now() >= timer.deadline() => Err(io::ErrorKind::TimedOut.into()),
                        Poll::Ready(Ok(0)) => Err(io::ErrorKind::UnexpectedEof.into()),
                        Poll::Ready(peeked) => peeked.map(|_| first[0] == HANDSHAKE_BYTE),
                    };
                    match is_tls {
                        Ok(is_tls) => self.begin(is_tls)?,
                        Err(error) => return Poll::Ready(Err(self.refuse(error))),
                    }
                }
                State::Handshaking(accept, configs, timer) => match Pin::new(accept).poll(cx) {
                    Poll::Ready(Ok(stream)) => {
                        let chain = stream.get_ref().1.peer_certificates();
                        let (peer, node) = self.tls.peer(configs, self.port, chain);
                        self.peer.set(peer, node);
                        self.state = State::Secured(Box::new(stream));
                    }
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(self.refuse(error))),
                    Poll::Pending => {
                        ready!(timer.as_mut().poll(cx));
                        return Poll::Ready(Err(self.refuse(io::ErrorKind::TimedOut.into())));
                    }
                },
            }
        }
    }

    fn begin(&mut self, is_tls: bool) -> io::Result<()> {
        let State::New(stream, timer) = mem::replace(&mut self.state, State::Failed) else { return Ok(()) };
        let configs = self.tls.configs.load_full();
        match (is_tls, configs.of_port(self.port)) {
            (true, Some(config)) => {
                self.state = State::Handshaking(Box::new(TlsAcceptor::from(config).accept(stream)), configs, timer);
            }
            (false, _) if self.port == Port::Rpc && !self.tls.rpc_verifies() => {
                self.peer.set(Peer::Plain, None);
                self.state = State::Plain(stream);
            }
            // Its files cannot be used, which the node reports.
            (true, None) if self.port != Port::Rpc => return Err(io::ErrorKind::ConnectionRefused.into()),
            _ => {
                TlsRejection::Plain.count(
                    self.port.name(),
                    self.remote,
                    "the connection does not start with a TLS handshake",
                );
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
        }
        Ok(())
    }

    fn refuse(&mut self, error: io::Error) -> io::Error {
        self.state = State::Failed;
        if let Some(refusal) = TlsRejection::of(&error) {
            refusal.count(self.port.name(), self.remote, remedies::for_agent(&error));
        }
        error
    }

    /// Returns the stream once the handshake is complete.
    fn poll_stream(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Duplex>>> {
        ready!(self.poll_ready(cx))?;
        Poll::Ready(match &mut self.state {
            State::Secured(stream) => Ok(Pin::new(&mut **stream)),
            State::Plain(stream) => Ok(Pin::new(stream)),
            _ => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

impl AsyncRead for IncomingConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_stream(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for IncomingConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_stream(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_stream(cx))?.poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_stream(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Secured(stream) => Pin::new(stream).poll_shutdown(cx),
            State::Plain(stream) | State::New(stream, _) => Pin::new(stream).poll_shutdown(cx),
            // Dropping the stream closes it.
            State::Handshaking(..) | State::Failed => Poll::Ready(Ok(())),
        }
    }
}
