//! Exports trace spans to a collector: OTLP over gRPC, in batches.
//!
//! The agent never waits for the collector. Up to [`QUEUE_CAPACITY`] finished spans are
//! queued for a background task. Further spans, and those that the collector does
//! not accept after several tries, are dropped and counted (`lictor_spans_total`).

use std::{
    io, mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use hyper_util::rt::TokioIo;
use lictor_config::{Config, Traces};
use lictor_net::outbound::{Outbound, Protocol, Stream, Trust};
use lictor_proto::connection::bounded_endpoint;
use lictor_telemetry::{
    metrics::SpanExport,
    traces::{self, FinishedSpan, Record, SpanContext, SpanKind, Value},
};
use opentelemetry_proto::tonic::{
    collector::trace::v1::{ExportTraceServiceRequest, trace_service_client::TraceServiceClient},
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, Status, span, status},
};
use tokio::{
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{
    Code, Request,
    codegen::{Service, http::Uri},
    metadata::MetadataMap,
    transport::Channel,
};

/// Maximum number of queued spans, in addition to those of the current request.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum number of spans in a request.
const BATCH_SIZE: usize = 512;
/// Longest time that a span waits for a batch to fill.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// Timeouts for connecting to the collector and for its response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pauses between the tries of one request.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
/// Longest time to send the remaining spans when the agent stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// Flags of a span (OTLP's `SpanFlags`): the trace is sampled;
/// the next flag is valid; the parent span is in another process.
const SAMPLED: u32 = 0x1;
const HAS_IS_REMOTE: u32 = 0x100;
const IS_REMOTE: u32 = 0x200;

/// The running exporter.
pub struct Exporter {
    task: JoinHandle<()>,
    stopping: CancellationToken,
}

/// The queue of finished spans.
struct Queue(mpsc::Sender<FinishedSpan>);

impl Record for Queue {
    fn record(&self, span: FinishedSpan) {
        if self.0.try_send(span).is_err() {
            SpanExport::Lost.count();
        }
    }
}

impl Exporter {
    /// Starts recording and exporting spans, as configured.
    ///
    /// # Errors
    /// The collector's address is invalid.
    pub fn start(settings: &Traces, config: &Config) -> anyhow::Result<Self> {
        let (queue, spans) = mpsc::channel(QUEUE_CAPACITY);
        let stopping = CancellationToken::new();
        let collector = Collector {
            client: TraceServiceClient::new(channel(settings)?),
            headers: headers(settings),
            resource: resource(config),
            is_failing: false,
        };

        let task = tokio::spawn(collector.run(spans, stopping.clone()));
        traces::start(Queue(queue), settings.ratio);
        tracing::info!(collector = %settings.host, port = settings.port, ratio = settings.ratio, "exporting traces");
        Ok(Self { task, stopping })
    }

    /// Sends the remaining spans, for up to three seconds.
    pub async fn stop(self) {
        self.stopping.cancel();
        if timeout(SHUTDOWN_TIMEOUT, self.task).await.is_err() {
            tracing::debug!("timed out exporting the last traces");
        }
    }
}

struct Collector {
    client: TraceServiceClient<Channel>,
    headers: MetadataMap,
    resource: Resource,
    /// Whether the last request failed.
    is_failing: bool,
}

impl Collector {
    async fn run(mut self, mut spans: mpsc::Receiver<FinishedSpan>, stopping: CancellationToken) {
        let mut batch = Vec::with_capacity(BATCH_SIZE);
        while let Some(1..) = stopping.run_until_cancelled(spans.recv_many(&mut batch, BATCH_SIZE)).await {
            // After the timeout a partial batch is sent.
            let _ = stopping.run_until_cancelled(timeout(BATCH_DELAY, fill(&mut spans, &mut batch))).await;
            self.send(mem::take(&mut batch)).await;
        }

        spans.close();
        while spans.recv_many(&mut batch, BATCH_SIZE).await > 0 {
            self.send(mem::take(&mut batch)).await;
        }
    }

    async fn send(&mut self, batch: Vec<FinishedSpan>) {
        let count = batch.len() as u64;
        let request = self.request(batch);
        let mut pauses = RETRY_PAUSES.iter();
        let outcome = loop {
            let mut request = Request::new(request.clone());
            *request.metadata_mut() = self.headers.clone();
            request.set_timeout(RESPONSE_TIMEOUT);
            match (self.client.export(request).await, pauses.next()) {
                (Err(status), Some(pause)) if is_retryable(status.code()) => sleep(*pause).await,
                (outcome, _) => break outcome,
            }
        };

        match outcome {
            Ok(answer) => {
                let refused = answer.into_inner().partial_success.unwrap_or_default();
                let refused_count = u64::try_from(refused.rejected_spans).unwrap_or(0).min(count);
                SpanExport::Sent.count_many(count - refused_count);
                SpanExport::Lost.count_many(refused_count);
                if mem::take(&mut self.is_failing) {
                    tracing::info!("trace export works again");
                }
                if !refused.error_message.is_empty() {
                    tracing::debug!(reason = refused.error_message, "collector returned a warning");
                }
            }
            Err(status) => {
                SpanExport::Lost.count_many(count);
                if !mem::replace(&mut self.is_failing, true) {
                    let code = status.code();
                    let reason = status.message();
                    tracing::warn!(
                        ?code,
                        reason,
                        "trace export failed; spans are dropped (check traces.otlp_endpoint)"
                    );
                }
            }
        }
    }

    fn request(&self, batch: Vec<FinishedSpan>) -> ExportTraceServiceRequest {
        let scope = InstrumentationScope {
            name: "lictor".into(),
            version: env!("CARGO_PKG_VERSION").into(),
            ..InstrumentationScope::default()
        };
        let spans = batch.into_iter().map(encode).collect();
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }];
        let resource = Some(self.resource.clone());
        let resource_spans = vec![ResourceSpans { resource, scope_spans, ..ResourceSpans::default() }];
        ExportTraceServiceRequest { resource_spans }
    }
}

/// Receives spans until the batch is full.
async fn fill(spans: &mut mpsc::Receiver<FinishedSpan>, batch: &mut Vec<FinishedSpan>) {
    while batch.len() < BATCH_SIZE && spans.recv_many(batch, BATCH_SIZE - batch.len()).await > 0 {}
}

/// Whether a retry may succeed (OTLP's list of retryable codes).
fn is_retryable(code: Code) -> bool {
    matches!(
        code,
        Code::Cancelled
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss
            // The code of a broken connection.
            | Code::Unknown
    )
}

/// The resource attributes: OpenTelemetry's conventions for services and hosts, and two of Lictor's own.
fn resource(config: &Config) -> Resource {
    let role = if config.is_server() { "server" } else { "sidecar" };
    let attributes = [
        ("service.name", "lictor".to_owned()),
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("service.instance.id", format!("{}.{}", config.node_name, config.datacenter)),
        ("host.name", config.node_name.clone()),
        ("lictor.datacenter", config.datacenter.clone()),
        ("lictor.role", role.to_owned()),
    ];
    let attributes = attributes.map(|(key, text)| attribute(key, text.into())).into();
    Resource { attributes, ..Resource::default() }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = match value {
        Value::Text(text) => any_value::Value::StringValue(text.into_owned()),
        Value::Number(number) => any_value::Value::IntValue(number),
    };
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn encode(finished: FinishedSpan) -> Span {
    let kind = match finished.kind {
        SpanKind::Server => span::SpanKind::Server,
        SpanKind::Client => span::SpanKind::Client,
        SpanKind::Internal => span::SpanKind::Internal,
    };
    let link = |span_context: SpanContext| span::Link {
        trace_id: span_context.trace.to_be_bytes().into(),
        span_id: span_context.span.to_be_bytes().into(),
        flags: SAMPLED,
        ..span::Link::default()
    };
    let failed = |reason: std::borrow::Cow<'static, str>| Status {
        code: status::StatusCode::Error.into(),
        message: reason.into_owned(),
    };
    Span {
        trace_id: finished.span_context.trace.to_be_bytes().into(),
        span_id: finished.span_context.span.to_be_bytes().into(),
        parent_span_id: finished.parent.map_or_default(|parent| parent.to_be_bytes().into()),
        flags: SAMPLED | HAS_IS_REMOTE | if finished.has_remote_parent { IS_REMOTE } else { 0 },
        name: finished.name.into_owned(),
        kind: kind.into(),
        start_time_unix_nano: unix_ns(finished.began),
        end_time_unix_nano: unix_ns(finished.ended),
        attributes: finished.attributes.into_iter().map(|(key, value)| attribute(key, value)).collect(),
        links: finished.links.into_iter().map(link).collect(),
        status: Some(finished.failure.map_or_default(failed)),
        ..Span::default()
    }
}

fn unix_ns(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn headers(settings: &Traces) -> MetadataMap {
    let mut map = tonic::codegen::http::HeaderMap::new();
    for (name, value) in &settings.headers {
        map.append(name.clone(), value.clone());
    }
    MetadataMap::from_headers(map)
}

fn channel(settings: &Traces) -> anyhow::Result<Channel> {
    let Traces { host, port, secured, .. } = settings;
    let scheme = if *secured { "https" } else { "http" };
    let endpoint = bounded_endpoint(&format!("{host}:{port}"))?
        .origin(format!("{scheme}://{host}:{port}").parse()?)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(RESPONSE_TIMEOUT);
    let connector = Connector { outbound: Arc::default(), host: host.as_str().into(), port: *port, secured: *secured };
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// Connects to the collector in the same way as checks connect to their targets.
#[derive(Clone)]
struct Connector {
    outbound: Arc<Outbound>,
    host: Arc<str>,
    port: u16,
    secured: bool,
}

type Connection = TokioIo<Box<dyn Stream>>;

impl Service<Uri> for Connector {
    type Response = Connection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Connection>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Self { outbound, host, port, secured } = self.clone();
        Box::pin(async move {
            let protocol = secured.then_some(Protocol::Http2);
            let opened = outbound.open(&host, port, protocol, Trust::default()).await;
            opened.map(TokioIo::new).map_err(io::Error::other)
        })
    }
}
