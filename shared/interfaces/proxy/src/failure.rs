//! The responses that the proxy makes itself. `Proxy-Status` (RFC 9209) tells them from those of an instance.

use h2::Reason;
use http::{
    HeaderMap, HeaderName, HeaderValue, Response, StatusCode,
    header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
};
use lictor_base::{query::encode, text::beginning};
use lictor_net::limits::Exhausted;
use smol_str::SmolStr;

use crate::{
    BoxError,
    download::{GRPC_STATUS, ResponseBody, text},
    headers::set_close,
    pool::reset_reason,
};

const PROXY_STATUS: HeaderName = HeaderName::from_static("proxy-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
/// gRPC clients accept 8 KiB of headers, and the encoding can triple a text.
const GRPC_MESSAGE_BYTES: usize = 2048;

/// Why a client gets no response from an instance. Each of the `reasons` begins with a line feed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("Invalid request: {0}")]
    Invalid(&'static str),
    #[error(
        "{0:?} is no name of a service or a prepared query. Use a name such as web.localhost or web.service.consul"
    )]
    NoService(SmolStr),
    #[error(
        "The proxy refuses requests that a browser sends for another site (behind a web server, set service_proxy.allow_cross_site)"
    )]
    CrossSite,
    #[error("The request has passed this proxy for the same name before")]
    Loop,
    #[error(transparent)]
    Limit(Exhausted),
    #[error("{name} has no instance to call{reasons}")]
    NoInstance { name: String, reasons: String },
    #[error("The call of {name} has failed: {cause}{reasons}")]
    NoResponse { name: String, cause: BoxError, reasons: String },
    #[error("{0} has not responded within its proxy-timeout")]
    Timeout(String),
}

impl Failure {
    /// The status, and the type of error in `Proxy-Status`.
    fn status(&self) -> (StatusCode, &'static str) {
        match self {
            Self::Invalid(_) => (StatusCode::BAD_REQUEST, "http_request_error"),
            Self::NoService(_) | Self::CrossSite => (StatusCode::FORBIDDEN, "http_request_denied"),
            Self::Limit(_) => (StatusCode::TOO_MANY_REQUESTS, "http_request_error"),
            Self::NoResponse { .. } => (StatusCode::BAD_GATEWAY, "destination_unavailable"),
            Self::NoInstance { .. } => (StatusCode::SERVICE_UNAVAILABLE, "destination_not_found"),
            Self::Timeout(_) => (StatusCode::GATEWAY_TIMEOUT, "http_response_timeout"),
            Self::Loop => (StatusCode::LOOP_DETECTED, "proxy_loop_detected"),
        }
    }

    fn grpc_status(&self) -> u16 {
        const CANCELLED: u16 = 1;
        const DEADLINE_EXCEEDED: u16 = 4;
        const PERMISSION_DENIED: u16 = 7;
        const RESOURCE_EXHAUSTED: u16 = 8;
        const INTERNAL: u16 = 13;
        const UNAVAILABLE: u16 = 14;

        match self {
            Self::Timeout(_) => DEADLINE_EXCEEDED,
            Self::NoService(_) | Self::CrossSite => PERMISSION_DENIED,
            Self::Limit(_) => RESOURCE_EXHAUSTED,
            Self::Invalid(_) | Self::Loop => INTERNAL,
            Self::NoInstance { .. } => UNAVAILABLE,
            // The statuses that a client derives from these resets ("gRPC over HTTP2", Errors).
            Self::NoResponse { cause, .. } => match reset_reason(cause) {
                None | Some(Reason::REFUSED_STREAM) => UNAVAILABLE,
                Some(Reason::CANCEL) => CANCELLED,
                Some(Reason::ENHANCE_YOUR_CALM) => RESOURCE_EXHAUSTED,
                Some(Reason::INADEQUATE_SECURITY) => PERMISSION_DENIED,
                Some(_) => INTERNAL,
            },
        }
    }

    pub fn response(self, is_grpc: bool) -> Response<ResponseBody> {
        let message = self.to_string();
        tracing::debug!(reason = message, "request not proxied");
        let mut response = if is_grpc { self.for_grpc() } else { self.as_text(message) };

        let (_, kind) = self.status();
        response
            .headers_mut()
            .extend(HeaderValue::try_from(format!("lictor; error={kind}")).map(|value| (PROXY_STATUS, value)));
        response
    }

    pub fn grpc_trailers(&self) -> HeaderMap {
        let message = HeaderValue::from_str(&encode(beginning(&self.to_string(), GRPC_MESSAGE_BYTES)));
        let mut trailers = HeaderMap::new();
        trailers.insert(GRPC_STATUS, self.grpc_status().into());
        trailers.extend(message.map(|value| (GRPC_MESSAGE, value)));
        trailers
    }

    fn for_grpc(&self) -> Response<ResponseBody> {
        let mut response = Response::new(text(String::new()));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.extend(self.grpc_trailers());
        response
    }

    fn as_text(&self, message: String) -> Response<ResponseBody> {
        let mut response = Response::new(text(message + "\n"));
        (*response.status_mut(), _) = self.status();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if matches!(self, Self::Invalid(_)) {
            set_close(headers);
        }
        response
    }
}
