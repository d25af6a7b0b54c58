//! DNS over HTTPS (RFC 8484), with HTTP/1.1 and HTTP/2.
//!
//! A query is the body of a `POST`, or the parameter `dns` of a `GET`. A connection is closed when it is idle.

use std::{
    io,
    net::IpAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use base64::{
    Engine as _,
    alphabet::URL_SAFE,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use futures_util::FutureExt;
use hickory_proto::{op::Message, rr::RecordType};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use lictor_base::{query::Query, tasks::grace_ended};
use lictor_net::{
    http2::{self, RequestBody, Settings},
    limits::{Capacity, Claimant, Paced},
    tls::IncomingConnection,
};
use tokio::time::{sleep, timeout};

use super::streams::{IDLE_ENCRYPTED, MAX_WAITING, MESSAGE_TIMEOUT};
use crate::{
    handler::{QUESTION_BYTES, Transport},
    responder::{Outcome, Responder},
};

/// The path that clients use by convention.
const PATH: &str = "/dns-query";
/// The type of queries and responses.
const DNS_MESSAGE: HeaderValue = HeaderValue::from_static("application/dns-message");
/// Limit on the total size of a request's headers, in bytes. A query in `dns` is encoded, so it takes more than its size.
const HEADERS_BYTES: u32 = 16 * 1024;

/// The limits of each connection with HTTP/2. [`RequestCount`] finds an idle one, for both versions.
const HTTP2: Settings = Settings {
    max_streams: MAX_WAITING,
    max_header_bytes: HEADERS_BYTES,
    stream_window_bytes: 64 << 10,
    connection_window_bytes: 1 << 20,
    ping_interval: IDLE_ENCRYPTED,
    ping_limit: MESSAGE_TIMEOUT,
    stall_limit: IDLE_ENCRYPTED,
    idle_limit: None,
    drain_limit: MESSAGE_TIMEOUT,
};

/// The body of a request with HTTP/1, or with HTTP/2.
type Incoming = Either<hyper::body::Incoming, RequestBody>;

/// Serves a connection until it ends.
pub(super) async fn serve(
    mut stream: IncomingConnection,
    responder: Arc<Responder>,
    open_queries: Capacity,
    client: IpAddr,
) {
    let stopping = responder.tasks.stopping();
    let requests = Arc::new(RequestCount::default());
    let responder = Arc::new(responder);
    let admit = |request: Request<Incoming>| {
        let responder = responder.clone();
        let request_in_progress = RequestInProgress::new(&requests);
        let admitted = open_queries.take(Claimant::client(client), 1).map(|lease| (request, lease));
        async move {
            let response = match admitted {
                // Boxed, so that a refused request does not have the size of its future.
                Ok((request, _lease)) => Box::pin(respond(&responder, request, client)).await.unwrap_or_else(refusal),
                Err(_) => refusal((StatusCode::TOO_MANY_REQUESTS, "too many open queries: wait for their responses")),
            };
            drop(request_in_progress);
            response
        }
    };

    let stopped = async {
        stopping.cancelled().await;
        if requests.begun.load(Relaxed) == 0 {
            grace_ended(&stopping).await;
        }
    };
    let mut closing = pin!(async {
        tokio::select! {
            () = requests.idle() => {}
            () = stopped => {}
        }
    });

    let is_http2 = tokio::select! {
        is_http2 = stream.is_http2() => is_http2,
        () = closing.as_mut() => return,
    };
    let ended = match is_http2 {
        Ok(true) => {
            let respond = |request: Request<_>| {
                admit(request.map(Either::Right)).map(|mut response| {
                    http2::complete_headers(&mut response);
                    response
                })
            };
            return http2::serve(Paced::new(stream), &HTTP2, closing, respond).await;
        }
        Ok(false) => serve_http1(stream, closing, admit).await.map_err(io::Error::other),
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::debug!(%client, %error, "DNS: the connection ended");
    }
}

async fn serve_http1<F: Future<Output = Response<Full<Bytes>>>>(
    stream: IncomingConnection,
    closing: impl Future<Output = ()>,
    respond: impl Fn(Request<Incoming>) -> F,
) -> hyper::Result<()> {
    let service = service_fn(move |request: Request<_>| respond(request.map(Either::Left)).map(Ok::<_, !>));
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_ENCRYPTED).max_buf_size(HEADERS_BYTES as usize);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(Paced::new(stream)), service));
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = closing => {}
    }

    connection.as_mut().graceful_shutdown();
    timeout(MESSAGE_TIMEOUT, connection).await.unwrap_or(Ok(()))
}

/// The requests of a connection.
#[derive(Default)]
struct RequestCount {
    begun: AtomicUsize,
    in_progress: AtomicUsize,
}

impl RequestCount {
    /// Returns when no request was in progress for some time.
    async fn idle(&self) {
        loop {
            let before = self.begun.load(Relaxed);
            sleep(IDLE_ENCRYPTED).await;
            if self.in_progress.load(Relaxed) == 0 && self.begun.load(Relaxed) == before {
                return;
            }
        }
    }
}

struct RequestInProgress(Arc<RequestCount>);

impl RequestInProgress {
    fn new(requests: &Arc<RequestCount>) -> Self {
        requests.begun.fetch_add(1, Relaxed);
        requests.in_progress.fetch_add(1, Relaxed);
        Self(requests.clone())
    }
}

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        self.0.in_progress.fetch_sub(1, Relaxed);
    }
}

/// A refused request: its status, and what to do instead.
type Refused = (StatusCode, &'static str);

async fn respond(
    responder: &Arc<Responder>,
    request: Request<Incoming>,
    client: IpAddr,
) -> Result<Response<Full<Bytes>>, Refused> {
    let question = question(request).await?;
    let answer = match responder.answer_packet(&question, Transport::Encrypted, client) {
        Outcome::Now(answer) => answer,
        Outcome::PendingReply(pending) => pending.reply().await,
    };
    let answer = answer.ok_or((StatusCode::BAD_REQUEST, "The query is not a DNS query."))?;
    let age = HeaderValue::try_from(format!("max-age={}", least_ttl(&answer))).expect("digits");
    let mut response = Response::new(Full::from(answer));
    response.headers_mut().insert(header::CONTENT_TYPE, DNS_MESSAGE);
    response.headers_mut().insert(header::CACHE_CONTROL, age);
    Ok(response)
}

fn refusal((status, reason): Refused) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(format!("{reason}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, POST"));
    }
    response
}

/// The DNS message in a request.
async fn question(request: Request<Incoming>) -> Result<Bytes, Refused> {
    let (head, body) = request.into_parts();
    if head.uri.path() != PATH {
        return Err((StatusCode::NOT_FOUND, "DNS queries are answered at /dns-query."));
    }
    if head.method == Method::GET {
        return encoded_question(head.uri.query().unwrap_or_default());
    }
    if head.method != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "Send a DNS query with GET or POST."));
    }
    // Letter case and parameters do not matter (RFC 9110, section 8.3.1).
    let media_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    if !media_type.is_some_and(|name| name.trim().as_bytes().eq_ignore_ascii_case(DNS_MESSAGE.as_bytes())) {
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, "The Content-Type must be application/dns-message."));
    }
    let body = Limited::new(body, QUESTION_BYTES.into()).collect();
    match timeout(MESSAGE_TIMEOUT, body).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(_)) => Err((StatusCode::PAYLOAD_TOO_LARGE, "A DNS query may have 4096 bytes.")),
        Err(_) => Err((StatusCode::REQUEST_TIMEOUT, "The query did not arrive in time.")),
    }
}

fn encoded_question(query: &str) -> Result<Bytes, Refused> {
    const CONFIG: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const BASE64URL: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, CONFIG);
    let query = Query::parse(query);
    let encoded = query.get("dns").ok_or((StatusCode::BAD_REQUEST, "The parameter dns is missing."))?;
    let question = BASE64URL.decode(encoded).map_err(|_| (StatusCode::BAD_REQUEST, "dns is not base64url."))?;
    if question.len() > QUESTION_BYTES.into() {
        return Err((StatusCode::URI_TOO_LONG, "A DNS query may have 4096 bytes."));
    }
    Ok(question.into())
}

/// The time for which the whole answer is valid, in seconds. For the answer that a name does not exist, it is in the SOA
/// record (RFC 2308, section 5).
fn least_ttl(answer: &[u8]) -> u32 {
    let Ok(message) = Message::from_vec(answer) else { return 0 };
    let records = message.answers.iter().chain(&message.authorities).chain(&message.additionals);
    records.filter(|record| record.record_type() != RecordType::OPT).map(|record| record.ttl).min().unwrap_or(0)
}
