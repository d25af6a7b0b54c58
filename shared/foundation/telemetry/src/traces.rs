//! Distributed traces, in OpenTelemetry's terms.
//!
//! A [`Span`] is one step of a request: its arrival, an RPC to another node, a commit. Its [`SpanContext`] (trace ID
//! and span ID) is sent to other nodes in W3C's `traceparent` header. When the span is dropped, it is handed to the
//! [`Record`] of this process. The caller's `traceparent` decides whether a trace is recorded; without one, the ratio
//! given to [`start`] does. A request that is not recorded creates no spans, here or on other nodes. If tracing is
//! disabled, which is the usual case, a span costs one check of a flag.
//!
//! Spans are created where a request arrives from outside ([`Span::arrival`]) and, within a request, where it may wait
//! ([`Span::inside`]). Background work of a node is not traced. Neither are DNS queries: they have no field for a trace
//! context and are answered in microseconds.
//!
//! Sources: W3C Trace Context, version 00, section 3.2; OpenTelemetry's semantic
//! conventions 1.45 for names and attributes.

use std::{
    borrow::Cow,
    fmt,
    future::Future,
    sync::OnceLock,
    time::{Instant, SystemTime},
};

use crate::text::prefix;

/// The HTTP and gRPC header that carries a [`SpanContext`].
pub const HEADER: &str = "traceparent";
/// Length limit of a name, an attribute or an error, in bytes; the rest is cut off.
pub const TEXT_BYTES_MAX: usize = 512;
/// Limit on the links of one span.
pub const LINKS_MAX: usize = 32;

/// The trace flag of a recorded trace.
const SAMPLED: u8 = 1;

static RECORDER: OnceLock<Recorder> = OnceLock::new();

tokio::task_local! {
    /// The current span.
    static CURRENT: Option<SpanContext>;
}

struct Recorder {
    record: Box<dyn Record>,
    /// A new trace is recorded if a random 64-bit number is at most this. `None`: no trace is recorded.
    threshold: Option<u64>,
}

/// Receives finished spans. It must not block.
pub trait Record: Send + Sync + 'static {
    fn record(&self, span: FinishedSpan);
}

/// Enables tracing: finished spans are given to `record`. `ratio` (0 to 1) is the share of traces starting here that
/// are recorded. Returns false if tracing was already enabled, since a process has one [`Record`].
pub fn start(record: impl Record, ratio: f64) -> bool {
    RECORDER.set(Recorder { record: Box::new(record), threshold: threshold(ratio) }).is_ok()
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss, reason = "a share")]
fn threshold(ratio: f64) -> Option<u64> {
    // The cast saturates at `u64::MAX`.
    (ratio > 0.0).then_some((ratio * u64::MAX as f64) as u64)
}

/// The position of a span: its trace and its ID.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SpanContext {
    /// The trace's ID; not 0.
    pub trace: u128,
    /// The span's ID; not 0.
    pub span: u64,
}

impl fmt::Display for SpanContext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "00-{:032x}-{:016x}-{SAMPLED:02x}", self.trace, self.span)
    }
}

impl fmt::Debug for SpanContext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl SpanContext {
    /// Parses a `traceparent` header. Also returns whether the trace is recorded. Returns `None` for an invalid header;
    /// the specification then requires a new trace.
    pub fn read(text: &str) -> Option<(Self, bool)> {
        let mut parts = text.split('-');
        let mut next = |digits| parts.next().filter(|part| part.len() == digits && part.bytes().all(is_digit));
        let version = next(2)?;
        let trace = next(32)?;
        let span = next(16)?;
        let flags = next(2)?;
        // Future versions may append more fields.
        if version == "ff" || (version == "00" && parts.next().is_some()) {
            return None;
        }

        let span_context =
            Self { trace: u128::from_str_radix(trace, 16).ok()?, span: u64::from_str_radix(span, 16).ok()? };
        let flags = u8::from_str_radix(flags, 16).ok()?;
        (span_context.trace != 0 && span_context.span != 0).then_some((span_context, flags & SAMPLED != 0))
    }
}

/// The specification allows lower-case hexadecimal digits only.
fn is_digit(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

/// The role of a span in a call between processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// It handles a request.
    Server,
    /// It sends a request.
    Client,
    /// It involves no other process.
    Internal,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(Cow<'static, str>),
    Number(i64),
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(bounded(text))
    }
}

/// Truncates a text to [`TEXT_BYTES_MAX`].
fn bounded(text: impl Into<Cow<'static, str>>) -> Cow<'static, str> {
    let mut text = text.into();
    if text.len() > TEXT_BYTES_MAX {
        let end = prefix(&text, TEXT_BYTES_MAX).len();
        text.to_mut().truncate(end);
    }
    text
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// A finished span.
#[derive(Clone, Debug)]
pub struct FinishedSpan {
    pub span_context: SpanContext,
    /// The ID of its parent span.
    pub parent: Option<u64>,
    /// Whether the parent belongs to another process.
    pub has_remote_parent: bool,
    /// Other spans that this one does work for.
    pub links: Vec<SpanContext>,
    pub kind: SpanKind,
    /// Its name, from a small set.
    pub name: Cow<'static, str>,
    pub began: SystemTime,
    pub ended: SystemTime,
    pub attributes: Vec<(&'static str, Value)>,
    /// The error, if it failed.
    pub failure: Option<Cow<'static, str>>,
}

/// A span that lasts until it is dropped. Empty if the trace is not recorded.
#[derive(Debug, Default)]
pub struct Span(Option<Box<OpenSpan>>);

#[derive(Debug)]
struct OpenSpan {
    clock: Instant,
    data: FinishedSpan,
}

impl Span {
    /// Starts the span of a request from outside, given the value of its [`HEADER`].
    pub fn arrival(kind: SpanKind, header: Option<&str>) -> Self {
        let Some(recorder) = RECORDER.get() else { return Self(None) };
        match header.and_then(SpanContext::read) {
            Some((parent, true)) => Self::begin(kind, "", parent.trace, Some(parent.span), true),
            Some((_, false)) => Self(None),
            None => {
                let trace: u128 = not_zero(rand::random);
                let is_sampled = recorder.threshold.is_some_and(|threshold| rand::random::<u64>() <= threshold);
                if is_sampled { Self::begin(kind, "", trace, None, false) } else { Self(None) }
            }
        }
    }

    /// As [`Span::arrival`], for a request from another node. Without a header the caller does not
    /// record the trace, so the span is empty.
    pub fn continued(kind: SpanKind, header: Option<&str>) -> Self {
        if header.is_some() { Self::arrival(kind, header) } else { Self(None) }
    }

    /// Starts a child of the current span.
    pub fn inside(kind: SpanKind, name: &'static str) -> Self {
        Self::of([current()].into_iter().flatten(), kind, name)
    }

    /// Starts a span for work that is shared by several spans: a child of the first, linked to the others.
    pub fn of(spans: impl IntoIterator<Item = SpanContext>, kind: SpanKind, name: &'static str) -> Self {
        let mut spans = spans.into_iter();
        let Some(first) = spans.next() else { return Self(None) };
        let mut span = Self::begin(kind, name, first.trace, Some(first.span), false);
        if let Some(open) = &mut span.0 {
            open.data.links = spans.take(LINKS_MAX).collect();
        }
        span
    }

    fn begin(kind: SpanKind, name: &'static str, trace: u128, parent: Option<u64>, has_remote_parent: bool) -> Self {
        let span_context = SpanContext { trace, span: not_zero(rand::random) };
        let now = SystemTime::now();
        let data = FinishedSpan {
            span_context,
            parent,
            has_remote_parent,
            links: Vec::new(),
            kind,
            name: name.into(),
            began: now,
            ended: now,
            attributes: Vec::new(),
            failure: None,
        };
        Self(Some(Box::new(OpenSpan { clock: Instant::now(), data })))
    }

    /// Its position; `None` if the span is empty.
    pub fn span_context(&self) -> Option<SpanContext> {
        self.0.as_ref().map(|open| open.data.span_context)
    }

    /// Whether the span is recorded. Check this before computing expensive attributes.
    pub fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// Sets the name.
    pub fn name(&mut self, name: impl Into<Cow<'static, str>>) {
        if let Some(open) = &mut self.0 {
            open.data.name = bounded(name);
        }
    }

    /// Adds an attribute.
    pub fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        if let Some(open) = &mut self.0 {
            open.data.attributes.push((key, value.into()));
        }
    }

    /// Sets the attributes for the server that is called: `host:port`, or a host alone.
    pub fn server(&mut self, address: &str) {
        let port = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let host = port.map_or(address, |(host, _)| host);
        self.set("server.address", host.trim_matches(['[', ']']).to_owned());
        if let Some((_, port)) = port {
            self.set("server.port", usize::from(port));
        }
    }

    /// Marks the span as failed, with the reason.
    pub fn fail(&mut self, reason: impl Into<Cow<'static, str>>) {
        if let Some(open) = &mut self.0 {
            open.data.failure = Some(bounded(reason));
        }
    }

    /// Marks the span as failed if `outcome` is an error.
    pub fn note<T, E: fmt::Display>(&mut self, outcome: &Result<T, E>) {
        if let Err(error) = outcome
            && self.is_recorded()
        {
            self.fail(error.to_string());
        }
    }

    /// Runs `future` with this span as the current one.
    pub fn around<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.span_context(), future)
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let (Some(open), Some(recorder)) = (self.0.take(), RECORDER.get()) {
            let OpenSpan { clock, data } = *open;
            // Not the wall clock, which may have been set in the meantime.
            recorder.record.record(FinishedSpan { ended: data.began + clock.elapsed(), ..data });
        }
    }
}

/// The position of the current span. Pass it to other tasks that do work for this request.
pub fn current() -> Option<SpanContext> {
    RECORDER.get().and(CURRENT.try_with(|current| *current).ok().flatten())
}

fn not_zero<T: PartialEq + Default>(random: impl Fn() -> T) -> T {
    loop {
        let number = random();
        if number != T::default() {
            return number;
        }
    }
}

#[cfg(test)]
mod tests {

    use parking_lot::Mutex;

    use super::*;

    /// The spans recorded by the tests in this process.
    static SEEN: Mutex<Vec<FinishedSpan>> = Mutex::new(Vec::new());

    struct Keep;

    impl Record for Keep {
        fn record(&self, span: FinishedSpan) {
            SEEN.lock().push(span);
        }
    }

    /// A separate trace, recorded wherever its header is sent. Other traces are not recorded.
    struct Recorded(SpanContext);

    impl Recorded {
        fn begin() -> Self {
            start(Keep, 0.0);
            Self(SpanContext { trace: not_zero(rand::random), span: 7 })
        }

        fn header(&self) -> String {
            self.0.to_string()
        }

        /// Its spans, in the order in which they ended.
        fn spans(&self) -> Vec<FinishedSpan> {
            let seen = SEEN.lock();
            seen.iter().filter(|span| span.span_context.trace == self.0.trace).cloned().collect()
        }
    }

    #[test]
    fn headers_are_read_as_their_source_has_it() {
        let trace = "0af7651916cd43dd8448eb211c80319c";
        let span = "b7ad6b7169203331";
        let read = |text: String| SpanContext::read(&text);
        let (span_context, sampled) = read(format!("00-{trace}-{span}-01")).unwrap();
        assert!(sampled);
        assert_eq!(span_context.to_string(), format!("00-{trace}-{span}-01"));
        assert_eq!(read(format!("00-{trace}-{span}-00")), Some((span_context, false)));
        assert_eq!(read(format!("00-{trace}-{span}-fe")), Some((span_context, false)));
        assert_eq!(read(format!("cc-{trace}-{span}-01-what-comes")), Some((span_context, true)));
        for wrong in [
            String::new(),
            format!("00-{trace}-{span}"),
            format!("00-{trace}-{span}-1"),
            format!("00-{trace}-{span}-01-more"),
            format!("ff-{trace}-{span}-01"),
            format!("00-{}-{span}-01", trace.to_uppercase()),
            format!("00-{}-{span}-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
            format!("00-+{}-{span}-01", &trace[1..]),
            format!("00-{trace}-{span}-01\u{e9}"),
        ] {
            assert_eq!(read(wrong.clone()), None, "{wrong}");
        }
    }

    #[test]
    fn sampling_rate_is_applied() {
        assert_eq!([0.0, 1.0, 0.5].map(threshold), [None, Some(u64::MAX), Some(1 << 63)]);
    }

    #[tokio::test]
    async fn a_trace_has_what_was_done_inside_and_nothing_else() {
        let recorded = Recorded::begin();
        let mut arrival = Span::arrival(SpanKind::Server, Some(&recorded.header()));
        arrival.name("x".repeat(TEXT_BYTES_MAX + 1));
        arrival.set("long", "x".repeat(TEXT_BYTES_MAX + 1));
        let others = [SpanContext { trace: 1, span: 2 }, SpanContext { trace: 3, span: 4 }];
        arrival
            .around(async {
                let mut wait = Span::inside(SpanKind::Internal, "wait");
                wait.fail("in vain");
                let elsewhere = current();
                // A new task has no current span unless it is given one.
                let alone = tokio::spawn(async { Span::inside(SpanKind::Client, "lost").is_recorded() });
                assert!(!alone.await.unwrap());
                drop(Span::of(elsewhere.into_iter().chain(others), SpanKind::Client, "ask"));
            })
            .await;
        assert!(!Span::inside(SpanKind::Internal, "after").is_recorded());
        let own = arrival.span_context().unwrap().span;
        drop(arrival);
        let spans = recorded.spans();
        let long = "x".repeat(TEXT_BYTES_MAX);
        let names: Vec<_> = spans.iter().map(|span| (&*span.name, span.parent, span.has_remote_parent)).collect();
        assert_eq!(names, [("ask", Some(own), false), ("wait", Some(own), false), (&*long, Some(7), true)]);
        assert_eq!((&spans[0].links[..], spans[1].failure.as_deref()), (&others[..], Some("in vain")));
        assert_eq!(spans[2].attributes, [("long", long.clone().into())]);
        assert!(spans.iter().all(|span| span.began <= span.ended));
    }

    #[test]
    fn a_server_is_a_host_and_its_port() {
        let recorded = Recorded::begin();
        let expected = [
            ("127.0.0.1:8300", "127.0.0.1", Some(8300)),
            ("[::1]:8300", "::1", Some(8300)),
            ("host.example", "host.example", None),
        ];
        for (address, _, _) in expected {
            Span::arrival(SpanKind::Client, Some(&recorded.header())).server(address);
        }
        let spans = recorded.spans();
        assert_eq!(spans.len(), expected.len());
        for (span, (_, host, port)) in spans.into_iter().zip(expected) {
            let port = port.map(|port| ("server.port", Value::Number(port)));
            let attributes: Vec<_> = [("server.address", host.to_owned().into())].into_iter().chain(port).collect();
            assert_eq!(span.attributes, attributes);
        }
    }

    #[test]
    fn unsampled_request_creates_no_spans() {
        let recorded = Recorded::begin();
        let unwanted = recorded.header().replace("-01", "-00");
        for header in [Some(&*unwanted), Some("nonsense"), None] {
            assert!(!Span::arrival(SpanKind::Server, header).is_recorded(), "{header:?}");
        }
        assert!(!Span::continued(SpanKind::Server, None).is_recorded());
        assert!(Span::continued(SpanKind::Server, Some(&recorded.header())).is_recorded());
    }
}
