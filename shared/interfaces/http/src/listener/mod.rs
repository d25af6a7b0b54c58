//! Accepts connections, enforces limits on them, and executes their requests.
//!
//! Every resource that clients can use has a limit here or in `connection_limits`: connections (in total and per
//! address), the size of a request's headers and body, the time for both, and the request rate. When the node stops, no
//! more connections are accepted, a new connection can still send its first request, requests in flight are completed
//! (blocking queries return immediately), and connections that are still open after [`DRAIN_TIMEOUT`] are closed.
//!
//! A request goes through [`Server::handle_request`] (limits, trace, audit log), [`Server::dispatch`] (access
//! restrictions, redirects), [`Server::route_request`] (endpoint) and [`Server::execute`] (body, handler).
//!
//! Two kinds of reads are answered before their request is parsed: a cached response, and a read of keys that joins an
//! identical one. Each shortcut gains more than a tenth in speed, and serves only callers with the same permissions.

pub mod access;
mod body;
mod caller;
pub mod connection_limits;
pub mod cross_site;
mod http2;
pub mod path_redirect;
mod rebinding;
pub mod redaction;
mod refusal;
pub mod socket;
pub mod spans;
pub mod timeout_stream;

use std::{
    future::poll_fn,
    io,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version, request::Parts, uri::PathAndQuery,
};
use hyper::{body::Body as _, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use lictor_acl::Credential;
use lictor_backend::BackendError;
use lictor_base::{
    query::{Query, decode_path},
    tasks::{GRACE, Tasks},
};
use lictor_net::{limits::Claimant, sources::Gate};
use lictor_reads::{Freshness, Mode};
use lictor_telemetry::metrics::{ExceededLimit, HTTP_CONNECTIONS, HTTP_DENIED, HTTP_SECONDS};
use parking_lot::Mutex;
use tokio_util::{either::Either, sync::CancellationToken};
use tracing::Instrument;
use uuid::Uuid;

use self::{
    body::Incoming,
    caller::{AuditedRequest, Caller},
    refusal::Refusal,
    socket::{Listener, Stream},
    timeout_stream::{RequestPhase, ResponseBody, TimeoutStream, Timeouts},
};
use super::{
    Context, Failure,
    answer::{Answer, Body},
    endpoints::ENDPOINTS,
    read::confirmed_response,
    route::{self, Found, Origin, Request, Router},
};
use crate::{
    cache::{response_cache::Target, shared_body::accepts_gzip, shared_reads::SharedRead},
    handlers::{agent::profile, page},
    memory, tenants,
};

/// Maximum length of a request's head (request line and headers) in bytes. Longer ones are rejected without a response;
/// shorter ones that exceed the limits below get one.
const HEAD_BYTES: usize = 64 * 1024;
/// Limit on the path and query string of a request, in bytes. It leaves room for long keys.
const TARGET_BYTES: usize = 16 * 1024;
/// How long a connection may at least be idle between two requests. Common clients keep theirs for 90 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_mins(2);
/// Timeout for the rest of a request's head after its first byte.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the client to read data of a response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const TIMEOUTS: Timeouts = Timeouts { write: WRITE_TIMEOUT, head: HEAD_TIMEOUT, idle: IDLE_TIMEOUT };
/// Timeout for requests in flight when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after accepting a connection has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

const DEFAULT_POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");

/// Serves requests until the group of `tasks` stops, then completes those in flight. Must run
/// as a long-lived task of that group. It never fails: accepting is retried after an error.
pub async fn serve(context: Arc<Context>, listener: impl Into<Listener>, tasks: Tasks) -> io::Result<()> {
    let listener = listener.into();
    let stopping = tasks.stopping();
    let server = Arc::new(Server { context, router: Router::new(), stopping: stopping.clone() });
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopping.cancelled() => return Ok(()),
        };
        match accepted {
            Ok((stream, peer)) => server.spawn_connection(stream, peer, &listener.gate, &tasks),
            Err(error) => {
                tracing::warn!(%error, "HTTP: cannot accept connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// From where and when a request arrived.
#[derive(Clone, Copy)]
struct Arrival {
    /// `None` on a unix socket.
    peer: Option<IpAddr>,
    time: Instant,
}

/// The parts of a request's head that its handler needs. They do not refer to the connection's buffer.
struct ParsedHead {
    found: Found,
    method: Method,
    target: Arc<str>,
    query: Query,
    caller: Caller,
    freshness: Option<Result<Freshness, BackendError>>,
}

/// A read whose response may be cached.
struct KnownRead {
    target: Target,
    /// Of the caller's token.
    accessor: Option<Uuid>,
}

/// The state that the connections of one listener share.
struct Server {
    context: Arc<Context>,
    router: Router,
    stopping: CancellationToken,
}

impl Server {
    /// Starts a task that serves the connection, or refuses it for its address or for a limit.
    fn spawn_connection(self: &Arc<Self>, stream: Stream, peer: Option<IpAddr>, gate: &Gate, tasks: &Tasks) {
        let limiter = &self.context.connection_limiter;
        let admitted = peer.map_or(Ok(()), |peer| gate.check(peer)).map_err(Refusal::Address);
        match admitted.and_then(|()| limiter.connection_permit(peer).map_err(Refusal::Limit)) {
            Ok(permit) => {
                let server = self.clone();
                let connection = async move {
                    server.serve_connection(stream, peer).await;
                    drop(permit);
                };
                tasks.spawn_short(connection.instrument(tracing::debug_span!("http", ?peer)));
            }
            Err(refusal) => {
                // If too many rejections are in progress, close the connection without a response.
                let Some(permit) = limiter.refusal(peer) else { return };
                tasks.spawn_short(async move {
                    refusal::refuse(stream, refusal).await;
                    drop(permit);
                });
            }
        }
    }

    /// Serves a connection with HTTP/1, unless its client chooses HTTP/2 in the TLS handshake.
    async fn serve_connection(self: Arc<Self>, mut stream: Stream, peer: Option<IpAddr>) {
        let _gauge = HTTP_CONNECTIONS.hold();
        if let Either::Right(tls) = &mut stream {
            match tls.is_http2().await {
                // Boxed, so that other connections do not have the size of its future.
                Ok(true) => return Box::pin(http2::serve(self, stream, peer)).await,
                Ok(false) => {}
                Err(error) => return tracing::debug!(%error, "connection ended"),
            }
        }

        let is_http_10 = AtomicBool::new(false);
        let ended = self.serve_http1(&mut stream, peer, &is_http_10).await;
        if let Err(error) = ended {
            // Invalid requests and disconnecting clients do not concern the operator.
            tracing::debug!(%error, "connection ended");
            // In HTTP/1.0, the end of the connection is also that of a complete body. TLS has its own mark for it.
            if let Either::Left(Either::Left(tcp)) = &stream
                && is_http_10.load(Ordering::Relaxed)
            {
                drop(tcp.set_zero_linger());
            }
        }
    }

    /// Fails if the connection ends within a response. `is_http_10` gets the version of the last request.
    async fn serve_http1(&self, stream: &mut Stream, peer: Option<IpAddr>, is_http_10: &AtomicBool) -> io::Result<()> {
        let phase = RequestPhase::default();
        let is_tls = matches!(stream, Either::Right(_));
        let stream = TimeoutStream::new(stream, TIMEOUTS, phase.clone());
        let service_phase = phase.clone();
        let service = service_fn(move |request: hyper::Request<_>| {
            is_http_10.store(request.version() == Version::HTTP_10, Ordering::Relaxed);
            let in_progress = service_phase.begin();
            let is_pipelined = service_phase.is_pipelined();
            async move {
                if is_pipelined {
                    tokio::task::yield_now().await;
                }
                let response = self.handle_request(request.map(Incoming::Left), peer, is_tls).await;
                Ok::<_, !>(response.map(|body| ResponseBody::new(body, in_progress)))
            }
        });

        let connection = http1::Builder::new()
            .max_buf_size(HEAD_BYTES)
            // Some scripts search for `X-Consul-Index` in Consul's letter case.
            .title_case_headers(true)
            .serve_connection(TokioIo::new(stream), service);
        tokio::pin!(connection);

        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = self.stopping.cancelled() => {
                // hyper would close a connection whose first request is still on its way. Clients do not repeat that one.
                let first_request = poll_fn(|context| match connection.as_mut().poll(context) {
                    Poll::Pending if phase.has_begun() => Poll::Ready(None),
                    polled => polled.map(Some),
                });
                if let Ok(Some(_)) = tokio::time::timeout(GRACE, first_request).await {
                    return Ok(());
                }
                connection.as_mut().graceful_shutdown();
                tokio::time::timeout(DRAIN_TIMEOUT, connection).await?
            }
        };
        ended.map_err(io::Error::other)
    }

    /// Answers a request of either version of HTTP, and records it in the trace, the audit log and the metrics.
    async fn handle_request(
        &self,
        request: hyper::Request<Incoming>,
        peer: Option<IpAddr>,
        is_tls: bool,
    ) -> Response<Body> {
        let arrival = Arrival { peer, time: Instant::now() };
        let (mut head, body) = request.into_parts();
        path_redirect::adopt_name_in_query(&mut head);
        let mut span = spans::arrival(&head, peer, is_tls, &self.context.reader, || {
            self.router.route(&head.method, &page::table_path(&self.context.settings.page, head.uri.path()))
        });
        let is_timed = !may_block(&head);
        let is_gzip_accepted = accepts_gzip(&head.headers);
        let audited = self.context.audit.as_ref().map(|_| AuditedRequest::new(&head, peer, &self.context));

        let mut admitted = self.check_head(&head, peer);
        if admitted.is_ok() && !is_tls && rebinding::is_possible(&head.headers, &self.context.settings) {
            admitted = Box::pin(rebinding::check(&self.context, &head, Claimant::client(peer))).await;
        }

        let answer = match admitted {
            Err(failure) => {
                route::metrics::count_unknown(failure.status());
                failure.into()
            }
            Ok(()) => {
                let known = self.known_read(&head, &body);
                let freshness = match known.as_ref().map(|known| known.target.cache_ref.mode) {
                    Some(Mode::Leader) => Some(span.around(Box::pin(self.context.reads.ensure(Mode::Leader))).await),
                    Some(mode) => self.context.reads.without_servers(mode),
                    None => None,
                };

                if let (Some(known), Some(Ok(freshness))) = (known, &freshness)
                    && let Some(answer) = self.cached_response(&known, *freshness, arrival)
                {
                    answer
                } else if let Some(read) = self.shared_read(&head, &body) {
                    // Releases the connection's buffer, which the next request can then use.
                    drop(head);
                    let answered = span.around(read.answer()).await;
                    let answered = answered.and_then(|answer| self.context.memory.repeated_response(peer, answer));
                    self.record_result(answered, read.endpoint(), read.target(), arrival)
                } else {
                    // Boxed, so that the two cases above do not copy its large future.
                    span.around(Box::pin(self.dispatch(head, body, arrival, freshness))).await
                }
            }
        };

        if let (Some(audit), Some(audited)) = (&self.context.audit, audited) {
            audited.record(audit, answer.status());
        }
        spans::answered(&mut span, answer.status());
        if answer.status() == StatusCode::FORBIDDEN {
            HTTP_DENIED.increment();
        }

        if is_gzip_accepted && let Some(body) = answer.large_body() {
            Box::pin(body.compress(Claimant::client(peer))).await;
        }
        let mut response = answer.into_response(is_gzip_accepted);
        if is_timed {
            HTTP_SECONDS.observe(arrival.time.elapsed());
        }
        self.add_common_headers(response.headers_mut());
        response
    }

    fn add_common_headers(&self, headers: &mut HeaderMap) {
        let acl = self.context.authority.settings();
        let policy = if acl.enabled && !acl.allows_by_default { "deny" } else { "allow" };
        headers.insert(DEFAULT_POLICY, HeaderValue::from_static(policy));
        access::add_headers(&self.context.settings.access, headers);
    }

    /// Checks what also holds for a cached response: the size of the head, the rate limits, and the namespace.
    fn check_head(&self, head: &Parts, peer: Option<IpAddr>) -> Result<(), Failure> {
        let target_bytes = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
        let headers_bytes: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let limit = self.context.settings.limits.headers_bytes;
        if target_bytes > TARGET_BYTES || headers_bytes > limit {
            ExceededLimit::HttpHead.report(peer);
            let is_target = target_bytes > TARGET_BYTES;
            return Err(if is_target { Failure::LongTarget(TARGET_BYTES) } else { Failure::LargeHead(limit) });
        }
        self.context.connection_limiter.check_limits(peer, head)?;
        tenants::check_headers(&head.headers)
    }

    /// Recognizes a read that the view has answered before, for the same permissions.
    fn known_read(&self, head: &Parts, body: &Incoming) -> Option<KnownRead> {
        let text = target_of_read(head, body)?;
        let authority = &self.context.authority;
        let (target, accessor) = if authority.is_enabled() {
            if may_have_token_parameter(head) {
                return None;
            }
            let caller = authority.identify_locally(&self.token_in_headers(head))?;
            (self.context.response_cache.target(&caller.sharing_key(), text)?, caller.accessor)
        } else {
            (self.context.response_cache.target(&[], text)?, None)
        };

        // A barrier would be wasted on a read that goes to a server.
        let may_be_cached = target.cache_ref.slot.strong_count() > 0 && !self.context.reader.is_withheld();
        may_be_cached.then_some(KnownRead { target, accessor })
    }

    fn cached_response(&self, known: &KnownRead, freshness: Freshness, arrival: Arrival) -> Option<Answer> {
        let Target { endpoint, cache_ref } = &known.target;
        let answer = confirmed_response(&self.context, cache_ref, freshness)?;
        let answer = self.context.memory.repeated_response(arrival.peer, answer).unwrap_or_else(Answer::from);
        route::metrics::count(*endpoint, &answer, arrival.time);
        cache_ref.usage_subject.count_cached(&self.context, known.accessor, freshness.consistency, &answer);
        Some(answer)
    }

    /// Joins an identical read of keys that is being forwarded to a server.
    fn shared_read(&self, head: &Parts, body: &Incoming) -> Option<SharedRead> {
        // A watch of this agent may have started a read that is blocked for clients.
        if !self.context.settings.access.blocked.is_empty() {
            return None;
        }
        let target = target_of_read(head, body).filter(|_| !may_have_token_parameter(head))?;
        self.context.shared_reads.join_key_read(target, || self.token_in_headers(head))
    }

    /// The token in the headers, or else the node's default token.
    fn token_in_headers(&self, head: &Parts) -> Credential {
        Credential::new(Caller::token_in(&head.headers)).or(&self.context.authority.own().default)
    }

    /// Applies the access restrictions, answers redirects and `OPTIONS`, and routes all other requests.
    async fn dispatch(
        &self,
        head: Parts,
        body: Incoming,
        arrival: Arrival,
        freshness: Option<Result<Freshness, BackendError>>,
    ) -> Answer {
        let path = head.uri.path();
        let access = &self.context.settings.access;
        let admitted = access::check(access, &head.method, path, arrival.peer);
        if let Err(failure) = admitted.and_then(|()| cross_site::check(&head, &access.response_headers)) {
            return failure.into();
        }

        if let Some(answer) = path_redirect::redirect(&head.method, path, head.uri.query())
            && !self.is_view_of_page(path)
            && head.extensions.get::<path_redirect::ExactPath>().is_none()
        {
            route::metrics::count_unknown(answer.status());
            return answer;
        }
        if head.method == Method::OPTIONS
            && let Some(answer) = self.router.options(&page::table_path(&self.context.settings.page, path))
        {
            return answer;
        }

        let span =
            tracing::debug_span!("request", method = %head.method, path = redaction::path(path, &self.context.reader));
        self.route_request(head, body, arrival, freshness).instrument(span).await
    }

    /// Whether the web UI interprets the path. Escaped slashes there belong to a name.
    fn is_view_of_page(&self, path: &str) -> bool {
        path.starts_with(self.context.settings.page.path.as_str()) && path_redirect::clean(path) == path
    }

    async fn route_request(
        &self,
        head: Parts,
        body: Incoming,
        arrival: Arrival,
        freshness: Option<Result<Freshness, BackendError>>,
    ) -> Answer {
        let path = page::table_path(&self.context.settings.page, head.uri.path());
        let found = match self.router.find(&head.method, &path) {
            Ok(found) => found,
            Err(failure) => {
                let answer = match failure {
                    // As in Go's server, `/v1/kv` means `/v1/kv/`.
                    Failure::NoEndpoint if !path.ends_with('/') && self.router.has(&format!("{path}/")) => {
                        path_redirect::redirect_to(&format!("{}/", decode_path(head.uri.path())), head.uri.query())
                    }
                    failure => self.context.adapt_to_version(failure, || None).into(),
                };
                route::metrics::count_unknown(answer.status());
                return answer;
            }
        };

        let query = Query::parse(head.uri.query().unwrap_or_default());
        let target: Arc<str> = head.uri.path_and_query().map_or("", PathAndQuery::as_str).into();
        let caller = Caller::new(&head.headers, &query, arrival.peer, &self.context.authority);
        let endpoint = found.endpoint;
        let parsed =
            ParsedHead { found, method: head.method.clone(), target: target.clone(), query, caller, freshness };
        // Release the connection's buffer of 8 kB, because a request may wait for minutes.
        drop(head);

        let answered = self.execute(parsed, body).await;
        self.record_result(answered, endpoint, &target, arrival)
    }

    /// Counts the request against its client's shares, receives its body, and runs its handler.
    async fn execute(&self, head: ParsedHead, body: Incoming) -> Result<Answer, Failure> {
        let context = &self.context;
        let endpoint = head.found.endpoint;
        let peer = head.caller.peer;
        let claimant = Claimant::client(peer);
        let is_blocking = head.query.filled("index").or(head.query.filled("hash")).is_some();
        let _watch = is_blocking.then(|| context.connection_limiter.watch(peer)).transpose()?;
        let mut lease = context.memory.handler(claimant, &head.target, is_blocking)?;

        let (body, body_stream) = if route::streams_body(endpoint) {
            memory::count_body(&mut lease, http2::STREAM_WINDOW_BYTES as usize)?;
            (Bytes::new(), Some(body::stream(body)))
        } else {
            (body::receive(body, &context.settings.limits, &mut lease).await?, None)
        };

        let request = Request {
            origin: Origin::Client,
            method: head.method,
            target: head.target.clone(),
            endpoint,
            parameter: head.found.parameter,
            query: head.query,
            body,
            claimant,
            body_stream: Mutex::new(body_stream),
            peer,
            client: head.caller.forwarded_for.or(peer),
            sender: None,
            token: head.caller.token,
            caller: context.authority.denied_caller(),
            freshness: head.freshness,
            stopping: self.stopping.clone(),
            response_cache: context.response_cache.clone(),
        };
        let answer = route::handle(context, request).await;

        // Lets `cached_response` answer the next request with this target.
        if let Some(cache_ref) = answer.as_ref().ok().and_then(Answer::cache_ref) {
            let key = cache_ref.caller.sharing_key();
            let sharing_key: &[u8] = if context.authority.is_enabled() { &key } else { &[] };
            context.response_cache.remember(sharing_key, &head.target, endpoint, cache_ref);
        }
        answer
    }

    /// Turns the result of an endpoint into a response, which is counted, and logged if it is a failure.
    fn record_result(
        &self,
        answered: Result<Answer, Failure>,
        endpoint: usize,
        target: &str,
        arrival: Arrival,
    ) -> Answer {
        let answer = answered.unwrap_or_else(|failure| {
            log_failure(&self.context, &ENDPOINTS[endpoint].method, target, arrival.peer, &failure);
            failure.into()
        });
        route::metrics::count(endpoint, &answer, arrival.time);
        answer
    }
}

/// Whether the client asks to wait, so that the response time is no measure of this node's speed.
fn may_block(head: &Parts) -> bool {
    let is_blocking = |pair: &str| pair.starts_with("index=") || pair.starts_with("hash=");
    head.uri.query().is_some_and(|query| query.split('&').any(is_blocking)) || head.uri.path() == profile::PATH
}

/// The path and query string of a GET request without a body.
fn target_of_read<'a>(head: &'a Parts, body: &Incoming) -> Option<&'a str> {
    let is_read = head.method == Method::GET && body.is_end_stream();
    head.uri.path_and_query().filter(|_| is_read).map(PathAndQuery::as_str)
}

/// Whether the query string may contain a token, also under a percent-encoded name.
fn may_have_token_parameter(head: &Parts) -> bool {
    let pairs = head.uri.query().unwrap_or_default().split('&');
    pairs.filter_map(|pair| pair.split_once('=')).any(|(name, _)| name == "token" || name.contains('%'))
}

/// Logs a failed request. Requests for missing objects and for exceeded limits are frequent and not logged.
fn log_failure(context: &Context, method: &Method, target: &str, from: Option<IpAddr>, failure: &Failure) {
    if !matches!(failure.status(), StatusCode::NOT_FOUND | StatusCode::TOO_MANY_REQUESTS) {
        let from = from.map(|address| address.to_string());
        let url = redaction::path(target, &context.reader);
        let error = redaction::text(&failure.to_string(), &context.reader);
        tracing::warn!(%method, url, from, %error, "Request error");
    }
}
