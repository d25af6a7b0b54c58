//! Serves the HTTP connection of a client, with HTTP/1 or with HTTP/2 without TLS.

use std::{
    convert::Infallible,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use http::{HeaderValue, Method, Request, Response, header::CONNECTION};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use lictor_base::tasks::GRACE;
use lictor_net::limits::{Claimant, ConnectionPermit, Lease};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::{
    BUFFER_BYTES, Shared,
    call::Call,
    client_stream::ClientStream,
    download::{ResponseBody, text},
    exchange,
    failure::Failure,
    framing::{Framing, Scanner},
    headers, tunnel,
};

/// A connection without requests is closed after one to two times this duration. Most clients close theirs earlier.
const IDLE_LIMIT: Duration = Duration::from_secs(300);
const MAX_STREAMS: u32 = 1024;
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// What an open request counts against its client's memory. Its buffers reach several times that while a peer stalls.
const REQUEST_BYTES: usize = 64 << 10;

struct Client {
    shared: Arc<Shared>,
    claimant: Claimant,
    framing: Arc<Framing>,
    /// The number of requests so far.
    requests: AtomicU64,
    /// Each open request has a reference.
    permit: Arc<ConnectionPermit>,
}

/// A request's part of its client's limits.
pub(crate) struct OpenRequest {
    _connection: Arc<ConnectionPermit>,
    _memory: Lease,
}

pub(crate) async fn serve(shared: Arc<Shared>, stream: TcpStream, permit: ConnectionPermit) {
    let stopping = shared.node.tasks.stopping();
    let claimant = Claimant::client(stream.peer_addr().ok().map(|peer| peer.ip()));
    let client = Arc::new(Client {
        shared,
        claimant,
        framing: Arc::default(),
        requests: AtomicU64::new(0),
        permit: Arc::new(permit),
    });

    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().title_case_headers(true).max_buf_size(BUFFER_BYTES);
    // The connection's window covers all streams, so that a stalled one blocks no other.
    builder
        .http2()
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(STREAM_WINDOW_BYTES as usize)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW_BYTES);

    let stream =
        TokioIo::new(ClientStream::new(stream, Scanner::new(client.framing.clone()), Arc::downgrade(&client.permit)));
    let service = service_fn(|request| Box::pin(client.clone().respond(request, client.permit.clone())));
    let mut connection = pin!(builder.serve_connection_with_upgrades(stream, service));
    tokio::select! {
        biased;
        _ = &mut connection => return,
        () = stopping.cancelled() => {}
        () = client.idle() => {}
    }

    connection.as_mut().graceful_shutdown();
    drop(timeout(GRACE, connection).await);
}

impl Client {
    async fn idle(&self) {
        loop {
            let before = self.requests.load(Relaxed);
            let has_open_request = Arc::strong_count(&self.permit) > 1;
            sleep(IDLE_LIMIT).await;
            if !has_open_request && self.requests.load(Relaxed) == before {
                return;
            }
        }
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        permit: Arc<ConnectionPermit>,
    ) -> Result<Response<ResponseBody>, Infallible> {
        let is_grpc = headers::is_grpc(&request);
        let is_connect = request.method() == Method::CONNECT;
        let mut response = self.handle(request, permit).await.unwrap_or_else(|failure| failure.response(is_grpc));
        if response.status().is_informational() || (is_connect && response.status().is_success()) {
            self.framing.end();
        } else if is_connect {
            // Data for the tunnel may have followed, and must not be read as requests.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }

    async fn handle(
        &self,
        mut request: Request<Incoming>,
        permit: Arc<ConnectionPermit>,
    ) -> Result<Response<ResponseBody>, Failure> {
        if self.framing.is_ambiguous(self.requests.fetch_add(1, Relaxed) + 1) {
            return Err(Failure::Invalid("it has both Content-Length and Transfer-Encoding"));
        }
        let authority = headers::admit(&mut request)?;
        let memory = self.shared.memory.take(self.claimant, REQUEST_BYTES).map_err(Failure::Limit)?;
        let open = OpenRequest { _connection: permit, _memory: memory };

        let route = self.shared.routes.get(&self.shared, authority.host())?;
        if headers::has_passed(request.headers(), &route.pseudonym) {
            return Err(Failure::Loop);
        }
        if headers::ends_here(&mut request) {
            route.plan(&self.shared).await.require_instances(&self.shared, &route).await?;
            return Ok(Response::new(text(format!("{}\n", route.name))));
        }

        let call = Call::begin(&self.shared, route).await;
        match *request.method() {
            Method::CONNECT => Box::pin(tunnel::connect(call, request, open)).await,
            _ => exchange::run(call, request, authority, open).await,
        }
    }
}
