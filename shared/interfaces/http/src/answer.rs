//! A response before it is sent: status, headers and body.

use std::{
    cell::RefCell,
    fmt, io,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Either, Full, Limited, StreamBody};
use hyper::body::Frame;
use lictor_backend::{BackendError, ByteStream, Fetched};
use lictor_net::limits::{Exhausted, Lease};
use parking_lot::Mutex;
use serde::{Serialize, Serializer};

use super::Failure;
use crate::cache::{response_cache::CacheRef, shared_body::SharedBody};

/// Size limit in bytes of a response from another node or interface that must be read completely.
pub(super) const MAX_BUFFERED_BYTES: usize = 16 << 20;
const USUAL_HEADERS: usize = 8;
const WARNING: HeaderName = HeaderName::from_static("x-lictor-warning");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// The body of a response: complete or streamed.
pub type Body = Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;

/// The response of a handler.
#[derive(Debug)]
pub struct Answer {
    status: StatusCode,
    headers: HeaderMap,
    body: Content,
    /// How to repeat the response without calling the handler.
    cache_ref: Option<CacheRef>,
    /// The memory of the body, until it is sent.
    lease: Option<Arc<Lease>>,
}

enum Content {
    Whole(Arc<SharedBody>),
    /// An error closes the connection, so that the client notices that the response is incomplete.
    Stream {
        pieces: BoxStream<'static, io::Result<Bytes>>,
        /// The bytes of all pieces, if they are known.
        length: Option<usize>,
    },
}

impl fmt::Debug for Content {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(body) => body.plain().fmt(formatter),
            Self::Stream { .. } => formatter.write_str("a stream"),
        }
    }
}

impl Answer {
    fn new(status: StatusCode, headers: HeaderMap, body: Content) -> Self {
        Self { status, headers, body, cache_ref: None, lease: None }
    }

    /// 200 without a body.
    pub fn empty() -> Self {
        Self::new(StatusCode::OK, HeaderMap::new(), Content::whole(Bytes::new()))
    }

    /// 200 with a text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::with_body(Content::whole(text.into().into()), TEXT)
    }

    /// 200 with a text stream that lasts until `pieces` ends. It is polled only when
    /// the client has read the previous data.
    pub fn stream(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Self {
        Self::with_body(Content::Stream { pieces: pieces.map(Ok).boxed(), length: None }, TEXT)
    }

    /// 200 with a streamed file of this content type.
    pub(super) fn file(
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        content_type: HeaderValue,
    ) -> Self {
        Self::with_body(Content::Stream { pieces: pieces.boxed(), length: None }, content_type)
    }

    /// 200 with streamed JSON of exactly this length in bytes.
    pub(super) fn json_stream(pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static, length: u64) -> Self {
        let body = Content::Stream { pieces: pieces.boxed(), length: usize::try_from(length).ok() };
        Self::with_body(body, JSON).with_header(header::CONTENT_LENGTH, length)
    }

    /// 200 with encoded JSON.
    pub fn json(encoded: Bytes) -> Self {
        Self::with_body(Content::whole(encoded), JSON)
    }

    /// 200 with bytes, sent as plain text.
    pub(super) fn plain(bytes: Bytes) -> Self {
        Self::with_body(Content::whole(bytes), TEXT)
    }

    /// Replaces the body, after reading it completely. The limit is [`MAX_BUFFERED_BYTES`].
    pub(super) async fn map_body(self, change: impl FnOnce(Bytes) -> Bytes) -> Result<Self, Failure> {
        let body = match self.body {
            Content::Whole(body) => body.plain().clone(),
            Content::Stream { pieces, .. } => {
                let body = StreamBody::new(pieces.map(|piece| piece.map(Frame::data)));
                let whole = Limited::new(body, MAX_BUFFERED_BYTES).collect();
                let broken = |error| Failure::Rejected(format!("the response was incomplete: {error}"));
                whole.await.map_err(broken)?.to_bytes()
            }
        };
        Ok(Self { body: Content::whole(change(body)), lease: None, ..self })
    }

    /// The body, unless it is streamed.
    fn shared_body(&self) -> Option<&Arc<SharedBody>> {
        match &self.body {
            Content::Whole(body) => Some(body),
            Content::Stream { .. } => None,
        }
    }

    /// The body, if it is too large for the response cache.
    pub(super) fn large_body(&self) -> Option<Arc<SharedBody>> {
        self.shared_body().filter(|body| body.is_large()).cloned()
    }

    /// The bytes of the body without compression, if they are known.
    pub(super) fn length(&self) -> Option<usize> {
        match &self.body {
            Content::Whole(body) => Some(body.plain().len()),
            Content::Stream { length, .. } => *length,
        }
    }

    /// Keeps a lease until the response is sent. `take` gets the body unless it is streamed, and all recipients of a body share one lease.
    pub(super) fn counted(
        self,
        take: impl FnOnce(Option<&SharedBody>) -> Result<Lease, Exhausted>,
    ) -> Result<Self, Exhausted> {
        let lease = match &self.body {
            Content::Whole(body) => body.lease(|| take(Some(body)))?,
            Content::Stream { .. } => Arc::new(take(None)?),
        };
        Ok(Self { lease: Some(lease), ..self })
    }

    /// Refers to the response without keeping its body; `None` if the body is streamed.
    pub(super) fn downgrade(&self) -> Option<WeakAnswer> {
        let body = Arc::downgrade(self.shared_body()?);
        Some(WeakAnswer { status: self.status, headers: self.headers.clone(), body })
    }

    /// The response for another node; `None` if the body is a stream of unknown length.
    pub(super) fn into_fetched(self) -> Option<Fetched> {
        let Self { status, mut headers, body, lease, .. } = self;
        let status = status.as_u16();
        Some(match body {
            Content::Whole(body) => {
                Fetched { status, headers, body: body.clone().send(body.plain().clone(), lease), ..Fetched::default() }
            }
            Content::Stream { pieces, .. } => {
                let pieces = with_lease(pieces, lease);
                let rest_bytes = headers.remove(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
                let rest = pieces.map(|piece| piece.map_err(|error| BackendError::Failed(error.to_string())));
                Fetched { status, headers, rest: Some(ByteStream::new(rest)), rest_bytes, ..Fetched::default() }
            }
        })
    }

    fn with_body(body: Content, content_type: HeaderValue) -> Self {
        let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
        headers.insert(header::CONTENT_TYPE, content_type);
        Self::new(StatusCode::OK, headers, body)
    }

    /// Copies the response, sharing its body; `None` if the body is streamed.
    pub(super) fn try_clone(&self) -> Option<Self> {
        let body = Content::Whole(self.shared_body()?.clone());
        // A clone would have no room for the headers that each response adds.
        let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
        for (name, value) in &self.headers {
            headers.append(name, value.clone());
        }
        Some(Self::new(self.status, headers, body))
    }

    /// The memory that the body may use in bytes, including its compressed form.
    pub(super) fn weight_bytes(&self) -> usize {
        self.shared_body().map_or(0, |body| body.weight_bytes())
    }

    /// Lets the listener repeat the response from this cache entry.
    pub(super) fn with_cache_ref(self, cache_ref: CacheRef) -> Self {
        Self { cache_ref: Some(cache_ref), ..self }
    }

    pub(super) fn cache_ref(&self) -> Option<&CacheRef> {
        self.cache_ref.as_ref()
    }

    /// Whether the body is an empty JSON list.
    pub(super) fn is_empty_list(&self) -> bool {
        matches!(&self.body, Content::Whole(body) if **body.plain() == *b"[]")
    }

    pub(super) fn header(&self, name: &HeaderName) -> Option<&HeaderValue> {
        self.headers.get(name)
    }

    pub fn status(&self) -> StatusCode {
        self.status
    }

    #[must_use]
    pub fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: impl Into<HeaderValue>) -> Self {
        self.headers.insert(name, value.into());
        self
    }

    /// Adds texts for the operator to a successful response.
    pub(super) fn with_warnings(self, warnings: impl IntoIterator<Item = String>) -> Self {
        self.with_text_headers(&WARNING, warnings)
    }

    /// Adds a header for each text. Control characters, which a header cannot carry, become spaces.
    pub(super) fn with_text_headers(mut self, name: &HeaderName, texts: impl IntoIterator<Item = String>) -> Self {
        for text in texts {
            if let Ok(value) = HeaderValue::from_bytes(text.replace(char::is_control, " ").as_bytes()) {
                self.headers.append(name, value);
            }
        }
        self
    }

    /// Creates the HTTP response, compressed if the client accepts gzip and the body is large enough.
    #[must_use]
    pub fn into_response(mut self, accepts_gzip: bool) -> Response<Body> {
        let body = match self.body {
            Content::Whole(body) => {
                let bytes = body.negotiate(&mut self.headers, accepts_gzip);
                Either::Left(Full::new(body.send(bytes, self.lease)))
            }
            Content::Stream { pieces, .. } => {
                let pieces = with_lease(pieces, self.lease);
                Either::Right(StreamBody::new(pieces.map(|piece| piece.map(Frame::data)).boxed()))
            }
        };
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

/// A response that can be copied while a client is receiving it.
#[derive(Debug)]
pub(super) struct WeakAnswer {
    status: StatusCode,
    headers: HeaderMap,
    body: Weak<SharedBody>,
}

impl WeakAnswer {
    /// Copies the response, if its body still exists.
    pub fn upgrade(&self) -> Option<Answer> {
        let body = Content::Whole(self.body.upgrade()?);
        Some(Answer::new(self.status, self.headers.clone(), body))
    }
}

/// A response that is the same for all callers while the process runs. It is compressed once.
pub(super) struct StaticAnswer(Mutex<Answer>);

impl StaticAnswer {
    /// The body must not be streamed.
    pub fn new(mut answer: Answer) -> Self {
        if let Content::Whole(body) = &mut answer.body {
            *body = SharedBody::lasting(body.plain().clone());
        }
        Self(Mutex::new(answer))
    }

    pub fn try_clone(&self) -> Result<Answer, Failure> {
        self.0.lock().try_clone().ok_or(Failure::NoEndpoint)
    }
}

impl Content {
    fn whole(plain: Bytes) -> Self {
        Self::Whole(SharedBody::new(plain))
    }
}

/// Keeps a lease for as long as a stream exists.
pub(super) fn with_lease<S: Stream, L>(pieces: S, lease: L) -> impl Stream<Item = S::Item> {
    pieces.inspect(move |_| {
        let _held = &lease;
    })
}

/// A response from another node. The remaining body is streamed.
impl From<Fetched> for Answer {
    fn from(fetched: Fetched) -> Self {
        let length = Some(fetched.body_bytes());
        let Fetched { status, headers, body, rest, .. } = fetched;
        let body = match rest {
            None => Content::whole(body),
            Some(rest) => {
                let rest = rest.map(|piece| piece.map_err(io::Error::other));
                Content::Stream { pieces: stream::iter([Ok(body)]).chain(rest).boxed(), length }
            }
        };
        Self::new(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), headers, body)
    }
}

/// The result of a read is JSON.
impl From<Bytes> for Answer {
    fn from(encoded: Bytes) -> Self {
        Self::json(encoded)
    }
}

/// Encodes a value as JSON; with `pretty`, indented by four spaces.
pub fn encode(value: &impl Serialize, pretty: bool) -> Bytes {
    let mut bytes = Vec::with_capacity(1024);
    let encoded = if pretty {
        let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
        value.serialize(&mut serde_json::Serializer::with_formatter(&mut bytes, formatter))
    } else {
        serde_json::to_writer(&mut bytes, value)
    };
    encoded.expect("rows have text keys and are written to memory");
    // The response may be cached for a long time.
    bytes.shrink_to_fit();
    bytes.into()
}

/// Encodes rows as a JSON list. Only one row exists at a time.
pub(super) fn encode_list<R: Serialize>(rows: &mut dyn Iterator<Item = R>, pretty: bool) -> Bytes {
    struct List<'a, R>(RefCell<&'a mut dyn Iterator<Item = R>>);

    impl<R: Serialize> Serialize for List<'_, R> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(&mut *self.0.borrow_mut())
        }
    }

    encode(&List(RefCell::new(rows)), pretty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pretty_indents_by_four() {
        let value = serde_json::json!({"a": [1]});
        assert_eq!(encode(&value, true), "{\n    \"a\": [\n        1\n    ]\n}");
        assert_eq!(encode(&value, false), "{\"a\":[1]}");
    }

    #[test]
    fn lists_of_unknown_length() {
        for (below, compact, pretty) in [(0, "[]", "[]"), (2, "[0,1]", "[\n    0,\n    1\n]")] {
            let rows = || (0..5).filter(|row| *row < below);
            assert_eq!(encode_list(&mut rows(), false), compact);
            assert_eq!(encode_list(&mut rows(), true), pretty);
        }
    }
}
