//! Refuses writes that a browser sends for a page of another origin, unless `http_config.response_headers` allow that origin.

use http::{HeaderName, HeaderValue, header, request::Parts};
use lictor_net::cross_site::is_cross_site;

use crate::Failure;

const REFUSAL: Failure = Failure::Forbidden(
    "Cross-site write refused: to allow this origin, set Access-Control-Allow-Origin in http_config.response_headers",
);

/// Checks a request against the configured response headers.
pub(crate) fn check(head: &Parts, response_headers: &[(HeaderName, HeaderValue)]) -> Result<(), Failure> {
    if head.method.is_safe() || !is_cross_site(&head.headers) {
        return Ok(());
    }
    let origin = head.headers.get(header::ORIGIN);
    let mut allowed = response_headers.iter().filter(|(name, _)| name == header::ACCESS_CONTROL_ALLOW_ORIGIN);
    if allowed.any(|(_, value)| value == "*" || Some(value) == origin) { Ok(()) } else { Err(REFUSAL) }
}
