//! DNS over HTTPS (RFC 8484), with HTTP/1.1 and HTTP/2.
//!
//! A query is the body of a `POST`, or the parameter `dns` of a `GET`. A connection is closed when it is idle.

use std::{
    net::IpAddr,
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
use hickory_proto::{op::Message, rr::RecordType};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use lictor_base::{query::Query, tasks::grace_ended};
use lictor_net::{
    limits::{Capacity, Claimant, Paced, resets},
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

/// Serves a connection until it ends.
pub(super) async fn serve(
    stream: IncomingConnection,
    responder: Arc<Responder>,
    open_queries: Capacity,
    client: IpAddr,
) {
    let stopping = responder.tasks.stopping();
    let requests = Arc::new(RequestCount::default());
    let responder = Arc::new(responder);
    let counted = requests.clone();
    let service = service_fn(move |request| {
        let responder = responder.clone();
        let request_in_progress = RequestInProgress::new(&counted);
        let admitted = open_queries.take(Claimant::client(client), 1).map(|lease| (request, lease));
        async move {
            let response = match admitted {
                // Boxed, so that a refused request does not have the size of its future.
                Ok((request, _lease)) => Box::pin(respond(&responder, request, client)).await.unwrap_or_else(refusal),
                Err(_) => refusal((StatusCode::TOO_MANY_REQUESTS, "too many open queries: wait for their responses")),
            };
            drop(request_in_progress);
            Ok::<_, !>(response)
        }
    });

    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(IDLE_ENCRYPTED).max_buf_size(HEADERS_BYTES as usize);
    builder
        .http2()
        .max_concurrent_streams(MAX_WAITING)
        .max_pending_accept_reset_streams(MAX_WAITING as usize)
        .max_local_error_reset_streams(resets::MAX_ERRORS)
        .max_header_list_size(HEADERS_BYTES);
    let connection = builder.serve_connection(TokioIo::new(Paced::new(stream)), service);
    tokio::pin!(connection);

    let stopped = async {
        stopping.cancelled().await;
        if requests.begun.load(Relaxed) == 0 {
            grace_ended(&stopping).await;
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = requests.idle() => None,
        () = stopped => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            timeout(MESSAGE_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%client, %error, "DNS: the connection ended");
    }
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
