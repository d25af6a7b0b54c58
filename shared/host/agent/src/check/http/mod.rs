//! HTTP checks: a run sends a request and judges the status code. 2xx passes, 429 warns, any other is critical.
//!
//! Redirects are followed as by Go's `net/http`: credentials are sent only to the first host and its subdomains.

use std::{str::FromStr, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{
        ACCEPT, AUTHORIZATION, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_LOCATION, CONTENT_TYPE, COOKIE, HOST,
        LOCATION, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, USER_AGENT, WWW_AUTHENTICATE,
    },
};
use http_body_util::BodyExt;
use hyper::{body::Incoming, ext::ReasonPhrase};
use lictor_base::process::Tail;
use lictor_net::outbound::{HttpUrl, Outbound, Trust, request_error, request_timeout};
use lictor_registry::model::{CheckDefinition, Status};
use tokio::time::{Instant, timeout_at};

use super::{CheckKind, output, runner::Runner, trust};

#[cfg(test)]
mod tests;

/// Maximum number of redirects in one run.
const REDIRECTS_MAX: usize = 10;
/// Maximum number of bytes read from a body. Only the last ones are kept, as in Consul.
const BODY_READ_MAX: u64 = 1 << 20;
/// Headers that are sent only to the host that they are configured for.
const CREDENTIALS: [HeaderName; 6] = [
    AUTHORIZATION,
    COOKIE,
    HeaderName::from_static("cookie2"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    WWW_AUTHENTICATE,
];
/// Headers that describe a body.
const ABOUT_BODY: [HeaderName; 4] = [CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_LOCATION, CONTENT_TYPE];

/// Requests a URL.
pub(super) struct Http;

impl CheckKind for Http {
    fn name(&self) -> &'static str {
        "http"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.http.is_empty()
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let in_container = runner.is_from_container();
            let probe = async move |definition: &CheckDefinition, limit, outbound: &Outbound| {
                probe(definition, in_container, limit, outbound).await
            };
            runner.repeat_request(probe).await;
        })
    }
}

/// Sends the request of `definition`, follows redirects unless they are disabled,
/// and judges the response, even if its body is not complete within `limit`.
/// The check of a container follows those to its own address and port.
async fn probe(
    definition: &CheckDefinition,
    in_container: bool,
    limit: Duration,
    outbound: &Outbound,
) -> (Status, String) {
    let deadline = Instant::now() + limit;
    let answered = async {
        let (url, mut request) = Request::of(definition)?;
        let method = request.method.clone();
        let follows = |location: &str| !definition.disable_redirects || (in_container && url.is_own_address(location));
        match timeout_at(deadline, request.send(follows, trust(definition), outbound)).await {
            Ok(response) => Ok((format!("HTTP {method} {url}"), response?)),
            Err(_) => Err(request_timeout(&method, &url)),
        }
    };
    match answered.await {
        Ok((request, response)) => judge(&request, response, output::captured(definition), deadline).await,
        Err(failure) => (Status::Critical, failure),
    }
}

/// The current request. Each redirect changes it.
struct Request {
    method: Method,
    url: HttpUrl,
    headers: HeaderMap,
    body: Bytes,
}

impl Request {
    /// Creates the first request of a check. Also returns its URL.
    fn of(definition: &CheckDefinition) -> Result<(HttpUrl, Self), String> {
        let method = match definition.method.as_str() {
            "" => Method::GET,
            method => Method::from_str(method).map_err(|_| format!("net/http: invalid method {method:?}"))?,
        };
        let url = HttpUrl::parse(&definition.http)?;
        let body = Bytes::copy_from_slice(definition.body.as_bytes());
        Ok((url.clone(), Self { method, url, headers: headers(definition)?, body }))
    }

    /// Sends the request and follows redirects.
    async fn send(
        &mut self,
        follows: impl Fn(&str) -> bool,
        trust: Trust<'_>,
        outbound: &Outbound,
    ) -> Result<Response<Incoming>, String> {
        let (method, first) = (self.method.clone(), self.url.clone());
        for _ in 0..=REDIRECTS_MAX {
            let Self { method, url, headers, body } = &*self;
            let response = outbound.request(method, url, headers, body.clone(), trust).await?;
            let Some(location) = location(&response).filter(|location| follows(location)) else { return Ok(response) };
            self.follow(response.status(), &location, &first)?;
        }
        Err(request_error(&method, &self.url, &format_args!("stopped after {REDIRECTS_MAX} redirects")))
    }

    /// Changes the request to follow a redirect.
    fn follow(&mut self, status: StatusCode, location: &str, first: &HttpUrl) -> Result<(), String> {
        let wrong = |problem| format!("failed to parse Location header: {problem}");
        let next =
            self.url.join(location).map_err(|problem| request_error(&self.method, &self.url, &wrong(problem)))?;
        if !matches!(status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
            if self.method != Method::HEAD {
                self.method = Method::GET;
            }
            self.body = Bytes::new();
            ABOUT_BODY.iter().for_each(|name| _ = self.headers.remove(name));
        }
        if !first.trusts(&next) {
            CREDENTIALS.iter().for_each(|name| _ = self.headers.remove(name));
        }
        // An absolute redirect may lead to another server, for which a configured `Host` header is wrong.
        if !HttpUrl::is_relative(location) {
            self.headers.remove(HOST);
        }
        self.url = next;
        Ok(())
    }
}

fn headers(definition: &CheckDefinition) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, values) in &definition.header {
        let header = HeaderName::from_str(name).map_err(|_| format!("net/http: invalid header field name {name:?}"))?;
        for value in values {
            // The value may be a secret, so the error omits it.
            let wrong = |_| format!("net/http: invalid header field value for {name:?}");
            headers.append(header.clone(), HeaderValue::from_str(value).map_err(wrong)?);
        }
    }
    headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("Lictor Health Check"));
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static("text/plain, text/*, */*"));
    Ok(headers)
}

/// Returns the target of a redirect, or `None` if the response is final.
fn location(response: &Response<Incoming>) -> Option<String> {
    let redirects = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    let location = response.headers().get(LOCATION).filter(|location| redirects && !location.is_empty())?;
    Some(String::from_utf8_lossy(location.as_bytes()).into_owned())
}

async fn judge(request: &str, response: Response<Incoming>, limit: usize, deadline: Instant) -> (Status, String) {
    let code = response.status();
    let status = match code {
        code if code.is_success() => Status::Passing,
        StatusCode::TOO_MANY_REQUESTS => Status::Warning,
        _ => Status::Critical,
    };
    let reason = match response.extensions().get::<ReasonPhrase>() {
        Some(reason) => String::from_utf8_lossy(reason.as_bytes()).into_owned(),
        None => code.canonical_reason().unwrap_or_default().to_owned(),
    };
    let status_line = format!("{} {reason}", code.as_u16());
    let mut tail = Tail::new(limit);
    // A body that is cut off or too slow does not change the result.
    let _ = timeout_at(deadline, read(response.into_body(), &mut tail)).await;
    (status, format!("{request}: {} Output: {}", status_line.trim_end(), tail.text()))
}

async fn read(mut body: Incoming, into: &mut Tail) {
    while into.total() < BODY_READ_MAX {
        let Some(Ok(frame)) = body.frame().await else { return };
        if let Some(data) = frame.data_ref() {
            into.push(data);
        }
    }
}
