//! A connection with timeouts: it is closed if the client does not read a response for some time, starts to send a
//! request's head without completing it, or sends no further request.
//!
//! After the last response, remaining data from the client is read for a moment, because closing a connection with
//! unread data resets it and discards the response.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use hyper::body::{Body, Frame, SizeHint};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

/// Limits on the time and the bytes for reading remaining data after the last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const LINGER_BYTES: usize = 8 * 1024 * 1024;

/// The state of a connection: waiting for a request, or answering one.
#[derive(Clone, Debug, Default)]
pub struct RequestPhase(Arc<PhaseState>);

#[derive(Debug, Default)]
struct PhaseState {
    /// Odd while a request is answered, even while waiting for one.
    sequence: AtomicU32,
    /// Whether the connection had to wait for data since the last request.
    waited: AtomicBool,
}

/// Marks a request, from its execution until its response is sent or dropped.
pub struct RequestInProgress(RequestPhase);

impl RequestPhase {
    /// Marks the start of a request whose head was received.
    pub fn begin(&self) -> RequestInProgress {
        self.0.sequence.fetch_add(1, Relaxed);
        RequestInProgress(self.clone())
    }

    /// Whether this request followed the previous one without a pause. If so, the caller should yield first, so that
    /// hundreds of pipelined requests do not delay other connections.
    pub fn is_pipelined(&self) -> bool {
        !self.0.waited.swap(false, Relaxed)
    }

    /// Whether the connection has had a request.
    pub fn has_begun(&self) -> bool {
        self.sequence() > 0
    }

    fn sequence(&self) -> u32 {
        self.0.sequence.load(Relaxed)
    }

    fn is_answering(&self) -> bool {
        !self.sequence().is_multiple_of(2)
    }
}

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        self.0.0.sequence.fetch_add(1, Relaxed);
    }
}

/// The body of a response. Its request is in progress until the body is dropped, which HTTP does after the last byte.
pub struct ResponseBody<B> {
    body: B,
    _request: RequestInProgress,
}

impl<B> ResponseBody<B> {
    pub fn new(body: B, request: RequestInProgress) -> Self {
        Self { body, _request: request }
    }
}

impl<B: Body + Unpin> Body for ResponseBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The timeouts of a connection. Those for writes and for idle connections end after one to two times the given duration
/// (see [`ActivityTimer`]).
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For the client to read data of a response.
    pub write: Duration,
    /// For the rest of a request's head after its first byte.
    pub head: Duration,
    /// For the next request to begin.
    pub idle: Duration,
}

/// The connection with timeouts. See the module documentation.
pub struct TimeoutStream<S> {
    stream: S,
    limits: Timeouts,
    phase: RequestPhase,
    /// The sequence number of the phase in which data was last received.
    last_read_phase: Option<u32>,
    /// Timeout for the rest of a head.
    head: Option<Pin<Box<Sleep>>>,
    /// Timeout for the next request.
    idle: ActivityTimer,
    /// Timeout for the client to read data of a response.
    write: ActivityTimer,
    /// Timeout for reading remaining data at the end.
    linger: Option<Pin<Box<Sleep>>>,
    /// Number of bytes read after the last response.
    lingered: Option<usize>,
}

impl<S> TimeoutStream<S> {
    /// Wraps a stream. `phase` tells when a head is complete.
    pub fn new(stream: S, limits: Timeouts, phase: RequestPhase) -> Self {
        Self {
            stream,
            limits,
            phase,
            last_read_phase: None,
            head: None,
            idle: ActivityTimer::default(),
            write: ActivityTimer::default(),
            linger: None,
            lingered: None,
        }
    }

    fn is_in_head(&self) -> bool {
        !self.phase.is_answering() && self.last_read_phase == Some(self.phase.sequence())
    }

    fn apply_write_timeout<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write.active = true;
            self.idle.active = true;
            return written;
        }
        let limit = self.limits.write;
        self.write.poll(context, false, limit).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

/// Ends after a whole period without activity. It is set once per period, not with each request or write, because setting
/// a timer takes a lock of the runtime.
#[derive(Default)]
struct ActivityTimer {
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether there was activity in this period, or the connection was busy at its beginning.
    active: bool,
}

impl ActivityTimer {
    fn poll(&mut self, context: &mut Context<'_>, is_busy: bool, period: Duration) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(period)));
        while timer.as_mut().poll(context).is_ready() {
            if !is_busy && !self.active {
                return Poll::Ready(());
            }
            self.active = is_busy;
            timer.set(sleep(period));
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            if buffer.filled().len() > before {
                self.last_read_phase = Some(self.phase.sequence());
                self.idle.active = true;
            }
            return read;
        }

        self.phase.0.waited.store(true, Relaxed);
        if !self.is_in_head() {
            self.head = None;
            let answering = self.phase.is_answering();
            let limit = self.limits.idle;
            return self.idle.poll(context, answering, limit).map(|()| Err(io::ErrorKind::TimedOut.into()));
        }

        let limit = self.limits.head;
        let head = self.head.get_or_insert_with(|| Box::pin(sleep(limit)));
        head.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> TimeoutStream<S> {
    /// Reads and discards data until the client closes the connection or a limit is reached.
    fn linger(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut ignored = [0; 8192];
        loop {
            let mut buffer = ReadBuf::new(&mut ignored);
            let read = Pin::new(&mut self.stream).poll_read(context, &mut buffer);
            let length = buffer.filled().len();
            match read {
                Poll::Ready(Ok(())) if length > 0 => {
                    let lingered = self.lingered.get_or_insert(0);
                    *lingered += length;
                    if *lingered > LINGER_BYTES {
                        return Poll::Ready(Ok(()));
                    }
                }
                // The connection has ended. Errors do not matter here.
                Poll::Ready(_) => return Poll::Ready(Ok(())),
                Poll::Pending => {
                    let limit = self.linger.get_or_insert_with(|| Box::pin(sleep(LINGER_TIMEOUT)));
                    return limit.as_mut().poll(context).map(Ok);
                }
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.apply_write_timeout(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.apply_write_timeout(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.lingered.is_none() {
            ready!(Pin::new(&mut self.stream).poll_shutdown(context))?;
            self.lingered = Some(0);
        }
        self.linger(context)
    }
}

#[cfg(test)]
mod tests {

    use bytes::Bytes;
    use futures_util::{StreamExt, stream};
    use http::Response;
    use http_body_util::{Full, StreamBody};
    use hyper::{server::conn::http1, service::service_fn};
    use hyper_util::rt::TokioIo;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
        time::Instant,
    };

    use super::*;

    /// The same timeout for all, except `idle`.
    fn limits(limit: Duration, idle: Duration) -> Timeouts {
        Timeouts { write: limit, head: limit, idle }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_closes_if_no_request_comes() {
        let idle = Duration::from_secs(120);
        let (ours, mut theirs) = duplex(64);
        let phase = RequestPhase::default();
        let mut ours = TimeoutStream::new(ours, limits(Duration::from_secs(10), idle), phase.clone());
        let mut buffer = [0; 64];
        for _ in 0..4 {
            let early = tokio::time::timeout(idle * 9 / 10, ours.read(&mut buffer)).await;
            assert!(early.is_err(), "closed early: {early:?}");
            theirs.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
            assert!(ours.read(&mut buffer).await.unwrap() > 0);
            let request = phase.begin();
            let waiting = tokio::time::timeout(idle * 3, ours.read(&mut buffer)).await;
            assert!(waiting.is_err(), "closed during a request: {waiting:?}");
            drop(request);
        }
        let began = tokio::time::Instant::now();
        assert_eq!(ours.read(&mut buffer).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        let took = began.elapsed();
        assert!(took >= idle && took <= idle * 2, "closed after {took:?}");
    }

    /// Serves one connection that answers each request with this body, and returns the client's end of it.
    fn serve<B>(limits: Timeouts, body: impl Fn() -> B + Send + 'static) -> DuplexStream
    where
        B: Body<Data = Bytes, Error = !> + Send + Unpin + 'static,
    {
        let (ours, theirs) = duplex(64);
        let phase = RequestPhase::default();
        let ours = TokioIo::new(TimeoutStream::new(ours, limits, phase.clone()));
        let service = service_fn(move |_| {
            let response = Response::new(ResponseBody::new(body(), phase.begin()));
            async { Ok::<_, !>(response) }
        });
        tokio::spawn(http1::Builder::new().serve_connection(ours, service));
        theirs
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_stream_outlives_the_idle_limit() {
        let limit = Duration::from_secs(30);
        let idle = Duration::from_secs(120);
        let mut client = serve(limits(limit, idle), move || {
            let quiet = stream::once(async move {
                tokio::time::sleep(idle * 5).await;
                Ok(Frame::data(Bytes::from_static(b"late event")))
            });
            StreamBody::new(quiet.boxed())
        });
        client.write_all(b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.contains("late event"), "{response}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_download_outlives_the_idle_limit() {
        let limit = Duration::from_secs(30);
        let idle = Duration::from_secs(120);
        let mut client = serve(limits(limit, idle), || Full::new(Bytes::from_static(&[b'x'; 4096])));
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let began = Instant::now();
        let mut received = Vec::new();
        while !received.ends_with(&[b'x'; 4096]) {
            tokio::time::sleep(limit / 2).await;
            assert!(client.read_buf(&mut received).await.unwrap() > 0, "closed after {:?}", began.elapsed());
        }
        assert!(began.elapsed() > idle * 3, "too fast for this test: {:?}", began.elapsed());
        let sent = Instant::now();
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.unwrap();
        assert!(sent.elapsed() <= idle * 2, "an idle connection stayed open for {:?}", sent.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_clients_time_out_and_slow_ones_do_not() {
        let limit = Duration::from_secs(30);
        let (ours, mut theirs) = duplex(16);
        let mut ours = TimeoutStream::new(ours, limits(limit, limit), RequestPhase::default());
        let slowly = async {
            let mut taken = 0;
            while taken < 160 {
                tokio::time::sleep(limit / 2).await;
                taken += theirs.read(&mut [0; 16]).await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(ours.write_all(&[0; 160]), slowly);
        written.unwrap();
        let error = ours.write_all(&[0; 160]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_incomplete_head_times_out() {
        let limit = Duration::from_secs(10);
        let long = Duration::from_secs(60);
        let (ours, mut theirs) = duplex(64);
        let phase = RequestPhase::default();
        let mut ours = TimeoutStream::new(ours, limits(limit, long * 10), phase.clone());
        let mut buffer = [0; 64];
        let nothing = tokio::time::timeout(long, ours.read(&mut buffer)).await;
        assert!(nothing.is_err(), "nothing has begun: {nothing:?}");
        theirs.write_all(b"PUT / HTTP/1.1\r\n\r\nbod").await.unwrap();
        assert!(ours.read(&mut buffer).await.unwrap() > 0);
        let turn = phase.begin();
        let body = tokio::time::timeout(long, ours.read(&mut buffer)).await;
        assert!(body.is_err(), "its body is another's matter: {body:?}");
        theirs.write_all(b"y").await.unwrap();
        assert!(ours.read(&mut buffer).await.unwrap() > 0);
        drop(turn);
        let idle = tokio::time::timeout(long, ours.read(&mut buffer)).await;
        assert!(idle.is_err(), "the next one has not begun: {idle:?}");
        let began = tokio::time::Instant::now();
        let slowly = async {
            loop {
                if theirs.write_all(b"x").await.is_err() {
                    return;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        let read = async {
            loop {
                if let Err(error) = ours.read(&mut buffer).await {
                    return error;
                }
            }
        };
        let error = tokio::select! { error = read => error, () = slowly => panic!("it was closed") };
        assert_eq!((error.kind(), began.elapsed()), (io::ErrorKind::TimedOut, limit));
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_waits_for_the_other_side_but_not_for_long() {
        for (ends, expected) in [(true, Duration::ZERO), (false, LINGER_TIMEOUT)] {
            let (ours, mut theirs) = duplex(64);
            let mut ours = TimeoutStream::new(ours, limits(LINGER_TIMEOUT, LINGER_TIMEOUT), RequestPhase::default());
            theirs.write_all(&[7; 64]).await.unwrap();
            if ends {
                theirs.shutdown().await.unwrap();
            }
            let began = tokio::time::Instant::now();
            ours.shutdown().await.unwrap();
            assert_eq!(began.elapsed(), expected);
        }
    }
}
