//! Serves the HTTP connection of a client, with HTTP/1 or with HTTP/2 without TLS.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use http::{Method, Request, Response, Version};
use hyper::{
    body::{Body, Incoming},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use lictor_base::tasks::GRACE;
use lictor_net::limits::{Claimant, ConnectionPermit, Lease, resets};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    BUFFER_BYTES, SMALL_FRAMES_BYTES, Shared, Socket, browsers,
    call::Call,
    client_body::ClientBody,
    client_stream::ClientStream,
    download::{ResponseBody, text},
    exchange,
    failure::Failure,
    framing::{Framing, Scanner},
    headers,
    last_route::LastRoute,
    pool::Logins,
    target, tunnel,
};

/// A connection without requests is closed after one to two times this duration. Most clients close theirs earlier.
const IDLE_LIMIT: Duration = Duration::from_mins(5);
const MAX_STREAMS: u32 = 1024;
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// What an open request counts against its client's memory. Its buffers reach several times that while a peer stalls.
const REQUEST_BYTES: usize = 64 << 10;
/// How long the input of a closing connection is discarded, and the longest pause in it. nginx has the same times.
pub(crate) const LINGER_LIMIT: Duration = Duration::from_secs(30);
pub(crate) const LINGER_PAUSE: Duration = Duration::from_secs(5);
const LINGER_BUFFER_BYTES: usize = 16 << 10;

/// Tells the connections of clients apart.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ClientId(u64);

pub(crate) struct Client {
    pub id: ClientId,
    pub socket: Socket,
    pub framing: Arc<Framing>,
    pub logins: Arc<Logins>,
    shared: Arc<Shared>,
    claimant: Claimant,
    last_route: LastRoute,
    /// The number of requests so far.
    requests: AtomicU64,
    /// Whether a tunnel has taken over the socket.
    is_tunnel: AtomicBool,
    /// Each open request has a reference.
    permit: Arc<ConnectionPermit>,
}

/// A request's client, and its part of that client's limits.
pub(crate) struct OpenRequest {
    pub client: Arc<Client>,
    _connection: Arc<ConnectionPermit>,
    _memory: Lease,
}

pub(crate) async fn serve(shared: Arc<Shared>, socket: Socket, claimant: Claimant, permit: ConnectionPermit) {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);

    let stopping = shared.node.tasks.stopping();
    let client = Arc::new(Client {
        id: ClientId(NEXT_ID.fetch_add(1, Relaxed)),
        socket,
        framing: Arc::default(),
        logins: Arc::default(),
        shared,
        claimant,
        last_route: LastRoute::default(),
        requests: AtomicU64::new(0),
        is_tunnel: AtomicBool::new(false),
        permit: Arc::new(permit),
    });
    client.serve_requests().await;
    client.logins.close();

    if !client.is_tunnel.load(Relaxed) && !client.socket.closes_with_reset() {
        stopping.run_until_cancelled(timeout(LINGER_LIMIT, linger(client.socket.clone()))).await;
    }
}

/// Closes in stages, because unread input causes a reset. A client that still sends would lose its response (RFC 9112, section 9.6).
async fn linger(mut socket: Socket) {
    drop(socket.shutdown().await);
    let mut discarded = Vec::with_capacity(LINGER_BUFFER_BYTES);
    while let Ok(Ok(1..)) = timeout(LINGER_PAUSE, socket.read_buf(&mut discarded)).await {
        discarded.clear();
    }
}

fn server() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().preserve_header_case(true).title_case_headers(true).max_buf_size(BUFFER_BYTES);
    // The connection's window covers all streams, so that a stalled one blocks no other. h2 allows half of it for small frames.
    builder
        .http2()
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .max_local_error_reset_streams(resets::MAX_ERRORS)
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(STREAM_WINDOW_BYTES as usize)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(2 * SMALL_FRAMES_BYTES);
    builder
}

impl Client {
    async fn serve_requests(self: &Arc<Self>) {
        let scanner = Scanner::new(self.framing.clone());
        let stream = TokioIo::new(ClientStream::new(self.socket.clone(), scanner, Arc::downgrade(&self.permit)));
        let service = service_fn(|request| Box::pin(self.clone().respond(request, self.permit.clone())));
        let server = server();
        let mut connection = pin!(server.serve_connection_with_upgrades(stream, service));

        // A task of its own, so that its timer and its token are not polled with each request.
        let client = self.clone();
        let closing = self.shared.node.tasks.stopping().run_until_cancelled_owned(async move { client.idle().await });
        let closing = AbortOnDropHandle::new(tokio::spawn(closing));
        tokio::select! {
            biased;
            _ = &mut connection => return,
            _ = closing => {}
        }

        connection.as_mut().graceful_shutdown();
        drop(timeout(GRACE, connection).await);
    }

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
    ) -> Result<Response<ResponseBody>, !> {
        let number = self.requests.fetch_add(1, Relaxed) + 1;
        let version = request.version();
        let is_grpc = headers::is_grpc(&request);
        let is_connect = request.method() == Method::CONNECT;
        // After a failure, a body or data for the tunnel may be unread.
        let has_more_input = is_connect || !request.body().is_end_stream();

        // Boxed, because each future below would have its own copy.
        let request = Box::new(ClientBody::wrap(request));
        let lingering = request.body().lingering.clone();
        let result = self.handle(request, number, permit).await;
        let has_failed = result.is_err();
        let mut response = result.unwrap_or_else(|failure| failure.response(is_grpc));
        if version == Version::HTTP_2 {
            // After a success, the client must learn that nobody reads the rest of its body.
            if let Some(lingering) = lingering.filter(|_| response.status().is_success()) {
                lingering.cancel();
            }
            return Ok(response);
        }

        if has_failed && has_more_input {
            headers::set_close(response.headers_mut());
        } else if is_connect || response.status().is_informational() {
            self.is_tunnel.store(true, Relaxed);
            self.framing.end();
        } else if version == Version::HTTP_10 && response.body().size_hint().exact().is_none() {
            // Only the end of the connection ends this body.
            headers::set_close(response.headers_mut());
            self.socket.reset_unless_shut_down();
        }
        self.framing.continue_after(number);
        Ok(response)
    }

    async fn handle(
        self: &Arc<Self>,
        mut request: Box<Request<ClientBody>>,
        number: u64,
        permit: Arc<ConnectionPermit>,
    ) -> Result<Response<ResponseBody>, Failure> {
        if self.framing.is_ambiguous(number) {
            return Err(Failure::Invalid("it has both Content-Length and Transfer-Encoding"));
        }
        if let Some(original) = self.framing.take_target(number) {
            target::unmask(&mut request, &original)?;
        }
        headers::admit(&mut request)?;
        if browsers::is_cross_site(&request) && !self.shared.settings.load().allows_cross_site {
            return Err(Failure::CrossSite);
        }
        let memory = self.shared.memory.take(self.claimant, REQUEST_BYTES).map_err(Failure::Limit)?;
        let open = OpenRequest { client: self.clone(), _connection: permit, _memory: memory };

        let (authority, route) = self.last_route.get(&self.shared, request.headers())?;
        if headers::has_passed(request.headers(), &route.pseudonym) {
            return Err(Failure::Loop);
        }
        if headers::ends_here(&mut request) {
            route.plan(&self.shared).await.require_instances(&self.shared, &route).await?;
            return Ok(Response::new(text(format!("{}\n", route.name))));
        }

        let call = Call::begin(&self.shared, route).await;
        match *request.method() {
            Method::CONNECT => Box::pin(tunnel::connect(call, *request, open)).await,
            _ => exchange::run(call, request, authority, open).await,
        }
    }
}
