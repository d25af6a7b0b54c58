//! Backpressure for a connection with HTTP/2.
//!
//! The library decodes all requests that have arrived before it hands over the first one, and queues responses for a client that
//! does not read. Neither would count against a limit. So reading pauses after a few requests. While writing is blocked,
//! a client may send only as much as it has taken: enough for its pings and requests during a download.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Other tasks run after this many bytes.
const BURST_BYTES: usize = 4096;
/// The most credit that a client can save.
const MAX_CREDIT_BYTES: usize = 4 * BURST_BYTES;

/// A connection whose reads are paced.
#[derive(Debug)]
pub struct Paced<S> {
    stream: S,
    /// The bytes until the next pause; `None` for a trusted peer.
    budget: Option<usize>,
    is_blocked: bool,
    /// The bytes that may be read while writing is blocked. Each written byte adds one.
    credit: usize,
    /// The task that waits until writing continues.
    reader: Option<Waker>,
}

impl<S> Paced<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, budget: Some(BURST_BYTES), is_blocked: false, credit: 0, reader: None }
    }

    pub fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Stops pacing.
    pub fn trust(&mut self) {
        self.budget = None;
    }

    fn note_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(length)) = written {
            self.credit = MAX_CREDIT_BYTES.min(self.credit + length);
        }
        self.is_blocked = written.is_pending();
        if let Some(reader) = self.reader.take_if(|_| written.is_ready()) {
            reader.wake();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(budget) = self.budget else { return Pin::new(&mut self.stream).poll_read(cx, buffer) };
        let allowed = if self.is_blocked { self.credit } else { usize::MAX };
        if allowed == 0 {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        if budget == 0 {
            self.budget = Some(BURST_BYTES);
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }

        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(budget.min(allowed).min(buffer.remaining())));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let length = part.filled().len();
        buffer.advance(length);
        self.budget = Some(budget - length);
        if self.is_blocked {
            self.credit -= length;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, pieces);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, it is the flush that blocks.
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.note_write(flushed.map_ok(|()| 0)).map_ok(drop)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, duplex},
        time::timeout,
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_is_read_in_bursts_and_only_as_much_as_it_reads() {
        let mut buffer = [0; 3 * BURST_BYTES];
        let (mut client, server) = duplex(buffer.len());
        let mut server = Paced::new(server);
        client.write_all(&buffer).await.unwrap();
        assert_eq!(server.read(&mut buffer).await.unwrap(), BURST_BYTES);

        server.write_all(&buffer).await.unwrap();
        assert!(timeout(Duration::from_secs(1), server.write_u8(0)).await.is_err());
        client.write_all(&buffer[..BURST_BYTES]).await.unwrap();
        server.read_exact(&mut buffer).await.unwrap();
        client.write_all(&buffer).await.unwrap();
        assert!(timeout(Duration::from_secs(1), server.read_u8()).await.is_err());

        client.read_exact(&mut buffer).await.unwrap();
        server.write_u8(0).await.unwrap();
        assert_eq!(server.read(&mut buffer).await.unwrap(), BURST_BYTES);
    }
}
