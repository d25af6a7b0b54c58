//! Trace spans for gRPC requests: [`TracedChannel`] in the client, [`TracedService`] in the server. The
//! metadata carries the trace context.
//!
//! Names and attributes follow OpenTelemetry's conventions for RPC. The span of a streaming
//! call ends when the stream begins.

use std::{
    fmt::Display,
    sync::Arc,
    task::{Context, Poll},
};

use lictor_telemetry::traces::{HEADER, Span, SpanKind};
use tonic::{
    Code, Status,
    codegen::{
        BoxFuture, Service,
        http::{HeaderMap, HeaderValue, Request, Response},
    },
    server::NamedService,
};

/// A channel to a server that adds a span to each request within a recorded trace.
#[derive(Clone, Debug)]
pub struct TracedChannel<S> {
    service: S,
    /// The server's address, `ip:port`.
    server: Arc<str>,
}

impl<S> TracedChannel<S> {
    /// Wraps the channel to a server.
    pub fn new(service: S, server: &str) -> Self {
        Self { service, server: server.into() }
    }
}

impl<S, Q, A> Service<Request<Q>> for TracedChannel<S>
where
    S: Service<Request<Q>, Response = Response<A>, Future: Send + 'static, Error: Display + 'static>,
    A: 'static,
{
    type Response = Response<A>;
    type Error = S::Error;
    type Future = BoxFuture<Response<A>, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        let mut span = Span::inside(SpanKind::Client, "");
        if let Some(span_context) = span.span_context() {
            describe(&mut span, method(request.uri().path()));
            span.server(&self.server);
            if let Ok(span_context) = HeaderValue::try_from(span_context.to_string()) {
                request.headers_mut().insert(HEADER, span_context);
            }
        }
        let response = self.service.call(request);
        Box::pin(async move {
            let response = response.await;
            match &response {
                Ok(response) if span.is_recorded() => {
                    record_status(&mut span, response.headers());
                }
                Err(error) if span.is_recorded() => {
                    span.set("error.type", "UNAVAILABLE");
                    span.fail(error.to_string());
                }
                Ok(_) | Err(_) => {}
            }
            response
        })
    }
}

/// A service that adds a span to each request within a recorded trace.
#[derive(Clone, Debug)]
pub struct TracedService<S> {
    service: S,
    /// Whether a request without a trace context may start a new trace.
    may_start_trace: bool,
}

impl<S> TracedService<S> {
    /// Wraps a service for other nodes. It only continues existing traces.
    pub fn nodes(service: S) -> Self {
        Self { service, may_start_trace: false }
    }

    /// Wraps a service for applications, which may start new traces.
    pub fn applications(service: S) -> Self {
        Self { service, may_start_trace: true }
    }
}

impl<S: NamedService> NamedService for TracedService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, Q> Service<Request<Q>> for TracedService<S>
where
    S: NamedService
        + Service<
            Request<Q>,
            Response = Response<tonic::body::Body>,
            Error = !,
            Future = BoxFuture<Response<tonic::body::Body>, !>,
        >,
{
    type Response = S::Response;
    type Error = !;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let header = request.headers().get(HEADER).and_then(|value| value.to_str().ok());
        let begin = if self.may_start_trace { Span::arrival } else { Span::continued };
        let mut span = begin(SpanKind::Server, header);
        if !span.is_recorded() {
            return self.service.call(request);
        }
        // The name of the span if the caller disconnects before the answer.
        span.name(S::NAME);
        let method = method(request.uri().path()).to_owned();
        let response = span.around(self.service.call(request));
        Box::pin(async move {
            let response = response.await?;
            let code = record_status(&mut span, response.headers());
            // Do not record the method name: a client can send any name.
            describe(&mut span, if code == Code::Unimplemented { "_OTHER" } else { &method });
            Ok(response)
        })
    }
}

/// The method of a request. gRPC paths are `/package.Service/Method`.
fn method(path: &str) -> &str {
    path.trim_start_matches('/')
}

/// Sets the name and the method of the span.
fn describe(span: &mut Span, method: &str) {
    span.name(method.to_owned());
    span.set("rpc.system.name", "grpc");
    span.set("rpc.method", method.to_owned());
}

/// Records the status. Headers without a status mean that the answer has started successfully.
fn record_status(span: &mut Span, headers: &HeaderMap) -> Code {
    let status = Status::from_header_map(headers);
    let code = status.as_ref().map_or(Code::Ok, Status::code);
    span.set("rpc.response.status_code", name(code));
    if let Some(status) = status.filter(|status| status.code() != Code::Ok) {
        span.set("error.type", name(code));
        span.fail(status.message().to_owned());
    }
    code
}

/// The name of a status code, as in gRPC's list.
fn name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
