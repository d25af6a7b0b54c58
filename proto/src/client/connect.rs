//! Establishes connections to servers, either plain or with a TLS handshake in which the server
//! must prove that it is one (`lictor_net::tls`).

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper_util::rt::TokioIo;
use lictor_backend::handshake_backoff::HandshakeBackoff;
use lictor_net::{
    http2::{self, Link},
    limits::{Rate, RateLimiter},
    peers,
    tls::{Tls, TlsStream},
};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::{either::Either, io::InspectReader};
use tonic::{
    codegen::{Service, http::Uri},
    transport::{Channel, Endpoint},
};

use super::{
    preamble::{self, Preamble, Socket},
    progress::{Counter, Progress},
};

/// The most handshakes of a client with one server. Each retry of a request opens a connection, so hosts whose certificates are
/// rejected would otherwise keep the servers busy.
const HANDSHAKES: Rate = Rate { interval: Duration::from_millis(500), burst: 10 };
/// The time for the TCP connection, which the server's system accepts even if the server is busy.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// The time for the handshake. To give up sooner would only give a busy server another one.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The TCP user timeout: a connection is closed if sent data is not acknowledged for this long. A
/// write to a partitioned leader therefore fails soon after the other servers have elected a new one.
const UNACKNOWLEDGED_LIMIT: Duration = Duration::from_secs(3);

/// Connects to the servers of one datacenter, with TLS if the node is configured for it. The URI has the scheme `http` in both cases.
#[derive(Clone)]
pub struct Connector {
    tls: Arc<Tls>,
    datacenter: Arc<str>,
    /// A connection fails if the server neither sends nor takes anything for this long.
    pub silence_limit: Duration,
    /// `None` if the caller sets all limits.
    limits: Option<Arc<Limits>>,
    preamble: Option<Arc<dyn Preamble>>,
    pub(super) progress: Arc<Progress>,
}

struct Limits {
    handshakes: RateLimiter,
    backoff: Option<Arc<HandshakeBackoff>>,
}

impl Connector {
    /// Creates a connector whose caller paces its attempts.
    pub fn new(tls: Arc<Tls>, datacenter: &str, silence_limit: Duration) -> Self {
        Self {
            tls,
            datacenter: datacenter.into(),
            silence_limit,
            limits: None,
            preamble: None,
            progress: Arc::default(),
        }
    }

    /// Begins every connection with this preamble.
    #[must_use]
    pub fn with_preamble(self, preamble: Option<Arc<dyn Preamble>>) -> Self {
        Self { preamble, ..self }
    }

    /// Applies the limits of this module.
    pub(super) fn limited(self, backoff: Option<Arc<HandshakeBackoff>>) -> Self {
        Self { limits: Some(Arc::new(Limits { handshakes: RateLimiter::new(HANDSHAKES), backoff })), ..self }
    }

    async fn socket(&self, server: &str) -> io::Result<Socket> {
        let stream = self.open(server).await?;
        http2::shorten_send_queue(&stream);
        Ok(match self.tls.connects_with_tls() {
            true => Either::Right(self.secure(server, stream).await?),
            false => Either::Left(stream),
        })
    }

    async fn open(&self, server: &str) -> io::Result<TcpStream> {
        let Some(limits) = &self.limits else { return peers::connect_to(server).await };
        if limits.backoff.as_ref().is_some_and(|backoff| backoff.is_paused(server)) {
            return Err(keep_failing());
        }

        let stream = timeout(CONNECT_LIMIT, peers::connect_to(server)).await??;
        peers::close_when_unacknowledged(&stream, UNACKNOWLEDGED_LIMIT)?;
        Ok(stream)
    }

    async fn secure(&self, server: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let handshake = self.tls.connect(stream, &self.datacenter);
        let Some(limits) = &self.limits else { return handshake.await };
        limits.handshakes.take(Instant::now()).map_err(|_| keep_failing())?;

        let slowdown = limits.backoff.as_ref().map_or(1, |backoff| backoff.slowdown());
        let secured = timeout(HANDSHAKE_LIMIT * slowdown, handshake).await;
        if let Some(backoff) = &limits.backoff {
            backoff.record(server, matches!(secured, Ok(Ok(_))));
        }
        secured?
    }

    /// A channel that connects at its first use. With this function, other crates do not compile tonic's client again.
    pub fn into_channel(self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self)
    }
}

fn keep_failing() -> io::Error {
    io::Error::other("TLS connections to this server keep failing; its log may have the reason")
}

type Connection = TokioIo<InspectReader<Link<Socket>, Counter>>;
type Connecting = Pin<Box<dyn Future<Output = io::Result<Connection>> + Send>>;

impl Service<Uri> for Connector {
    type Response = Connection;
    type Error = io::Error;
    type Future = Connecting;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let server = server.authority().map_or("", |authority| authority.as_str());
            let stream = preamble::open(connector.preamble.as_deref(), server, || connector.socket(server)).await?;
            let link = Link::with_silence_limit(stream, connector.silence_limit);
            Ok(TokioIo::new(InspectReader::new(link, connector.progress.counter())))
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn failing_handshakes_are_limited() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });

        let start = Instant::now();
        let connector = Connector::new(Arc::default(), "dc1", Duration::MAX).limited(None);
        let mut handshakes = 0;
        for _ in 0..100 {
            let error = connector.secure("server", TcpStream::connect(server).await.unwrap()).await.unwrap_err();
            handshakes += u32::from(!error.to_string().contains("keep failing"));
        }
        assert!(HANDSHAKES.interval * (handshakes - HANDSHAKES.burst) <= start.elapsed(), "{handshakes}");
    }
}
