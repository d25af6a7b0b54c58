//! The HTTP client: sends one request on a new connection, directly or through a proxy.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderMap, HeaderValue, Method, Request, Response,
    header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST, PROXY_AUTHORIZATION, TRANSFER_ENCODING, USER_AGENT},
};
use http_body_util::Full;
use hyper::body::Incoming;
use smol_str::SmolStr;

use super::{
    ConnectError, HttpUrl, Outbound, Protocol, RequestError, TransferError, Trust,
    exchange::{Capitalized, exchange, exchange_http2},
    proxy::Proxy,
    tls::HandshakeError,
};
use crate::tls::HTTP2;

/// Firewalls for applications refuse requests without a `User-Agent`.
pub(super) const DEFAULT_USER_AGENT: HeaderValue = HeaderValue::from_static("Lictor");

/// A request to a URL.
#[derive(Clone)]
pub struct HttpRequest {
    pub method: Method,
    pub url: HttpUrl,
    pub headers: HeaderMap,
    /// Names of headers whose letter case is kept. The others are sent like `Content-Type`.
    pub header_names: Vec<SmolStr>,
    pub body: Bytes,
}

/// Why an attempt has no response.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Http1(TransferError),
    #[error(transparent)]
    Http2(TransferError),
}

impl HttpRequest {
    /// Creates a request whose headers have the usual letter case.
    pub fn new(method: Method, url: HttpUrl, headers: HeaderMap, body: Bytes) -> Self {
        Self { method, url, headers, header_names: Vec::new(), body }
    }

    /// The request for an HTTP/1.1 server.
    fn with_path(&self) -> http::Result<Request<Full<Bytes>>> {
        self.with_target(self.url.target())
    }

    /// The request for a proxy or an HTTP/2 server. Both take the host from the URL.
    fn with_absolute_url(&self) -> http::Result<Request<Full<Bytes>>> {
        let host = self.host();
        let host = host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or_default();
        self.with_target(format!("{}://{host}{}", self.url.scheme(), self.url.target()))
    }

    fn with_target(&self, target: String) -> http::Result<Request<Full<Bytes>>> {
        let request = Request::builder().method(&self.method).uri(target);
        let request = request.extension(Capitalized(self.header_names.clone()));
        let mut request = request.body(Full::new(self.body.clone()))?;

        // `Host` comes first (RFC 9110, section 7.2), and the length is derived from the body.
        let headers = request.headers_mut();
        headers.extend(self.host().map(|host| (HOST, host)));
        let given = self.headers.iter().filter(|(name, _)| ![HOST, CONTENT_LENGTH, TRANSFER_ENCODING].contains(name));
        headers.extend(given.map(|(name, value)| (name.clone(), value.clone())));

        if let Some(authorization) = self.url.authorization() {
            headers.entry(AUTHORIZATION).or_insert(authorization);
        }
        headers.entry(USER_AGENT).or_insert(DEFAULT_USER_AGENT);
        headers.entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        Ok(request)
    }

    fn host(&self) -> Option<HeaderValue> {
        self.headers.get(HOST).filter(|host| !host.is_empty()).cloned().or_else(|| self.url.host_header())
    }
}

impl Outbound {
    /// Sends a request, and follows no redirect. A user in the URL is sent as Basic authorization unless `headers` contain
    /// another one. The caller must read the response's body and limit its size.
    // Not `async`, and therefore not compiled again, with an HTTP client, in every crate that calls it.
    pub fn request<'a>(
        &'a self,
        method: &'a Method,
        url: &'a HttpUrl,
        headers: &'a HeaderMap,
        body: Bytes,
        trust: Trust<'a>,
    ) -> BoxFuture<'a, Result<Response<Incoming>, RequestError>> {
        let request = HttpRequest::new(method.clone(), url.clone(), headers.clone(), body);
        Box::pin(async move { self.send(&request, trust).await })
    }

    pub(super) async fn send(
        &self,
        request: &HttpRequest,
        trust: Trust<'_>,
    ) -> Result<Response<Incoming>, RequestError> {
        let response = match request.url.is_secured() {
            true => self.send_secured(request, trust).await,
            false => self.send_plain(request).await,
        };
        response.map_err(|error| RequestError::new(&request.method, &request.url, &error))
    }

    async fn send_plain(&self, request: &HttpRequest) -> Result<Response<Incoming>, SendError> {
        let url = &request.url;
        let (stream, message) = match self.proxies.for_http(url.host(), url.port()) {
            Some(Proxy::Http(proxy)) => {
                let mut message = request.with_absolute_url()?;
                if let Some(authorization) = proxy.authorization() {
                    message.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
                }
                (self.open_proxy(proxy).await, message)
            }
            proxy => (self.connect_through(proxy, url.host(), url.port()).await, request.with_path()?),
        };
        exchange(stream?, message).await.map_err(SendError::Http1)
    }

    /// Offers HTTP/2 and HTTP/1.1, as Consul 1.21 does. Consul 1.10 negotiates nothing, and so also reaches servers that
    /// know neither name, or select HTTP/2 and do not speak it. These get a second attempt.
    async fn send_secured(&self, request: &HttpRequest, trust: Trust<'_>) -> Result<Response<Incoming>, SendError> {
        let error = match self.send_offering(Protocol::Http, request, trust).await {
            Err(SendError::Handshake(error)) if error.is_protocol_refused() => SendError::Handshake(error),
            Err(error @ SendError::Http2(_)) if request.method.is_idempotent() => error,
            result => return result,
        };
        self.send_offering(Protocol::Any, request, trust).await.or(Err(error))
    }

    async fn send_offering(
        &self,
        protocol: Protocol,
        request: &HttpRequest,
        trust: Trust<'_>,
    ) -> Result<Response<Incoming>, SendError> {
        let url = &request.url;
        let proxy = self.proxies.for_https(url.host(), url.port());
        let stream = self.connect_through(proxy, url.host(), url.port()).await?;
        let stream = self.tls.handshake(stream, url.host(), protocol, trust).await?;
        if stream.get_ref().1.alpn_protocol() != Some(HTTP2) {
            return exchange(stream, request.with_path()?).await.map_err(SendError::Http1);
        }

        let mut message = request.with_absolute_url()?;
        message.headers_mut().remove(HOST);
        message.headers_mut().remove(CONNECTION);
        exchange_http2(Box::new(stream), message).await.map_err(SendError::Http2)
    }
}
