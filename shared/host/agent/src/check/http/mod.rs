//! HTTP checks: a run sends a request and judges the status code. 2xx passes, 429 warns, any other is critical.

mod body;
#[cfg(test)]
mod endpoints;
#[cfg(test)]
mod tests;

use std::{str::FromStr, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{ACCEPT, ACCEPT_ENCODING, RANGE, USER_AGENT},
};
use hyper::{body::Incoming, ext::ReasonPhrase};
use lictor_base::process::Tail;
use lictor_net::outbound::{HttpRequest, HttpUrl, Outbound, RequestError};
use lictor_registry::model::{CheckDefinition, Status};
use tokio::time::{Instant, timeout_at};

use super::{CheckKind, output, runner::Runner, trust};

/// Applications recognize a check by this exact `User-Agent`, to grant access or to filter their logs.
const CHECK_USER_AGENT: &str = "Consul Health Check";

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
        let request = request(definition)?;
        let follows =
            |location: &str| !definition.disable_redirects || (in_container && request.url.is_own_address(location));
        let response = outbound.request_following(&request, &follows, trust(definition));
        match timeout_at(deadline, response).await {
            Ok(response) => {
                Ok((format!("HTTP {} {}", request.method, request.url), response.map_err(|error| error.to_string())?))
            }
            Err(_) => Err(RequestError::timeout(&request.method, &request.url).to_string()),
        }
    };
    match answered.await {
        Ok((request, response)) => judge(&request, response, output::captured(definition), deadline).await,
        Err(failure) => (Status::Critical, failure),
    }
}

fn request(definition: &CheckDefinition) -> Result<HttpRequest, String> {
    let method = match definition.method.as_str() {
        "" => Method::GET,
        method => Method::from_str(method).map_err(|_| format!("net/http: invalid method {method:?}"))?,
    };
    Ok(HttpRequest {
        url: HttpUrl::parse(&definition.http).map_err(|error| error.to_string())?,
        headers: headers(definition, &method)?,
        header_names: definition.header.keys().cloned().collect(),
        body: Bytes::copy_from_slice(definition.body.as_bytes()),
        method,
    })
}

fn headers(definition: &CheckDefinition, method: &Method) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, values) in &definition.header {
        let header = HeaderName::from_str(name).map_err(|_| format!("net/http: invalid header field name {name:?}"))?;
        for value in values {
            // The value may be a secret, so the error omits it.
            let wrong = |_| format!("net/http: invalid header field value for {name:?}");
            let value = value.trim_matches([' ', '\t']);
            headers.append(header.clone(), HeaderValue::from_bytes(value.as_bytes()).map_err(wrong)?);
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
    let _ = timeout_at(deadline, body::read(response, &mut tail)).await;
    (status, format!("{request}: {} Output: {}", status_line.trim_end(), tail.text()))
}
