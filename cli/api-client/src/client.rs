//! An HTTP client for agents: one connection per request, with a timeout for every wait.
//!
//! It is independent of endpoints and commands. Its errors read like those of Consul's own client, because scripts
//! match on them: `Get "http://127.0.0.1:8500/v1/agent/self": dial tcp 127.0.0.1:8500: connect: connection refused`.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::{
    future::BoxFuture,
    stream::{self, Stream},
};
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::{
    HeaderMap, Method, Request, StatusCode,
    body::{Body, Frame, Incoming},
    header::{self, HeaderName, HeaderValue, InvalidHeaderValue},
};
use lictor_base::{
    path_names::{UnfitName, check_names, name_in_query},
    query::encode,
};
use lictor_net::{
    outbound::{TransferError, exchange},
    tls::client_settings::ClientTlsSettings,
};
use serde::de::DeserializeOwned;
use tokio::{fs::File, io::AsyncReadExt, time::timeout};

use crate::endpoint::Endpoint;
pub use crate::{endpoint::AddressError, transport_error::TransportError};

/// Default timeout of a request. The slowest request is a graceful leave.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum size of a response body in bytes. A longer one is an error.
const BODY_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Size of the chunks in which a file is sent, in bytes.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of characters of an error response that are printed.
const REASON_MAX_CHARACTERS: usize = 1024;
/// The header that carries a token.
const TOKEN: HeaderName = HeaderName::from_static("x-consul-token");
/// The header that contains the index of a response.
const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
/// The header of a response without the rows that the caller may not see.
const FILTERED: HeaderName = HeaderName::from_static("x-consul-results-filtered-by-acls");
/// The header that says what a caller without a token may do.
pub(crate) const DEFAULT_POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");

/// Why a request has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The request was not sent, or the agent has not understood it.
    #[error(transparent)]
    UnfitName(#[from] UnfitName),
    /// No response was received.
    #[error("{verb} {url:?}: {reason}")]
    NoResponse {
        /// The method in the spelling of Go's client: `Get`, `Put`.
        verb: &'static str,
        /// The requested URL.
        url: String,
        reason: TransportError,
    },
    /// The response has an error status.
    #[error("Unexpected response code: {} ({reason})", status.as_u16())]
    Status {
        status: StatusCode,
        /// The body.
        reason: String,
        /// The agent that responded, with the client's settings.
        agent: Box<Agent>,
    },
    /// The response is not the expected JSON.
    #[error("invalid response from {url:?}")]
    Json {
        /// The requested URL.
        url: String,
        /// The error and its position.
        source: serde_json::Error,
    },
}

impl ClientError {
    /// Whether no connection to `address` could be opened.
    pub fn is_unreachable(&self, address: &str) -> bool {
        let Self::NoResponse { url, reason, .. } = self else { return false };
        url.starts_with(address) && matches!(reason, TransportError::DialTcp(_) | TransportError::DialTimeout { .. })
    }

    /// Whether a request without TLS broke off after the connection was made, as it does at a port for HTTPS.
    pub fn may_need_tls(&self) -> bool {
        let is_plain_tcp = |url: &str| url.starts_with("http://") && !url.starts_with("http://localhost/");
        matches!(self, Self::NoResponse { url, reason: TransportError::Transfer(_), .. } if is_plain_tcp(url))
    }
}

/// A client for the HTTP API of an agent, or for another server.
#[derive(Clone, Debug)]
pub struct Agent {
    pub(crate) endpoint: Endpoint,
    headers: HeaderMap,
    /// Query parameters for every request: `name=value`, encoded.
    parameters: Vec<String>,
    token_origin: Option<&'static str>,
    /// Whether the requests concern this agent itself, so that no other agent could serve them.
    pub(crate) is_subject: bool,
    timeout: Duration,
    body_max_bytes: usize,
    may_lack_rows: Arc<AtomicBool>,
}

/// A successful response, or one with status 404.
#[derive(Debug)]
pub struct AgentResponse {
    /// Whether the requested object exists.
    pub found: bool,
    /// The index, if the response has one.
    pub index: Option<u64>,
    /// Whether rows that the caller may not see are missing.
    pub is_filtered: bool,
    pub headers: HeaderMap,
    /// The complete body.
    pub body: Bytes,
}

impl Agent {
    /// Creates a client for `HOST:PORT`, `http://HOST:PORT`, `https://HOST:PORT` or `unix:///PATH`. Sends nothing yet.
    ///
    /// # Errors
    /// Another scheme, or neither a host and a port nor a path.
    pub fn new(address: &str) -> Result<Self, AddressError> {
        Ok(Self {
            endpoint: Endpoint::parse(address)?,
            headers: HeaderMap::new(),
            parameters: Vec::new(),
            token_origin: None,
            is_subject: false,
            timeout: REQUEST_TIMEOUT,
            body_max_bytes: BODY_MAX_BYTES,
            may_lack_rows: Arc::default(),
        })
    }

    pub(crate) fn for_itself(self) -> Self {
        Self { is_subject: true, ..self }
    }

    /// The address as `-http-addr` takes it.
    pub fn address(&self) -> String {
        match &self.endpoint {
            Endpoint::Tcp(address) => address.to_string(),
            Endpoint::Tls(address, _) => format!("https://{address}"),
            Endpoint::Unix(path) => format!("unix://{}", path.display()),
        }
    }

    /// Further addresses of loopback do not count: the servers of a trial on one machine have them.
    pub(crate) fn is_on_localhost(&self) -> bool {
        match &self.endpoint {
            Endpoint::Tcp(address) | Endpoint::Tls(address, _) => {
                matches!(address.host(), "127.0.0.1" | "[::1]" | "localhost")
            }
            Endpoint::Unix(_) => true,
        }
    }

    /// Connects with TLS and these settings.
    pub fn with_tls(mut self, settings: ClientTlsSettings) -> Self {
        self.endpoint = self.endpoint.with_tls(settings);
        self
    }

    /// Whether the address has the scheme `https`.
    pub fn is_https(&self) -> bool {
        self.endpoint.scheme() == "https"
    }

    /// Sends a token with every request. `origin` is its source: a flag, a variable, a file.
    ///
    /// # Errors
    /// The token contains characters that a header cannot carry.
    pub fn with_token(self, token: &str, origin: &'static str) -> Result<Self, InvalidHeaderValue> {
        let mut token = HeaderValue::from_bytes(token.as_bytes())?;
        token.set_sensitive(true);
        Ok(Self { token_origin: Some(origin), ..self.with_header(TOKEN, token) })
    }

    /// The source of the token, or `None` if no token is sent.
    pub fn token_origin(&self) -> Option<&'static str> {
        self.token_origin
    }

    /// Whether access control may have hidden rows of a response so far.
    pub fn may_lack_rows(&self) -> bool {
        self.may_lack_rows.load(Relaxed)
    }

    /// Adds a header to every request.
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Adds a parameter to every request.
    pub fn with_parameter(mut self, name: &str, value: &str) -> Self {
        self.parameters.push(format!("{name}={}", encode(value)));
        self
    }

    /// Sets the timeout of a request.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the maximum size of a response body in bytes.
    pub fn with_body_limit(mut self, bytes: usize) -> Self {
        self.body_max_bytes = bytes;
        self
    }

    /// The URL for a path that begins with `/`.
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{}", self.endpoint.scheme(), self.endpoint.host(), self.with_parameters(path))
    }

    fn with_parameters(&self, path: &str) -> String {
        let separators = [if path.contains('?') { "&" } else { "?" }].into_iter().chain(std::iter::repeat("&"));
        self.parameters
            .iter()
            .zip(separators)
            .fold(path.into(), |path, (parameter, separator)| path + separator + parameter)
    }

    /// Sends a GET request and parses the JSON response.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let answer = self.get_response(path).await?;
        self.decode(path, &answer.body)
    }

    /// Sends a GET request and returns the response.
    pub async fn get_response(&self, path: &str) -> Result<AgentResponse, ClientError> {
        self.request(Method::GET, path, Bytes::new()).await
    }

    /// Sends a GET request. Status 404 is not an error.
    pub async fn find(&self, path: &str) -> Result<AgentResponse, ClientError> {
        let (status, answer) = self.exchange(Method::GET, path, Bytes::new()).await?;
        if answer.found && !status.is_success() { Err(self.status_error(status, &answer.body)) } else { Ok(answer) }
    }

    /// Sends a request with a body and returns the response body.
    pub async fn send(&self, method: Method, path: &str, body: impl Into<Bytes>) -> Result<Bytes, ClientError> {
        Ok(self.request(method, path, body.into()).await?.body)
    }

    /// Sends a DELETE request and returns the response body.
    pub async fn delete(&self, path: &str) -> Result<Bytes, ClientError> {
        Ok(self.request(Method::DELETE, path, Bytes::new()).await?.body)
    }

    /// Sends a PUT request with a body, which may be empty, and returns the response body.
    pub async fn put(&self, path: &str, body: impl Into<Bytes>) -> Result<Bytes, ClientError> {
        Ok(self.request(Method::PUT, path, body.into()).await?.body)
    }

    /// Sends a PUT request with a body. Status 409 is not an error: the response describes the conflict.
    pub async fn put_or_conflict(&self, path: &str, body: impl Into<Bytes>) -> Result<Bytes, ClientError> {
        let (status, answer) = self.exchange(Method::PUT, path, body.into()).await?;
        if status.is_success() || status == StatusCode::CONFLICT {
            return Ok(answer.body);
        }
        Err(self.status_error(status, &answer.body))
    }

    /// Sends a POST request without a body and returns the response body.
    pub async fn post(&self, path: &str) -> Result<Bytes, ClientError> {
        Ok(self.request(Method::POST, path, Bytes::new()).await?.body)
    }

    /// Uploads a file with a PUT request, in chunks. The timeout
    /// covers the whole upload, so choose it by the size of the file.
    pub async fn put_file(&self, path: &str, file: File) -> Result<AgentResponse, ClientError> {
        let exchange = async {
            let exchange = self.begin_with(Method::PUT, path, StreamBody::new(chunks(file))).await?;
            exchange.finish(self.body_max_bytes).await
        };
        let (status, answer) = self.run_step("Put", path, exchange).await?;
        if status.is_success() { Ok(answer) } else { Err(self.status_error(status, &answer.body)) }
    }

    /// Sends a GET request and streams the response. The timeout applies until the response begins.
    pub async fn stream(&self, path: &str) -> Result<StreamingResponse, ClientError> {
        let exchange = self.run_step("Get", path, self.begin(Method::GET, path, Bytes::new())).await?;
        if exchange.status.is_success() {
            return Ok(exchange);
        }

        let status = exchange.status;
        let body = self.run_step("Get", path, exchange.read_body(self.body_max_bytes)).await?;
        Err(self.status_error(status, &body))
    }

    /// Parses a response body.
    pub fn decode<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> Result<T, ClientError> {
        serde_json::from_slice(body).map_err(|source| ClientError::Json { url: self.url(path), source })
    }

    /// Sends a request, and returns the response with its headers.
    pub async fn request(&self, method: Method, path: &str, body: Bytes) -> Result<AgentResponse, ClientError> {
        let (status, answer) = self.exchange(method, path, body).await?;
        if status == StatusCode::BAD_REQUEST
            && answer.body.starts_with(b"Missing ")
            && let Some(name) = name_in_query(path)
        {
            // Consul looks for the name only in the path.
            return Err(UnfitName(name).into());
        }
        if status.is_success() { Ok(answer) } else { Err(self.status_error(status, &answer.body)) }
    }

    fn exchange<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<(StatusCode, AgentResponse), ClientError>> {
        Box::pin(async move {
            let verb = match method {
                Method::GET => "Get",
                Method::DELETE => "Delete",
                Method::POST => "Post",
                _ => "Put",
            };
            let exchange = async { self.begin(method, path, body).await?.finish(self.body_max_bytes).await };
            let (status, answer) = self.run_step(verb, path, exchange).await?;

            // Agents tell only callers with a token that rows are missing.
            let needs_token = self.token_origin.is_none()
                && answer.headers.get(DEFAULT_POLICY).is_some_and(|policy| policy == "deny");
            self.may_lack_rows.fetch_or(answer.is_filtered || needs_token, Relaxed);
            Ok((status, answer))
        })
    }

    fn status_error(&self, status: StatusCode, body: &[u8]) -> ClientError {
        let reason = String::from_utf8_lossy(body).trim().chars().take(REASON_MAX_CHARACTERS).collect();
        ClientError::Status { status, reason, agent: Box::new(self.clone()) }
    }

    /// Runs a step of a request within the timeout, unless a name would change the path. Its error gets the method and the URL.
    async fn run_step<T>(
        &self,
        verb: &'static str,
        path: &str,
        step: impl Future<Output = Result<T, TransportError>>,
    ) -> Result<T, ClientError> {
        check_names(path)?;
        let result = timeout(self.timeout, step).await.unwrap_or(Err(TransportError::Timeout(self.timeout)));
        result.map_err(|reason| ClientError::NoResponse { verb, url: self.url(path), reason })
    }

    async fn begin(&self, method: Method, path: &str, body: Bytes) -> Result<StreamingResponse, TransportError> {
        self.begin_with(method, path, Full::new(body)).await
    }

    async fn begin_with<B>(&self, method: Method, path: &str, body: B) -> Result<StreamingResponse, TransportError>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let stream = self.endpoint.connect().await?;

        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = self
            .with_parameters(path)
            .parse()
            .map_err(|cause| TransportError::InvalidPath { path: path.into(), cause })?;
        let host = HeaderValue::from_str(self.endpoint.host())?;
        request.headers_mut().insert(header::HOST, host);
        request.headers_mut().extend(self.headers.clone());

        let (head, body) = exchange(stream, request).await?.into_parts();
        Ok(StreamingResponse { status: head.status, headers: head.headers, body })
    }
}

/// A response whose body is still being received.
pub struct StreamingResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Incoming,
}

impl StreamingResponse {
    /// The index, if the response has one.
    pub fn index(&self) -> Option<u64> {
        self.headers.get(INDEX).and_then(|index| index.to_str().ok()?.parse().ok())
    }

    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// The next piece of the body, or `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, TransferError> {
        while let Some(frame) = self.body.frame().await {
            if let Ok(data) = frame?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    async fn finish(mut self, max_bytes: usize) -> Result<(StatusCode, AgentResponse), TransportError> {
        let status = self.status;
        let index = self.index();
        let headers = std::mem::take(&mut self.headers);
        let is_filtered = headers.get(FILTERED).is_some_and(|filtered| filtered == "true");
        let found = status != StatusCode::NOT_FOUND;
        Ok((status, AgentResponse { found, index, is_filtered, headers, body: self.read_body(max_bytes).await? }))
    }

    async fn read_body(self, max_bytes: usize) -> Result<Bytes, TransportError> {
        let body = Limited::new(self.body, max_bytes).collect().await;
        Ok(body.map_err(TransferError)?.to_bytes())
    }
}

/// The content of a file as a request body.
fn chunks(file: File) -> impl Stream<Item = io::Result<Frame<Bytes>>> + Send {
    stream::try_unfold(file, |mut file| async move {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        let read = file.read_buf(&mut chunk).await?;
        Ok((read > 0).then(|| (Frame::data(chunk.freeze()), file)))
    })
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
        task::JoinHandle,
    };

    use super::*;

    /// An agent that sends `answer` to one request, and a task that returns the request.
    async fn agent_with_answer(answer: &'static str) -> (Agent, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let agent = Agent::new(&listener.local_addr().unwrap().to_string()).unwrap();
        let asked = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = vec![0; 4096];
            let length = stream.read(&mut asked).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&asked[..length]).into_owned()
        });
        (agent, asked)
    }

    #[tokio::test]
    async fn a_request_has_the_host_the_token_and_the_body() {
        let (agent, asked) = agent_with_answer("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue").await;
        let agent = agent.with_token("secret", "-token").unwrap();
        assert_eq!(agent.put("/v1/agent/reload?pretty", "body").await.unwrap(), "true");
        let asked = asked.await.unwrap();
        assert!(asked.starts_with("PUT /v1/agent/reload?pretty HTTP/1.1\r\nhost: 127.0.0.1:"), "{asked}");
        assert!(asked.contains("\r\nx-consul-token: secret\r\n") && asked.ends_with("\r\n\r\nbody"), "{asked}");
    }

    #[tokio::test]
    async fn errors_are_the_sentences_of_consuls_client() {
        for (answer, expected) in [
            ("HTTP/1.1 500 No\r\nContent-Length: 10\r\n\r\nNo leader\n", "Unexpected response code: 500 (No leader)"),
            ("HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n", "Unexpected response code: 403 ()"),
            (
                "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nnot json!",
                "invalid response from \"http://ADDRESS/v1/x\": expected ident at line 1 column 2",
            ),
            ("", "Get \"http://ADDRESS/v1/x\": EOF"),
        ] {
            let (agent, _asked) = agent_with_answer(answer).await;
            let error = anyhow::Error::from(agent.get::<u32>("/v1/x").await.unwrap_err());
            assert_eq!(format!("{error:#}"), expected.replace("ADDRESS", agent.endpoint.host()));
        }
    }

    #[tokio::test]
    async fn an_agent_that_does_not_listen_is_named() {
        let closed = lictor_test_support::ReservedPort::free();
        let address = closed.address;
        let error = Agent::new(&address.to_string()).unwrap().put("/v1/agent/leave", "").await.unwrap_err();
        let expected =
            format!("Put \"http://{address}/v1/agent/leave\": dial tcp {address}: connect: connection refused");
        assert_eq!(error.to_string(), expected);
    }

    #[tokio::test]
    async fn an_agent_that_does_not_answer_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let agent = Agent::new(&listener.local_addr().unwrap().to_string()).unwrap();
        let error = agent.with_timeout(Duration::from_millis(50)).get::<u32>("/v1/x").await.unwrap_err();
        assert!(error.to_string().ends_with("no response within 50ms"), "{error}");
    }
}
