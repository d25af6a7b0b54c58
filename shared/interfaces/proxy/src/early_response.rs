//! Saves the response of an instance that closes its connection during an upload, such as a 413.
//!
//! The next write then fails, which would end the exchange before the response is read. So that error comes later.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

const DELAY: Duration = Duration::from_secs(1);

/// A connection that reports a failed write only after a second.
pub(crate) struct LateWriteErrors<S> {
    stream: S,
    failure: Option<(ErrorKind, Pin<Box<Sleep>>)>,
}

impl<S: Unpin> LateWriteErrors<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, failure: None }
    }

    fn attempt<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let (kind, delay) = match &mut self.failure {
            Some(failure) => failure,
            none => match ready!(write(Pin::new(&mut self.stream), cx)) {
                Ok(written) => return Poll::Ready(Ok(written)),
                Err(error) => none.insert((error.kind(), Box::pin(sleep(DELAY)))),
            },
        };
        delay.as_mut().poll(cx).map(|()| Err((*kind).into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LateWriteErrors<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;

        match self.failure {
            // These errors also follow an orderly close.
            None | Some((ErrorKind::BrokenPipe | ErrorKind::NotConnected, _)) => Poll::Ready(Ok(())),
            // The kernel reports a reset or a timeout only once. After the write has got it, the data would seem complete.
            Some((kind, _)) if buffer.filled().len() == before => Poll::Ready(Err(kind.into())),
            Some(_) => Poll::Ready(Ok(())),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LateWriteErrors<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.attempt(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.attempt(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.attempt(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.attempt(cx, AsyncWrite::poll_shutdown)
    }
}
