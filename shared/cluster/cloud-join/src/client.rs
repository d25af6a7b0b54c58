//! The HTTP client of all providers. It repeats throttled requests, limits time and size, and turns the error responses
//! of the different APIs into one line.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER},
};
use http_body_util::{BodyExt, Limited};
use lictor_net::outbound::{HttpUrl, Outbound, RequestError, Trust};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{DiscoveryError, endpoints::Endpoints};

/// Time limit of a request.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(20);
/// Time limit of a request to a metadata service. It is on the same host, and missing outside the cloud.
const METADATA_LIMIT: Duration = Duration::from_secs(3);
/// Size limit of a response. A page of 500 instances has a few megabytes.
const BODY_BYTES_MAX: usize = 16 << 20;
/// How often a throttled request is sent.
const ATTEMPTS_MAX: u32 = 4;
/// The pause before a throttled request is repeated, if the API demands none. It doubles each time.
const PAUSE: Duration = Duration::from_secs(1);
/// A request is not repeated if the API demands a longer pause. The example in DigitalOcean's reference has 29 seconds.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Maximum length of a reason in a message, in characters.
const REASON_MAX: usize = 300;
/// Replaces a secret in messages.
pub const HIDDEN: &str = "***";
/// Parts of the codes for a throttled request in responses with another status than 429 or 503: those of AWS (botocore,
/// `botocore/retries/standard.py`) and Google.
const THROTTLED: [&str; 4] = ["RequestLimitExceeded", "Throttling", "Throttled", "ateLimitExceeded"];

/// Sends the requests of providers. It is created without I/O.
#[derive(Clone)]
pub struct Client {
    pub(super) outbound: Arc<Outbound>,
    accepts_any_certificate: bool,
    /// The expected name in certificates; empty: the host.
    server_name: String,
    pub(super) endpoints: Arc<Endpoints>,
    pause: Duration,
}

impl Default for Client {
    fn default() -> Self {
        Self::new(Endpoints::default(), PAUSE)
    }
}

/// A request to an API.
pub struct Request {
    method: Method,
    url: String,
    headers: Vec<(HeaderName, String)>,
    body: Bytes,
    limit: Duration,
}

impl Request {
    pub fn get(url: impl Into<String>) -> Self {
        Self { method: Method::GET, url: url.into(), headers: Vec::new(), body: Bytes::new(), limit: REQUEST_LIMIT }
    }

    pub fn post(url: impl Into<String>, content_type: &str, body: String) -> Self {
        let request = Self { method: Method::POST, body: body.into(), ..Self::get(url) };
        request.header(CONTENT_TYPE, content_type)
    }

    /// A request with any method, body and time limit.
    pub fn new(method: Method, url: impl Into<String>, body: Bytes, limit: Duration) -> Self {
        Self { method, body, limit, ..Self::get(url) }
    }

    /// A request to a metadata service.
    pub fn metadata(method: Method, url: impl Into<String>) -> Self {
        Self { method, limit: METADATA_LIMIT, ..Self::get(url) }
    }

    /// Adds a header. Its value is hidden in messages.
    pub fn header(mut self, name: HeaderName, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub fn bearer(self, token: &str) -> Self {
        self.header(AUTHORIZATION, format!("Bearer {token}"))
    }
}

/// A successful response.
pub struct Reply {
    /// The request's method and URL, for messages.
    method: Method,
    url: HttpUrl,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    /// Parses the body as JSON.
    ///
    /// # Errors
    /// The body is not JSON, or misses a required field.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, DiscoveryError> {
        serde_json::from_slice(&self.body).map_err(|error| self.invalid(&error))
    }

    /// The body as text.
    ///
    /// # Errors
    /// The body is not UTF-8.
    pub fn text(&self) -> Result<String, DiscoveryError> {
        String::from_utf8(self.body.to_vec()).map_err(|error| self.invalid(&error))
    }

    /// The error for a body in another format than the documented one.
    pub fn invalid(&self, problem: &dyn std::fmt::Display) -> DiscoveryError {
        RequestError::new(&self.method, &self.url, &format_args!("invalid response: {problem}")).into()
    }
}

impl Client {
    pub(super) fn new(endpoints: Endpoints, pause: Duration) -> Self {
        Self {
            outbound: Arc::default(),
            accepts_any_certificate: false,
            server_name: String::new(),
            endpoints: Arc::new(endpoints),
            pause,
        }
    }

    /// A copy of the client with other TLS settings.
    pub(super) fn with_tls(&self, outbound: Option<Outbound>, accepts_any_certificate: bool) -> Self {
        let outbound = outbound.map_or_else(|| self.outbound.clone(), Arc::new);
        Self { outbound, accepts_any_certificate, ..self.clone() }
    }

    /// A client that expects this name in certificates.
    pub(super) fn with_server_name(self, server_name: String) -> Self {
        Self { server_name, ..self }
    }

    pub(super) fn trust(&self) -> Trust<'_> {
        Trust { name: &self.server_name, accept_any: self.accepts_any_certificate }
    }

    /// Sends a request, and repeats it if it is throttled.
    ///
    /// # Errors
    /// The method, the URL and the reason: a failed connection, or the API's own message.
    pub(super) async fn send(&self, request: &Request) -> Result<Reply, DiscoveryError> {
        let url = HttpUrl::parse(&request.url)?;
        let mut headers = HeaderMap::new();
        for (name, value) in &request.headers {
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| format!("the value for {name} has invalid characters"))?;
            headers.append(name, value);
        }

        let mut attempt = 1;
        let mut pause = self.pause;
        loop {
            let exchange = tokio::time::timeout(request.limit, self.exchange(request, &url, &headers)).await;
            let (status, reply) =
                exchange.unwrap_or_else(|_| Err(RequestError::timeout(&request.method, &url).into()))?;
            if status.is_success() {
                return Ok(reply);
            }

            let text = String::from_utf8_lossy(&reply.body);
            let retry_after = reply.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let next = retry_after.map_or(pause, Duration::from_secs);
            if attempt == ATTEMPTS_MAX || next > PAUSE_MAX || !is_throttled(status, &text) {
                let reason = without_header_values(reason(&text), &request.headers);
                let separator = if reason.is_empty() { "" } else { ": " };
                let reason = format_args!("{}{separator}{reason}", status.as_u16());
                return Err(RequestError::new(&request.method, &url, &reason).into());
            }

            tokio::time::sleep(next).await;
            attempt += 1;
            pause *= 2;
        }
    }

    async fn exchange(
        &self,
        request: &Request,
        url: &HttpUrl,
        headers: &HeaderMap,
    ) -> Result<(StatusCode, Reply), DiscoveryError> {
        let response = self.outbound.request(&request.method, url, headers, request.body.clone(), self.trust()).await?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| RequestError::new(&request.method, url, &error))?.to_bytes();
        Ok((head.status, Reply { method: request.method.clone(), url: url.clone(), headers: head.headers, body }))
    }
}

fn is_throttled(status: StatusCode, body: &str) -> bool {
    [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status)
        || THROTTLED.iter().any(|code| body.contains(code))
}

/// The message in an error response, in the formats of the supported APIs; otherwise empty. Identifiers of
/// single requests are removed, so that the same error has the same message each time.
pub fn reason(body: &str) -> String {
    let in_json = || {
        let body: Value = serde_json::from_str(body).ok()?;
        let fields = ["error_description", "message", "Message", "error"];
        let direct = fields.iter().find_map(|field| body.get(field)?.as_str());
        // The name of the outer field is `error`, or depends on the status in OpenStack's Compute API.
        let nested = || body.as_object()?.values().find_map(|fault| fault.get("message")?.as_str());
        direct.or_else(nested).map(str::to_owned)
    };
    let in_xml = || Some(format!("{}: {}", xml_element(body, "Code")?, xml_element(body, "Message")?));

    let message = in_json().or_else(in_xml).unwrap_or_default();
    let message = message.split("Trace ID:").next().unwrap_or_default();
    let words = message.split_whitespace().collect::<Vec<_>>().join(" ");
    words.chars().take(REASON_MAX).collect()
}

/// The text of the first element with this name in an error response, which need not be valid XML.
pub fn xml_element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>")).map(|(text, _)| text)
}

fn without_header_values(reason: String, headers: &[(HeaderName, String)]) -> String {
    let secrets = headers.iter().filter(|(name, _)| name != CONTENT_TYPE);
    without_secrets(reason, secrets.filter_map(|(_, value)| value.split_whitespace().last()))
}

/// Hides secrets in a text, except those so short that they may be a part of ordinary words.
pub fn without_secrets<'a>(text: String, secrets: impl Iterator<Item = &'a str>) -> String {
    secrets.filter(|secret| secret.len() > 7).fold(text, |text, secret| text.replace(secret, HIDDEN))
}
