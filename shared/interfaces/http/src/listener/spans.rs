//! The trace span of an HTTP request, with names and attributes as in OpenTelemetry's conventions for HTTP servers. The
//! query string is omitted, because it may contain a token.

use std::net::IpAddr;

use http::{
    HeaderName, StatusCode,
    header::{HOST, USER_AGENT},
    request::Parts,
};
use lictor_registry::view::Reader;
use lictor_telemetry::traces::{HEADER, Span, SpanKind};

use super::redaction;

/// The methods of HTTP (RFC 9110, section 9, and RFC 5789).
const METHODS: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];

/// Starts the span of a request, given its head and the client's address.
pub(crate) fn arrival(
    head: &Parts,
    peer: Option<IpAddr>,
    secured: bool,
    reader: &Reader,
    route: impl FnOnce() -> Option<&'static str>,
) -> Span {
    let text = |name: HeaderName| head.headers.get(name).and_then(|value| value.to_str().ok());
    let mut span = Span::arrival(SpanKind::Server, text(HeaderName::from_static(HEADER)));
    if !span.is_recorded() {
        return span;
    }

    // Clients can send arbitrary methods.
    let (method, named) = match METHODS.iter().find(|known| head.method == **known) {
        Some(known) => (*known, *known),
        None => ("_OTHER", "HTTP"),
    };
    match route() {
        Some(route) => {
            span.name(format!("{named} {route}"));
            span.set("http.route", route);
            span.set("url.path", redaction::path(head.uri.path(), reader));
        }
        // Omit the path of an unknown endpoint: clients choose it freely, and it may contain a secret.
        None => span.name(named),
    }

    span.set("http.request.method", method);
    span.set("url.scheme", if secured { "https" } else { "http" });
    let version = match head.version {
        http::Version::HTTP_10 => "1.0",
        http::Version::HTTP_2 => "2",
        _ => "1.1",
    };
    span.set("network.protocol.version", version);
    if let Some(peer) = peer {
        span.set("client.address", peer.to_string());
    }
    if let Some(host) = text(HOST) {
        span.server(host);
    }
    if let Some(agent) = text(USER_AGENT) {
        span.set("user_agent.original", agent.to_owned());
    }
    span
}

/// Records the status. Only server errors mark the span as failed.
pub(crate) fn answered(span: &mut Span, status: StatusCode) {
    span.set("http.response.status_code", usize::from(status.as_u16()));
    if status.is_server_error() {
        span.set("error.type", status.as_str().to_owned());
        span.fail(status.canonical_reason().unwrap_or_default());
    }
}
