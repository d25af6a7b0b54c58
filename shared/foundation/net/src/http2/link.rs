//! Tells a narrow link from a dead peer, by the bytes that move.
//!
//! A peer shows that it is alive when bytes arrive, and when a blocked write continues: a full socket makes room only for what the
//! peer's host has acknowledged. The host of a frozen process does that until its buffer is full.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use lictor_sys::sockets::{self, SockRef};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep, sleep_until},
};

/// Writes block while the system has this many bytes that it has not sent yet. Those in flight do not count, so it limits no rate.
const UNSENT_BYTES: u32 = 32 << 10;

/// Keeps pings, their answers and small responses from waiting behind megabytes in the system's buffer.
pub fn shorten_send_queue(socket: &TcpStream) {
    // The connection works without it, and notices by itself if the peer has left.
    drop(sockets::limit_unsent_bytes(&SockRef::from(socket), UNSENT_BYTES));
}

/// A connection for h2, which notes the signs of its peer's life.
pub struct Link<S> {
    stream: S,
    signs: Signs,
    is_blocked: bool,
    /// Whether TLS holds data that the socket has not taken.
    is_flushing: bool,
    silence: Option<SilenceTimer>,
}

struct SilenceTimer {
    limit: Duration,
    /// Ends at the latest when the limit has passed since the last sign.
    timer: Pin<Box<Sleep>>,
}

/// What a [`Link`] has seen. Clones share it.
#[derive(Clone)]
pub(super) struct Signs(Arc<Mutex<Seen>>);

struct Seen {
    last: Instant,
    blocked_since: Option<Instant>,
    continued_writes: u64,
}

impl Signs {
    /// The time of the last sign of life.
    pub fn last(&self) -> Instant {
        self.0.lock().last
    }

    /// Whether a write has waited for this long.
    pub fn is_blocked_for(&self, limit: Duration) -> bool {
        self.0.lock().blocked_since.is_some_and(|since| since.elapsed() >= limit)
    }

    /// How often a blocked write has continued.
    pub fn continued_writes(&self) -> u64 {
        self.0.lock().continued_writes
    }
}

impl<S> Link<S> {
    pub(super) fn new(stream: S) -> Self {
        let seen = Seen { last: Instant::now(), blocked_since: None, continued_writes: 0 };
        Self { stream, signs: Signs(Arc::new(Mutex::new(seen))), is_blocked: false, is_flushing: false, silence: None }
    }

    /// For a client: reads and writes fail after this long without a sign of life. One side must ping more often.
    pub fn with_silence_limit(stream: S, limit: Duration) -> Self {
        Self { silence: Some(SilenceTimer { limit, timer: Box::pin(sleep(limit)) }), ..Self::new(stream) }
    }

    pub(super) fn signs(&self) -> Signs {
        self.signs.clone()
    }

    fn note_sign(&mut self) {
        let now = Instant::now();
        self.signs.0.lock().last = now;

        // Setting a timer takes a lock of the runtime, so it is done rarely. It is done early, so that an idle agent is not woken.
        if let Some(SilenceTimer { limit, timer }) = &mut self.silence
            && timer.deadline() < now + *limit / 2
        {
            timer.set(sleep_until(now + *limit));
        }
    }

    fn note_write<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if self.is_blocked != written.is_pending() {
            self.is_blocked = written.is_pending();
            let mut seen = self.signs.0.lock();
            seen.blocked_since = self.is_blocked.then(Instant::now);
            if !self.is_blocked {
                seen.continued_writes += 1;
                drop(seen);
                self.note_sign();
            }
        }
        if written.is_pending() { self.poll_silence(cx).map(Err) } else { written }
    }

    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let Some(SilenceTimer { limit, timer }) = &mut self.silence else { return Poll::Pending };
        while timer.as_mut().poll(cx).is_ready() {
            let deadline = self.signs.last() + *limit;
            if deadline <= timer.deadline() {
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, format!("no answer for {limit:?}")));
            }
            timer.as_mut().reset(deadline);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Link<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_pending() {
            return self.poll_silence(cx).map(Err);
        }
        self.note_sign();
        read
    }
}

impl<S: AsyncWrite + Unpin> Link<S> {
    /// Completes the last flush. TLS would take a further write into its buffer, which would look like progress.
    fn poll_flushed(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_flushing {
            return Poll::Ready(Ok(()));
        }
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.is_flushing = flushed.is_pending();
        self.note_write(cx, flushed)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Link<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_flushed(cx))?;
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flushed(cx))?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, pieces);
        self.note_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// Does not wait, because h2 would then keep sending data ahead of the answer to a ping. h2 flushes again whenever it is woken.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_flushing = true;
        match self.poll_flushed(cx) {
            Poll::Pending => Poll::Ready(Ok(())),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.note_write(cx, closed)
    }
}
