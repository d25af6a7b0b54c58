//! Accepts connections, enforces limits on them, and executes their requests.
//!
//! Every resource that clients can use has a limit here or in `connection_limits`: connections (in total and per
//! address), the size of a request's headers and body, the time for both, and the request rate. When the node stops, no
//! more connections are accepted, a new connection can still send its first request, requests in flight are completed
//! (blocking queries return immediately), and connections that are still open after [`DRAIN_LIMIT`] are closed.

pub mod access;
mod body;
mod caller;
pub mod connection_limits;
pub mod cross_site;
mod http2;
pub mod path_redirect;
pub mod redaction;
mod refusal;
pub mod socket;
pub mod spans;
pub mod timeout_stream;

use std::{
    convert::Infallible,
    future::poll_fn,
    io,
    net::IpAddr,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Response, StatusCode, request::Parts, uri::PathAndQuery};
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use lictor_acl::Credential;
use lictor_base::{
    query::{Query, decode_path},
    tasks::{GRACE, Tasks},
};
use lictor_net::limits::Claimant;
use lictor_telemetry::metrics::{ExceededLimit, HTTP_CONNECTIONS, HTTP_DENIED, HTTP_SECONDS};
use parking_lot::Mutex;
use tokio_util::{either::Either, sync::CancellationToken};
use tracing::Instrument;

use self::{
    caller::{Audited, Caller},
    socket::{Listener, Stream},
    timeout_stream::{RequestPhase, ResponseBody, TimeoutStream, Timeouts},
};
use super::{
    Context, Failure,
    answer::{Answer, Body},
    read::cached_response,
    route::{self, Found, Origin, Request, Router},
};
use crate::{
    cache::{shared_body::accepts_gzip, shared_reads::SharedRead},
    handlers::{agent::profile, page},
    memory,
};

/// Maximum length of a request's head (request line and headers) in bytes. Longer ones are rejected without a response;
/// shorter ones that exceed the limits below get one.
const HEAD_BYTES: usize = 64 * 1024;
/// Limit on the path and query string of a request, in bytes. It leaves room for long keys.
const TARGET_BYTES: usize = 16 * 1024;
/// How long a connection may at least be idle between two requests. Common clients keep theirs for 90 seconds.
const IDLE_LIMIT: Duration = Duration::from_secs(120);
/// Timeout for the rest of a request's head after its first byte.
const HEAD_LIMIT: Duration = Duration::from_secs(10);
/// Timeout for the client to read data of a response.
const WRITE_LIMIT: Duration = Duration::from_secs(30);
const TIMEOUTS: Timeouts = Timeouts { write: WRITE_LIMIT, head: HEAD_LIMIT, idle: IDLE_LIMIT };
/// Timeout for requests in flight when the node stops.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// Pause after accepting a connection has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

const DEFAULT_POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");

/// Serves requests until the group of `tasks` stops, then completes those in flight. Must run
/// as a long-lived task of that group.
///
/// # Errors
/// None: after a failure, accepting is retried.
pub async fn serve(context: Arc<Context>, listener: impl Into<Listener>, tasks: Tasks) -> io::Result<()> {
    let listener = listener.into();
    let stopping = tasks.stopping();
    let connection_limiter = context.connection_limiter.clone();
    let server = Arc::new(Server { context, router: Router::new(), stopping: stopping.clone() });
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopping.cancelled() => return Ok(()),
        };
        match accepted {
            Ok((stream, peer)) => match connection_limiter.connection_permit(peer) {
                Ok(connection_permit) => {
                    let server = server.clone();
                    let connection = async move {
                        server.connection(stream, peer).await;
                        drop(connection_permit);
                    };
                    tasks.spawn_short(connection.instrument(tracing::debug_span!("http", ?peer)));
                }
                // If too many rejections are in progress, close the connection without a response.
                Err(full) => {
                    if let Some(place) = connection_limiter.refusal(peer) {
                        tasks.spawn_short(async move {
                            refusal::refuse(stream, full).await;
                            drop(place);
                        });
                    }
                }
            },
            Err(error) => {
                tracing::warn!(%error, "HTTP: cannot accept connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

struct Server {
    context: Arc<Context>,
    router: Router,
    stopping: CancellationToken,
}

impl Server {
    async fn connection(self: Arc<Self>, mut stream: Stream, peer: Option<IpAddr>) {
        let _held = HTTP_CONNECTIONS.hold();
        if let Either::Right(secured) = &mut stream {
            match secured.is_http2().await {
                // Boxed, so that other connections do not have the size of its future.
                Ok(true) => return Box::pin(http2::serve(self, stream, peer)).await,
                Ok(false) => {}
                Err(error) => return tracing::debug!(%error, "connection ended"),
            }
        }
        let stopping = self.stopping.clone();
        let turns = RequestPhase::default();
        let secured = matches!(stream, Either::Right(_));
        let stream = TimeoutStream::new(stream, TIMEOUTS, turns.clone());
        let phase = turns.clone();
        let service = service_fn(move |request| {
            let server = self.clone();
            let in_progress = turns.begin();
            let is_of_many = turns.is_of_many();
            async move {
                if is_of_many {
                    tokio::task::yield_now().await;
                }
                let response = server.handle_request(request, peer, secured).await;
                Ok::<_, Infallible>(response.map(|body| ResponseBody::new(body, in_progress)))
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
            () = stopping.cancelled() => {
                // hyper would close a connection whose first request is still on its way. Clients do not repeat that one.
                let first_request = poll_fn(|context| match connection.as_mut().poll(context) {
                    Poll::Pending if phase.has_begun() => Poll::Ready(None),
                    polled => polled.map(Some),
                });
                if let Ok(Some(_)) = tokio::time::timeout(GRACE, first_request).await {
                    return;
                }
                connection.as_mut().graceful_shutdown();
                match tokio::time::timeout(DRAIN_LIMIT, connection).await {
                    Ok(ended) => ended,
                    Err(_) => return tracing::debug!("connection closed with an unsent response"),
                }
            }
        };
        if let Err(error) = ended {
            // Invalid requests and disconnecting clients do not concern the operator.
            tracing::debug!(%error, "connection ended");
        }
    }

    async fn handle_request(
        &self,
        request: hyper::Request<Incoming>,
        peer: Option<IpAddr>,
        secured: bool,
    ) -> Response<Body> {
        let began = Instant::now();
        let (head, body) = request.into_parts();
        let mut span = spans::arrival(&head, peer, secured, &self.context.reader, || {
            self.router.route(&head.method, &page::own_path(&self.context.settings.page, head.uri.path()))
        });
        let waits = head
            .uri
            .query()
            .is_some_and(|query| query.split('&').any(|own| own.starts_with("index=") || own.starts_with("hash=")))
            || head.uri.path() == profile::PATH;
        let is_gzip_accepted = accepts_gzip(&head.headers);
        let audited = self.context.audit.as_ref().map(|_| Audited::new(&head, peer, &self.context));
        let answer = match self.check_limits(&head, peer) {
            Err(failure) => {
                route::metrics::count_unknown(failure.status());
                failure.into()
            }
            Ok(()) => {
                if let Some(answer) = self.cached_response(&head, &body, began) {
                    answer
                } else if let Some(read) = self.shared_read(&head, &body, peer) {
                    // Releases the connection's buffer, which the next request can then use.
                    drop(head);
                    let answered = span.around(read.answer()).await;
                    conclude(&self.context, answered, read.endpoint(), (&Method::GET, read.target()), peer, began)
                } else {
                    // Boxed, so that the two cases above do not copy its large future.
                    span.around(Box::pin(self.dispatch(head, body, peer, began))).await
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
        if !waits {
            HTTP_SECONDS.observe(began.elapsed());
        }
        let policy = self.context.authority.settings();
        let policy = if policy.enabled && !policy.allows_by_default { "deny" } else { "allow" };
        response.headers_mut().insert(DEFAULT_POLICY, HeaderValue::from_static(policy));
        access::add_headers(&self.context.settings.access, response.headers_mut());
        response
    }

    /// Checks the size of a request's head and the rate limits.
    fn check_limits(&self, head: &Parts, peer: Option<IpAddr>) -> Result<(), Failure> {
        let target_bytes = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
        let headers_bytes: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        let limit = self.context.settings.limits.headers_bytes;
        if target_bytes > TARGET_BYTES || headers_bytes > limit {
            ExceededLimit::HttpHead.report(peer);
            let is_target = target_bytes > TARGET_BYTES;
            return Err(if is_target { Failure::LongTarget(TARGET_BYTES) } else { Failure::LargeHead(limit) });
        }
        self.context.connection_limiter.check_limits(peer, head)
    }

    /// Returns a cached response for the same request and the same permissions, if it can be repeated.
    fn cached_response(&self, head: &Parts, body: &Incoming, began: Instant) -> Option<Answer> {
        let text = target_of_read(head, body)?;
        let authority = &self.context.authority;
        let (target, token) = if authority.is_enabled() {
            if may_have_token_parameter(head) {
                return None;
            }
            let known = authority.recall(&self.token_in_headers(head))?;
            (self.context.answers.target(&known.sharing_key(), text)?, known.accessor)
        } else {
            (self.context.answers.target(&[], text)?, None)
        };
        let answer = cached_response(&self.context, &target.repeat)?;
        route::metrics::count(target.endpoint, &answer, began);
        target.repeat.counted.count_cached(&self.context, token, &answer);
        Some(answer)
    }

    /// Joins an identical read of keys that is being forwarded to a server.
    fn shared_read(&self, head: &Parts, body: &Incoming, peer: Option<IpAddr>) -> Option<SharedRead> {
        let target = target_of_read(head, body).filter(|_| !may_have_token_parameter(head))?;
        let read = self.context.shared_reads.join_key_read(target, || self.token_in_headers(head))?;
        // A watch of this agent may have started a read that is blocked for clients.
        access::check(&self.context.settings.access, &head.method, head.uri.path(), peer).ok().and(Some(read))
    }

    /// The token in the headers, or else the node's default token.
    fn token_in_headers(&self, head: &Parts) -> Credential {
        Credential::new(Caller::token_in(&head.headers)).or(&self.context.authority.own().default)
    }

    async fn dispatch(&self, head: Parts, body: Incoming, peer: Option<IpAddr>, began: Instant) -> Answer {
        let path = head.uri.path();
        let access = &self.context.settings.access;
        let admitted = access::check(access, &head.method, path, peer);
        if let Err(failure) = admitted.and_then(|()| cross_site::check(&head, &access.response_headers)) {
            return failure.into();
        }
        if let Some(redirect) = path_redirect::redirect(path, head.uri.query()) {
            route::metrics::count_unknown(redirect.status());
            return redirect;
        }
        if head.method == Method::OPTIONS
            && let Some(answer) = self.router.options(&page::own_path(&self.context.settings.page, path))
        {
            return answer;
        }
        let span =
            tracing::debug_span!("request", method = %head.method, path = redaction::path(path, &self.context.reader));
        self.answer(head, body, peer, began).instrument(span).await
    }

    async fn answer(&self, head: Parts, body: Incoming, peer: Option<IpAddr>, began: Instant) -> Answer {
        let path = page::own_path(&self.context.settings.page, head.uri.path());
        let found = match self.router.find(&head.method, &path) {
            Ok(found) => found,
            Err(failure) => {
                let answer = match failure {
                    // As in Go's server, `/v1/kv` means `/v1/kv/`.
                    Failure::NoEndpoint if !path.ends_with('/') && self.router.has(&format!("{path}/")) => {
                        path_redirect::redirect_to(&format!("{}/", decode_path(head.uri.path())), head.uri.query())
                    }
                    failure => self.context.reworded(failure, || None).into(),
                };
                route::metrics::count_unknown(answer.status());
                return answer;
            }
        };
        let query = Query::parse(head.uri.query().unwrap_or_default());
        let target: Arc<str> = head.uri.path_and_query().map_or("", PathAndQuery::as_str).into();
        let method = head.method.clone();
        let caller = Caller::new(&head.headers, &query, peer, &self.context.authority);
        // Release the connection's buffer of 8 kB, because a request may wait for minutes.
        drop(head);
        let place = found.place;
        let asked = (method.clone(), target.clone());
        let answered = self.handle(found, method, target, query, body, caller).await;
        conclude(&self.context, answered, place, (&asked.0, &asked.1), peer, began)
    }

    async fn handle(
        &self,
        found: Found,
        method: Method,
        target: Arc<str>,
        query: Query,
        body: Incoming,
        caller: Caller,
    ) -> Result<Answer, Failure> {
        let claimant = Claimant::client(caller.peer);
        let waits = query.filled("index").or(query.filled("hash")).is_some();
        let _watch = waits.then(|| self.context.connection_limiter.watch(caller.peer)).transpose()?;
        let mut lease = self.context.memory.handler(claimant, &target, waits)?;
        let (body, pieces) = if route::takes_pieces(found.place) {
            memory::count_body(&mut lease, http2::STREAM_WINDOW_BYTES as usize)?;
            (Bytes::new(), Some(body::stream(body)))
        } else {
            (body::receive(body, &self.context.settings.limits, &mut lease).await?, None)
        };

        let stopping = self.stopping.clone();
        let answers = self.context.answers.clone();
        let endpoint = found.place;
        let parameter = found.parameter;
        let pieces = Mutex::new(pieces);
        let Caller { peer, forwarded_for, token } = caller;
        let origin = Origin::Client;
        let request = Request {
            origin,
            method,
            target,
            endpoint,
            parameter,
            query,
            body,
            claimant,
            pieces,
            peer,
            client: forwarded_for.or(peer),
            sender: None,
            token,
            caller: self.context.authority.denied_caller(),
            stopping,
            answers,
        };
        let context = &self.context;
        let target = request.target.clone();
        let answer = route::handle(context, request).await;
        if let Some(repeat) = answer.as_ref().ok().and_then(Answer::repeat) {
            let key = repeat.caller.sharing_key();
            let rights: &[u8] = if context.authority.is_enabled() { &key } else { &[] };
            context.answers.remember(rights, &target, endpoint, repeat);
        }
        answer
    }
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

/// Turns the result of an endpoint into a response, which is counted, and logged if it is a failure.
fn conclude(
    context: &Context,
    answered: Result<Answer, Failure>,
    endpoint: usize,
    (method, target): (&Method, &str),
    peer: Option<IpAddr>,
    began: Instant,
) -> Answer {
    let answer = answered
        .inspect_err(|failure| log_failure(context, method, target, peer, failure))
        .unwrap_or_else(Answer::from);
    route::metrics::count(endpoint, &answer, began);
    answer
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
