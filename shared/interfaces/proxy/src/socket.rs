//! A TCP connection that others than its reader and its writer can examine and reset.

use std::{
    future::poll_fn,
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use lictor_sys::sockets::{self, SockRef, TcpKeepalive};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::sleep,
};

use crate::watchdog;

/// How the system probes an idle connection. It ends the connection 30 seconds after the first unanswered probe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probes {
    Rare,
    EachSecond,
}

/// The connection closes with its last clone. Only one clone may read at a time, and one may write.
#[derive(Clone)]
pub struct Socket(Arc<Mutex<Inner>>);

pub(crate) struct WeakSocket(Weak<Mutex<Inner>>);

struct Inner {
    stream: TcpStream,
    closes_with_reset: bool,
    has_vanished: bool,
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(sockets::unbound_retransmissions(&SockRef::from(&self.stream)));
    }
}

impl Socket {
    /// Lets a connection send without delay, and probe its peer.
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        // Older systems lack the option.
        drop(sockets::bound_retransmissions(&SockRef::from(&stream)));

        let socket = Self(Arc::new(Mutex::new(Inner { stream, closes_with_reset: false, has_vanished: false })));
        socket.set_probes(Probes::Rare)?;
        Ok(socket)
    }

    pub(crate) fn set_probes(&self, probes: Probes) -> io::Result<()> {
        let (idle_seconds, interval_seconds, count) = match probes {
            Probes::Rare => (15, 5, 6),
            Probes::EachSecond => (1, 1, 30),
        };
        let probes = TcpKeepalive::new()
            .with_time(Duration::from_secs(idle_seconds))
            .with_interval(Duration::from_secs(interval_seconds))
            .with_retries(count);
        sockets::set_keepalive(&SockRef::from(&self.0.lock().stream), &probes)
    }

    /// For data that ends with its connection: any end without a shutdown becomes a reset, also that of this process.
    pub(crate) fn reset_unless_shut_down(&self) {
        let mut inner = self.0.lock();
        inner.closes_with_reset = true;
        // It fails only for a connection that has ended.
        drop(inner.stream.set_zero_linger());
    }

    pub(crate) fn closes_with_reset(&self) -> bool {
        self.0.lock().closes_with_reset
    }

    /// Returns when a read would not wait. It counts as a reader.
    pub(crate) async fn has_input(&self) -> io::Result<()> {
        poll_fn(|cx| self.0.lock().stream.poll_peek(cx, &mut ReadBuf::new(&mut [0]))).await.map(drop)
    }

    /// Returns some time after the connection was reset or has timed out. It does not count as a reader.
    pub(crate) async fn has_ended(&self) {
        loop {
            // Boxed, because each request has this future, and few need the timer.
            Box::pin(sleep(watchdog::INTERVAL)).await;
            if self.0.lock().stream.peer_addr().is_err() {
                return;
            }
        }
    }

    /// The time since the peer's last packet, if it owes an answer.
    pub(crate) fn silence(&self) -> Option<Duration> {
        sockets::silence(&SockRef::from(&self.0.lock().stream))
    }

    /// Fails all reads and writes, also those that wait.
    pub(crate) fn end_as_vanished(&self) {
        let mut inner = self.0.lock();
        inner.has_vanished = true;
        drop(sockets::abort(&SockRef::from(&inner.stream)));
    }

    pub(crate) fn downgrade(&self) -> WeakSocket {
        WeakSocket(Arc::downgrade(&self.0))
    }

    fn poll<T>(&self, operation: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let mut inner = self.0.lock();
        if inner.has_vanished {
            return Poll::Ready(Err(io::Error::new(ErrorKind::TimedOut, "its host answers no packet")));
        }
        operation(Pin::new(&mut inner.stream))
    }
}

impl WeakSocket {
    pub fn upgrade(&self) -> Option<Socket> {
        self.0.upgrade().map(Socket)
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        if std::mem::take(&mut inner.closes_with_reset) {
            SockRef::from(&inner.stream).set_linger(None)?;
        }
        Pin::new(&mut inner.stream).poll_shutdown(cx)
    }
}
