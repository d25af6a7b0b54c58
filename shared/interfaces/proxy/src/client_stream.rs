//! The connection of an HTTP client, as hyper sees it.
//!
//! A client that closes its sending side may have given up, or may wait for its response, as `nc` does. hyper would either
//! end its request at once, or never. So it learns of the end a little later.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Weak,
    task::{Context, Poll, ready},
    time::Duration,
};

use lictor_net::limits::ConnectionPermit;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use crate::{Socket, framing::Scanner};

const HALF_CLOSED_LIMIT: Duration = Duration::from_secs(5);

pub(crate) struct ClientStream {
    stream: Socket,
    scanner: Scanner,
    /// The connection has one reference to it, and each open request another.
    permit: Weak<ConnectionPermit>,
    half_closed: Option<Pin<Box<Sleep>>>,
}

impl ClientStream {
    pub fn new(stream: Socket, scanner: Scanner, permit: Weak<ConnectionPermit>) -> Self {
        Self { stream, scanner, permit, half_closed: None }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let received = &mut buffer.filled_mut()[before..];
        self.scanner.scan(received);

        if received.is_empty() && self.scanner.is_between_requests() && self.permit.strong_count() > 1 {
            ready!(self.half_closed.get_or_insert_with(|| Box::pin(sleep(HALF_CLOSED_LIMIT))).as_mut().poll(cx));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper reads again only when it is woken, and the client may wait for the end of the connection.
        if self.permit.strong_count() == 1 && self.half_closed.take().is_some() {
            cx.waker().wake_by_ref();
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
