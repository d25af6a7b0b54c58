//! Follows redirects as Go's `net/http` does: credentials are sent only to the first host and its subdomains.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderName, Method, Response, StatusCode,
    header::{
        AUTHORIZATION, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_LOCATION, CONTENT_TYPE, COOKIE, HOST, LOCATION,
        PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, REFERER, WWW_AUTHENTICATE,
    },
};
use hyper::body::Incoming;
use percent_encoding::{CONTROLS, percent_encode};

use super::{HttpRequest, HttpUrl, Outbound, RequestError, Trust};

/// Maximum number of redirects of one request.
const REDIRECTS_MAX: usize = 10;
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
const BODY_HEADERS: [HeaderName; 4] = [CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_LOCATION, CONTENT_TYPE];

impl Outbound {
    /// As [`Outbound::request`], but follows up to ten redirects. If `follows` refuses a location, that redirect is the
    /// response.
    ///
    /// # Errors
    /// The error has the last URL without its secrets.
    pub fn request_following<'a>(
        &'a self,
        first: &'a HttpRequest,
        follows: &'a (dyn Fn(&str) -> bool + Sync),
        trust: Trust<'a>,
    ) -> BoxFuture<'a, Result<Response<Incoming>, RequestError>> {
        Box::pin(async move {
            let mut request = first.clone();
            for _ in 0..=REDIRECTS_MAX {
                let response = self.send(&request, trust).await?;
                let Some(location) = location(&response).filter(|location| follows(location)) else {
                    return Ok(response);
                };

                request.follow(response.status(), &location, first)?;
            }
            Err(RequestError::new(
                &first.method,
                &request.url,
                &format_args!("stopped after {REDIRECTS_MAX} redirects"),
            ))
        })
    }
}

impl HttpRequest {
    /// Changes the request to follow a redirect.
    fn follow(&mut self, status: StatusCode, location: &str, first: &Self) -> Result<(), RequestError> {
        let invalid = |problem| format!("failed to parse Location header: {problem}");
        let next =
            self.url.join(location).map_err(|problem| RequestError::new(&self.method, &self.url, &invalid(problem)))?;

        if !matches!(status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
            if self.method != Method::HEAD {
                self.method = Method::GET;
            }
            self.body = Bytes::new();
            BODY_HEADERS.iter().for_each(|name| _ = self.headers.remove(name));
        }
        if !first.url.trusts(&next) {
            CREDENTIALS.iter().for_each(|name| _ = self.headers.remove(name));
        }
        // An absolute redirect may lead to another server, for which a configured `Host` header is wrong.
        if !HttpUrl::is_relative(location) {
            self.headers.remove(HOST);
        }
        if !first.headers.contains_key(REFERER) {
            self.headers.remove(REFERER);
            self.headers.extend(self.url.referer_for(&next).map(|referer| (REFERER, referer)));
        }

        self.url = next;
        Ok(())
    }
}

/// Returns the target of a redirect, or `None` if the response is final.
fn location(response: &Response<Incoming>) -> Option<String> {
    let redirects = matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308);
    let location = response.headers().get(LOCATION).filter(|location| redirects && !location.is_empty())?.as_bytes();
    Some(String::from_utf8(location.to_vec()).unwrap_or_else(|_| percent_encode(location, CONTROLS).to_string()))
}
