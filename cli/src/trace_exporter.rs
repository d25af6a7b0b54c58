//! Exports trace spans to a collector: OTLP over gRPC, in batches.
//!
//! The agent never waits for the collector. Up to [`QUEUE_CAPACITY`] finished spans are queued for a background task.
//! Further spans, and those of a request that fails after its retries, are dropped and counted (`lictor_spans_total`).
//! The SDK's batch processor is not used, because it does not tell which spans it drops.

use std::{mem, pin::pin, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use lictor_config::{Config, Traces};
use lictor_net::outbound::{Outbound, Protocol, Trust};
use lictor_proto::connection::bounded_endpoint;
use lictor_telemetry::{
    metrics::SpanExport,
    traces::{self, FinishedSpan, Record, SpanContext, SpanKind, Value},
};
use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{self as otel, Link, Status, TraceFlags, TraceState},
};
use opentelemetry_otlp::{RetryPolicy, SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks},
};
use tokio::{sync::mpsc, task::JoinHandle, time::timeout};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Request, metadata::MetadataMap, transport::Channel};

/// Maximum number of queued spans, in addition to those of the current request.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum number of spans in a request.
const BATCH_SIZE: usize = 512;
/// Longest time that a span waits for a batch to fill.
const BATCH_DELAY: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a response. No retry begins later than this after the first attempt.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses before the three retries. They bridge a restart of the collector.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);
/// Longest time to send the remaining spans when the agent stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The running exporter.
pub struct Exporter {
    task: JoinHandle<()>,
    /// Keeps the queue open.
    sender: mpsc::Sender<FinishedSpan>,
}

/// The queue of finished spans.
struct Queue(mpsc::WeakSender<FinishedSpan>);

impl Record for Queue {
    fn record(&self, span: FinishedSpan) {
        if self.0.upgrade().is_none_or(|sender| sender.try_send(span).is_err()) {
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
        let headers = MetadataMap::from_headers(settings.headers.iter().cloned().collect());
        let mut collector = SpanExporter::builder()
            .with_tonic()
            .with_channel(channel(settings)?)
            .with_interceptor(move |mut request: Request<()>| {
                // Replaces those from `OTEL_EXPORTER_OTLP_HEADERS`, which may be the secrets for another collector.
                *request.metadata_mut() = headers.clone();
                Ok(request)
            })
            .with_timeout(RESPONSE_TIMEOUT)
            .with_retry_policy(RetryPolicy::recommended().with_initial_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE))
            .build()?;
        collector.set_resource(&resource(config));

        let (sender, spans) = mpsc::channel(QUEUE_CAPACITY);
        traces::start(Queue(sender.downgrade()), settings.ratio);
        tracing::info!(collector = %settings.host, port = settings.port, ratio = settings.ratio, "exporting traces");
        Ok(Self { task: tokio::spawn(export(spans, collector)), sender })
    }

    /// Sends the remaining spans, for up to three seconds.
    pub async fn stop(self) {
        drop(self.sender);
        if timeout(SHUTDOWN_TIMEOUT, self.task).await.is_err() {
            tracing::debug!("timed out exporting the last traces");
        }
    }
}

/// Sends the spans until their queue is closed and empty.
async fn export(spans: mpsc::Receiver<FinishedSpan>, collector: SpanExporter) {
    let scope = InstrumentationScope::builder("lictor").with_version(env!("CARGO_PKG_VERSION")).build();
    let spans = ReceiverStream::new(spans).map(|span| span_data(span, scope.clone()));
    let mut batches = pin!(spans.chunks_timeout(BATCH_SIZE, BATCH_DELAY));
    let mut is_failing = false;

    while let Some(batch) = batches.next().await {
        let count = batch.len() as u64;
        match collector.export(batch).await {
            Ok(()) => {
                SpanExport::Sent.count_many(count);
                if mem::take(&mut is_failing) {
                    tracing::info!("trace export works again");
                }
            }
            Err(error) => {
                SpanExport::Lost.count_many(count);
                if !mem::replace(&mut is_failing, true) {
                    tracing::warn!(%error, "trace export failed; spans are dropped (check traces.otlp_endpoint)");
                }
            }
        }
    }
}

/// The resource attributes: OpenTelemetry's conventions for services and hosts, and two of Lictor's own.
fn resource(config: &Config) -> Resource {
    let attributes = [
        KeyValue::new("service.name", "lictor"),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", format!("{}.{}", config.node_name, config.datacenter)),
        KeyValue::new("host.name", config.node_name.clone()),
        KeyValue::new("lictor.datacenter", config.datacenter.clone()),
        KeyValue::new("lictor.role", if config.is_server() { "server" } else { "sidecar" }),
    ];
    Resource::builder_empty().with_attributes(attributes).build()
}

fn span_data(span: FinishedSpan, scope: InstrumentationScope) -> SpanData {
    let attribute = |(key, value)| match value {
        Value::Text(text) => KeyValue::new(key, text),
        Value::Number(number) => KeyValue::new(key, number),
    };
    let mut links = SpanLinks::default();
    links.links.extend(span.links.into_iter().map(sampled).map(Link::with_context));

    SpanData {
        span_context: sampled(span.span_context),
        parent_span_id: span.parent.map_or(otel::SpanId::INVALID, otel::SpanId::from),
        parent_span_is_remote: span.has_remote_parent,
        span_kind: match span.kind {
            SpanKind::Server => otel::SpanKind::Server,
            SpanKind::Client => otel::SpanKind::Client,
            SpanKind::Internal => otel::SpanKind::Internal,
        },
        name: span.name,
        start_time: span.began,
        end_time: span.ended,
        attributes: span.attributes.into_iter().map(attribute).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links,
        status: span.failure.map_or_default(Status::error),
        instrumentation_scope: scope,
    }
}

fn sampled(context: SpanContext) -> otel::SpanContext {
    otel::SpanContext::new(context.trace.into(), context.span.into(), TraceFlags::SAMPLED, false, TraceState::NONE)
}

/// Connects to the collector in the same way as checks connect to their targets.
fn channel(settings: &Traces) -> anyhow::Result<Channel> {
    let Traces { host, port, secured, .. } = settings.clone();
    let scheme = if secured { "https" } else { "http" };
    let endpoint = bounded_endpoint(&format!("{host}:{port}"))?
        .origin(format!("{scheme}://{host}:{port}").parse()?)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(RESPONSE_TIMEOUT);

    let outbound = Arc::new(Outbound::default());
    let tls = secured.then_some(Protocol::Http2);
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let outbound = outbound.clone();
        let host = host.clone();
        async move { outbound.open(&host, port, tls, Trust::default()).await.map(TokioIo::new) }
    })))
}
