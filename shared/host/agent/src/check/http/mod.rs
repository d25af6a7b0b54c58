//! HTTP checks: a run sends a request and evaluates the response. By default, 2xx passes, 429 warns, and any other status is critical.

mod body;
#[cfg(test)]
mod endpoints;
pub(super) mod expectations;
mod search;
#[cfg(test)]
mod tests;

use std::{str::FromStr, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response,
    header::{ACCEPT, ACCEPT_ENCODING, RANGE, USER_AGENT},
};
use hyper::{body::Incoming, ext::ReasonPhrase};
use lictor_net::{
    outbound::{HttpRequest, HttpUrl, Outbound, RequestError, UrlError},
    shortages::Deadline,
};
use lictor_registry::model::{CheckDefinition, Status};
use smol_str::SmolStr;

use self::body::KeptBody;
pub(super) use self::search::BodySearch;
use super::{CheckKind, output, runner::Runner, trust};

/// Applications recognize a check by this exact `User-Agent`, to grant access or to filter their logs.
const CHECK_USER_AGENT: &str = "Consul Health Check";

/// Why a run has no response, in the words of Go's client.
#[derive(Debug, thiserror::Error)]
enum HttpCheckError {
    #[error("net/http: invalid method {0:?}")]
    Method(String),
    #[error("net/http: invalid header field name {0:?}")]
    HeaderName(SmolStr),
    /// Has only the name, because the value may be a secret.
    #[error("net/http: invalid header field value for {0:?}")]
    HeaderValue(SmolStr),
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    Request(Box<RequestError>),
}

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
            let search = BodySearch::default();
            let probe = async move |definition: &CheckDefinition, limit, outbound: &Outbound| {
                probe(definition, in_container, limit, outbound, &search).await
            };
            runner.repeat_request(probe).await;
        })
    }
}

/// Sends the request of `definition`, follows redirects unless they are disabled,
/// and evaluates the response, even if its body is not complete within `limit`.
/// The check of a container always follows redirects to its own address and port.
pub(super) async fn probe(
    definition: &CheckDefinition,
    in_container: bool,
    limit: Duration,
    outbound: &Outbound,
    search: &BodySearch,
) -> (Status, String) {
    let deadline = Deadline::after(limit);
    match send(definition, in_container, deadline, outbound).await {
        Ok((request, response)) => evaluate(&request, response, definition, deadline, search).await,
        Err(error) => (Status::Critical, error.to_string()),
    }
}

/// Returns the first request, and the last response.
async fn send(
    definition: &CheckDefinition,
    in_container: bool,
    deadline: Deadline,
    outbound: &Outbound,
) -> Result<(HttpRequest, Response<Incoming>), HttpCheckError> {
    let request = request(definition)?;
    let follows = |location: &str| {
        let is_allowed = !definition.disable_redirects || (in_container && request.url.is_own_address(location));
        is_allowed && !expectations::expects_redirect(definition)
    };
    let response = match deadline.run(outbound.request_following(&request, &follows, trust(definition))).await {
        Ok(response) => response,
        Err(_) => Err(RequestError::timeout(&request.method, &request.url)),
    };
    let response = response.map_err(|error| HttpCheckError::Request(error.into()))?;
    Ok((request, response))
}

fn request(definition: &CheckDefinition) -> Result<HttpRequest, HttpCheckError> {
    let method = match definition.method.as_str() {
        "" => Method::GET,
        method => Method::from_str(method).map_err(|_| HttpCheckError::Method(method.into()))?,
    };
    Ok(HttpRequest {
        url: HttpUrl::parse(&definition.http)?,
        headers: headers(definition, &method)?,
        header_names: definition.header.keys().cloned().collect(),
        body: Bytes::copy_from_slice(definition.body.as_bytes()),
        method,
    })
}

fn headers(definition: &CheckDefinition, method: &Method) -> Result<HeaderMap, HttpCheckError> {
    let mut headers = HeaderMap::new();
    for (name, values) in &definition.header {
        let header = HeaderName::from_str(name).map_err(|_| HttpCheckError::HeaderName(name.clone()))?;
        for value in values {
            let invalid = |_| HttpCheckError::HeaderValue(name.clone());
            let value = value.trim_matches([' ', '\t']);
            headers.append(header.clone(), HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?);
        }
    }

    for (name, default) in [(USER_AGENT, CHECK_USER_AGENT), (ACCEPT, "text/plain, text/*, */*")] {
        if headers.get(&name).is_none_or(HeaderValue::is_empty) {
            headers.insert(name, HeaderValue::from_static(default));
        }
    }
    // A part of a compressed body cannot be decoded.
    if method != Method::HEAD && !headers.contains_key(RANGE) {
        headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("gzip"));
    }
    Ok(headers)
}

async fn evaluate(
    request: &HttpRequest,
    response: Response<Incoming>,
    definition: &CheckDefinition,
    deadline: Deadline,
    search: &BodySearch,
) -> (Status, String) {
    let code = response.status();
    let reason = match response.extensions().get::<ReasonPhrase>() {
        Some(reason) => String::from_utf8_lossy(reason.as_bytes()).into_owned(),
        None => code.canonical_reason().unwrap_or_default().to_owned(),
    };
    let status_line = format!("{} {reason}", code.as_u16());

    let searched = if definition.expect_body.is_empty() { 0 } else { expectations::SEARCHED_BYTES };
    let mut kept = KeptBody::new(searched, output::captured(definition));
    // Of a body that is cut off or too slow, the received part counts.
    let _ = deadline.run(body::read(response, &mut kept)).await;

    let (status, mismatch) = match expectations::judge(definition, code, &kept, search).await {
        Ok(status) => (status, String::new()),
        Err(mismatch) => (Status::Critical, format!(" ({mismatch})")),
    };
    let answer = format!("{}{mismatch} Output: {}", status_line.trim_end(), kept.tail.text());
    (status, format!("HTTP {} {}: {}", request.method, request.url, request.url.hide_query_in(answer)))
}
