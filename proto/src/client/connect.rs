//! Establishes connections to servers, either plain or with a TLS handshake in which the server
//! must prove that it is one (`lictor_net::tls`). The caller limits the time for both.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use lictor_net::{
    limits::{Rate, RateLimiter},
    tls::{Tls, TlsStream},
};
use tokio::net::TcpStream;
use tonic::codegen::{Service, http::Uri};

/// The most handshakes of a client with one server. Each retry of a request opens a connection, so hosts whose certificates are
/// rejected would otherwise keep the servers busy.
const HANDSHAKES: Rate = Rate { interval: Duration::from_millis(500), burst: 10 };

/// A connector for plain connections. They are closed if sent data is not acknowledged within
/// the limit; `None` uses the system's default.
pub(super) fn plain(unacknowledged_limit: Option<Duration>) -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_tcp_user_timeout(unacknowledged_limit);
    connector
}

/// A connector for TLS connections to the servers of one datacenter. The URI has the scheme
/// `http`, the protocol inside the TLS connection.
#[derive(Clone, Debug)]
pub struct Secured {
    connector: HttpConnector,
    tls: Arc<Tls>,
    datacenter: Arc<str>,
    handshakes: Option<Arc<RateLimiter>>,
}

impl Secured {
    /// Creates a connector for servers of this datacenter. The caller paces its attempts.
    #[must_use]
    pub fn of(tls: Arc<Tls>, datacenter: &str) -> Self {
        Self { handshakes: None, ..Self::new(plain(None), tls, datacenter) }
    }

    pub(super) fn new(connector: HttpConnector, tls: Arc<Tls>, datacenter: &str) -> Self {
        Self { connector, tls, datacenter: datacenter.into(), handshakes: Some(Arc::new(RateLimiter::new(HANDSHAKES))) }
    }
}

type Connection = TokioIo<TlsStream<TcpStream>>;
type Connecting = Pin<Box<dyn Future<Output = io::Result<Connection>> + Send>>;

impl Service<Uri> for Secured {
    type Response = Connection;
    type Error = io::Error;
    type Future = Connecting;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connector.poll_ready(cx).map_err(io::Error::other)
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let connecting = self.connector.call(server);
        let Self { tls, datacenter, handshakes, .. } = self.clone();
        Box::pin(async move {
            let stream: TcpStream = connecting.await.map_err(io::Error::other)?.into_inner();
            if handshakes.is_some_and(|limiter| limiter.take(Instant::now()).is_err()) {
                return Err(io::Error::other(
                    "TLS connections to this server keep failing; its log may have the reason",
                ));
            }
            Ok(TokioIo::new(tls.connect(stream, &datacenter).await?))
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
        let server: Uri = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });

        let start = Instant::now();
        let mut connector = Secured::new(plain(None), Arc::default(), "dc1");
        let mut handshakes = 0;
        for _ in 0..100 {
            let error = connector.call(server.clone()).await.unwrap_err();
            handshakes += u32::from(!error.to_string().contains("keep failing"));
        }
        assert!(HANDSHAKES.interval * (handshakes - HANDSHAKES.burst) <= start.elapsed(), "{handshakes}");
    }
}
