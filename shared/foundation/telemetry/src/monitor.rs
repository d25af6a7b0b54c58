//! Streams log events to HTTP clients: a `tracing` layer that writes each event to a bounded ring buffer.
//!
//! Logging never waits for a watcher. A watcher that falls more than [`BUFFER_CAPACITY`] events behind loses the oldest
//! ones and receives an error with their number. While there are no watchers, the layer is disabled and costs
//! nothing. Events of libraries are shown from `warn` up, whatever the level: sending a line makes them log at
//! `trace`, which would cause another line.

use std::{
    fmt::{self, Write},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value};
use tokio::sync::broadcast::{self, error::RecvError};
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    subscriber::Interest,
};
use tracing_subscriber::{
    Layer,
    fmt::{
        format::Writer,
        time::{FormatTime, SystemTime},
    },
    layer::{Context, Filter},
    registry::LookupSpan,
};

use crate::text::prefix;

/// Capacity of the ring buffer, in events.
pub const BUFFER_CAPACITY: usize = 512;
/// Length limit of a field's text, in bytes; the rest is cut off.
pub const FIELD_BYTES_MAX: usize = 4096;
/// Prefix of the names of Lictor's own crates.
const CRATE_PREFIX: &str = "lictor";
/// The crates that log under their own name. The others log under the names of their modules.
const NAMED_CRATES: [&str; 8] = ["acl", "agent", "config", "dns", "gossip", "http", "node", "watch"];
const LEVELS: [Level; 5] = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];

/// Parses the name of a log level, as Consul spells it, in any letter case.
pub fn level(name: &str) -> Option<Level> {
    let names = [["err", "error"], ["warn", "warn"], ["info", "info"], ["debug", "debug"], ["trace", "trace"]];
    let index = names.iter().position(|names| names.iter().any(|own| own.eq_ignore_ascii_case(name)))?;
    LEVELS.get(index).copied()
}

/// Distributes log events to watchers. Clones share the same watchers.
#[derive(Clone)]
pub struct Monitor {
    shared: Arc<Shared>,
}

struct Shared {
    records: broadcast::Sender<Arc<Record>>,
    /// Number of watchers for each of [`LEVELS`].
    watchers: Mutex<[usize; LEVELS.len()]>,
}

impl Default for Monitor {
    fn default() -> Self {
        let (records, _) = broadcast::channel(BUFFER_CAPACITY);
        Self { shared: Arc::new(Shared { records, watchers: Mutex::default() }) }
    }
}

impl Shared {
    fn watchers(&self) -> MutexGuard<'_, [usize; LEVELS.len()]> {
        self.watchers.lock()
    }

    /// The most verbose level that any watcher requests.
    fn level(&self) -> LevelFilter {
        let watchers = self.watchers();
        let most = LEVELS.iter().zip(watchers.iter()).rfind(|(_, count)| **count > 0);
        most.map_or(LevelFilter::OFF, |(level, _)| LevelFilter::from_level(*level))
    }

    fn change(&self, level: Level, change: impl FnOnce(&mut usize)) {
        if let Some(index) = LEVELS.iter().position(|own| *own == level) {
            change(&mut self.watchers()[index]);
        }
        // Callsites cache whether a subscriber is interested; the new level invalidates that.
        tracing::callsite::rebuild_interest_cache();
    }
}

impl Monitor {
    /// The layer that collects the events.
    pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>(&self) -> impl Layer<S> + use<S> {
        MonitorLayer(self.shared.clone()).with_filter(WatchedLevels(self.shared.clone()))
    }

    /// Subscribes to future events of this level and more severe ones.
    pub fn watch(&self, level: Level) -> Watch {
        let records = self.shared.records.subscribe();
        self.shared.change(level, |count| *count += 1);
        Watch { shared: self.shared.clone(), level, records }
    }
}

/// One watcher. Dropping it ends the subscription.
pub struct Watch {
    shared: Arc<Shared>,
    level: Level,
    records: broadcast::Receiver<Arc<Record>>,
}

impl Watch {
    /// Returns the next event. Cancel-safe.
    ///
    /// # Errors
    /// The number of lost events, because this watcher was too slow.
    pub async fn next(&mut self) -> Result<Arc<Record>, u64> {
        loop {
            match self.records.recv().await {
                Ok(record) if record.level <= self.level => return Ok(record),
                Ok(_) => {}
                Err(RecvError::Lagged(lost)) => return Err(lost),
                // Cannot happen: this watcher holds the sender itself.
                Err(RecvError::Closed) => return Err(0),
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.shared.change(self.level, |count| *count = count.saturating_sub(1));
    }
}

/// One event.
#[derive(Clone, Debug)]
pub struct Record {
    time: String,
    level: Level,
    module: String,
    message: String,
    fields: Map<String, Value>,
}

impl Record {
    /// Copies an event.
    pub fn of(event: &Event<'_>) -> Self {
        let mut visitor = FieldVisitor::default();
        event.record(&mut visitor);
        let mut time = String::new();
        // Writing to a `String` cannot fail.
        let _ = SystemTime.format_time(&mut Writer::new(&mut time));
        let metadata = event.metadata();
        let FieldVisitor { message, fields } = visitor;
        Self { time, level: *metadata.level(), module: metadata.target().into(), message, fields }
    }

    /// One line of text: time, level, module, message, fields.
    pub fn line(&self) -> String {
        format!("{} {}", self.time, self.untimed_line())
    }

    /// As [`Record::line`], without the time.
    pub fn untimed_line(&self) -> String {
        self.line_with("", "")
    }

    /// As [`Record::line`], with the level in colour for a terminal.
    pub fn coloured_line(&self) -> String {
        let colour = match self.level {
            Level::ERROR => "\x1b[31m",
            Level::WARN => "\x1b[33m",
            Level::INFO => "\x1b[32m",
            _ => "\x1b[34m",
        };
        format!("{} {}", self.time, self.line_with(colour, "\x1b[0m"))
    }

    fn line_with(&self, colour: &str, end: &str) -> String {
        let fields = self.fields.iter().map(|(name, value)| match value {
            Value::String(text) if text.contains([' ', '"', '=', '\n']) => format!("{name}={text:?}"),
            Value::String(text) => format!("{name}={text}"),
            other => format!("{name}={other}"),
        });
        let fields = fields.collect::<Vec<_>>().join(" ");
        let colon = if fields.is_empty() { "" } else { ": " };
        let level = format!("[{}]", self.level);
        let part = part_of_program(&self.module);
        format!("{colour}{level:<7}{end} {part}: {}{colon}{fields}\n", self.message)
    }

    /// One line of JSON, with the same keys as Consul's log.
    pub fn json(&self) -> String {
        let mut object = self.fields.clone();
        let own = [
            ("@timestamp", self.time.clone()),
            ("@level", self.level.as_str().to_ascii_lowercase()),
            ("@module", self.module.clone()),
            ("@message", self.message.clone()),
        ];
        object.extend(own.map(|(key, value)| (key.to_string(), value.into())));
        format!("{}\n", Value::Object(object))
    }
}

/// The module name shown in a line: `agent` for `lictor_agent::sync`, `tls` for `lictor_net::tls`, the crate's name for
/// a library.
fn part_of_program(module: &str) -> &str {
    let (name, path) = module.split_once("::").unwrap_or((module, ""));
    let Some(own) = name.strip_prefix(CRATE_PREFIX) else { return name };
    let own = own.trim_start_matches('_');
    match path.split("::").next() {
        _ if NAMED_CRATES.contains(&own) => own,
        Some(part) if !part.is_empty() => part,
        _ => "agent",
    }
}

/// Collects the fields of an event.
#[derive(Default)]
struct FieldVisitor {
    message: String,
    fields: Map<String, Value>,
}

impl FieldVisitor {
    fn insert(&mut self, field: &Field, value: Value) {
        self.fields.insert(field.name().to_string(), value);
    }
}

impl Visit for FieldVisitor {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = BoundedText(String::new());
        // An error means that the text has reached its length limit.
        let _ = write!(text, "{value:?}");
        match field.name() {
            "message" => self.message = text.0,
            _ => self.insert(field, text.0.into()),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.insert(field, value.into());
    }
}

/// A text of at most [`FIELD_BYTES_MAX`] bytes.
struct BoundedText(String);

impl Write for BoundedText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let fitting = prefix(text, FIELD_BYTES_MAX - self.0.len());
        self.0.push_str(fitting);
        if fitting.len() < text.len() { Err(fmt::Error) } else { Ok(()) }
    }
}

/// The layer that copies events into the ring buffer.
struct MonitorLayer(Arc<Shared>);

impl<S: Subscriber> Layer<S> for MonitorLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // An error means that the last watcher is gone.
        let _ = self.0.records.send(Arc::new(Record::of(event)));
    }
}

/// Selects the events that at least one watcher requests.
struct WatchedLevels(Arc<Shared>);

impl WatchedLevels {
    fn wants(&self, metadata: &Metadata<'_>) -> bool {
        let is_visible = metadata.target().starts_with(CRATE_PREFIX) || *metadata.level() <= Level::WARN;
        metadata.is_event() && is_visible && *metadata.level() <= self.0.level()
    }
}

impl<S> Filter<S> for WatchedLevels {
    fn enabled(&self, metadata: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        self.wants(metadata)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.wants(metadata) { Interest::always() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.level())
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// A monitor that receives the events of this thread while the second value exists.
    fn monitor() -> (Monitor, impl Sized) {
        // With only one subscriber in the process, `tracing` lets any thread decide which events are enabled for all.
        let monitor = Monitor::default();
        let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        let logging = tracing::subscriber::set_default(tracing_subscriber::registry().with(monitor.layer()));
        (monitor, (second, logging))
    }

    #[tokio::test]
    async fn events_reach_matching_watchers() {
        let (monitor, _logging) = monitor();
        tracing::error!("before anyone watches");
        let mut info = monitor.watch(level("info").unwrap());
        let mut errors = monitor.watch(level("ERR").unwrap());
        tracing::debug!("too fine");
        tracing::info!(port = 8500, name = "a b", ok = true, "listening");
        tracing::error!(error = ?"x", "broken");
        tracing::info!(target: "hyper", "of a library");
        let first = info.next().await.unwrap();
        assert!(first.line().ends_with("[INFO]  monitor: listening: name=\"a b\" ok=true port=8500\n"));
        let json: Value = serde_json::from_str(&first.json()).unwrap();
        assert_eq!((&json["@level"], &json["@message"]), (&"info".into(), &"listening".into()));
        assert_eq!((&json["port"], &json["ok"]), (&8500.into(), &true.into()));
        for watch in [&mut info, &mut errors] {
            assert_eq!(watch.next().await.unwrap().message, "broken");
            assert!(watch.records.is_empty());
        }
    }

    #[tokio::test]
    async fn slow_reader_is_notified_and_blocks_no_one() {
        let (monitor, _logging) = monitor();
        let mut slow = monitor.watch(Level::INFO);
        for number in 0..BUFFER_CAPACITY + 10 {
            tracing::info!(number, "line");
        }
        assert_eq!(slow.next().await.unwrap_err(), 10);
    }

    #[test]
    fn long_texts_are_cut() {
        let mut text = BoundedText(String::new());
        assert!(write!(text, "{}ää", "x".repeat(FIELD_BYTES_MAX - 3)).is_err());
        assert_eq!(text.0.len(), FIELD_BYTES_MAX - 1);
    }

    #[test]
    fn no_level_is_enabled_without_watchers() {
        let (monitor, _logging) = monitor();
        let watches = [Level::INFO, Level::TRACE, Level::INFO].map(|level| monitor.watch(level));
        assert_eq!(monitor.shared.level(), LevelFilter::TRACE);
        drop(watches);
        assert_eq!(monitor.shared.level(), LevelFilter::OFF);
    }
}
