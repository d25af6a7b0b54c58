//! Writes log events to standard output and, optionally, to a file (`log_file`), one line per event, in Consul's format
//! (`TIME [INFO] module: message: key=value`) or as JSON, and to the local syslog (`syslog`). The level can change at
//! runtime.

pub(crate) mod file;
mod syslog;

use std::{
    fmt,
    io::{self, IsTerminal},
    sync::Arc,
};

use lictor_config::Log;
use lictor_telemetry::monitor::{Monitor, Record};
use tracing::{Event, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{
    Layer, Registry,
    filter::Targets,
    fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter, format::Writer},
    layer::SubscriberExt,
    registry::LookupSpan,
    reload::{self, Handle},
    util::SubscriberInitExt,
};

use self::{
    file::{LogFileError, OptionalFile},
    syslog::SyslogLayer,
};

#[derive(Debug, thiserror::Error)]
#[error("enable_syslog: cannot open a socket: {0}")]
pub struct SyslogError(io::Error);

/// Changes the log level at runtime.
#[derive(Clone)]
pub struct Level {
    handle: Handle<Targets, Registry>,
    monitor: Monitor,
    file: Option<Arc<OptionalFile>>,
}

impl Level {
    /// Streams log events to HTTP clients, at any level.
    pub fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// Opens the log file, if there is one and it is not open yet.
    pub(crate) fn open_file(&self) -> Result<(), LogFileError> {
        self.file.as_deref().map_or(Ok(()), OptionalFile::open)
    }

    /// Sets the level, by Consul's name.
    pub fn set(&self, level: &str) {
        if let Err(error) = self.handle.reload(filter(level)) {
            tracing::warn!(%error, "cannot change the log level");
        }
    }
}

/// Initialises logging. Must be called once, before the first event.
pub fn start(log: &Log) -> Result<Level, SyslogError> {
    let (filter, handle) = reload::Layer::new(filter(&log.level));
    let file = log.file.clone().map(OptionalFile::new).map(Arc::new);
    let mut outputs = vec![lines(log.json, io::stdout().is_terminal(), io::stdout)];
    outputs.extend(file.clone().map(|file| lines(log.json, false, file)));
    let syslog = log.syslog.clone().map(SyslogLayer::open).transpose().map_err(SyslogError)?;
    outputs.extend(syslog.map(SyslogLayer::boxed));

    let monitor = Monitor::default();
    // Another initialisation in the same process (in tests) has no effect.
    let _ = tracing_subscriber::registry().with(outputs.with_filter(filter)).with(monitor.layer()).try_init();
    if let Some(settings) = &log.syslog {
        syslog::check(settings);
    }
    Ok(Level { handle, monitor, file })
}

/// Writes one line per event.
fn lines<S, W>(json: bool, colours: bool, writer: W) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    W: for<'writer> MakeWriter<'writer> + Send + Sync + 'static,
{
    let format = tracing_subscriber::fmt::layer().with_ansi(colours).with_writer(writer);
    if json { format.json().boxed() } else { format.event_format(Lines).boxed() }
}

/// Uses the same format as [`Monitor`].
struct Lines;

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let record = Record::of(event);
        if writer.has_ansi_escapes() {
            write!(writer, "{}", record.coloured_line())
        } else {
            write!(writer, "{}", record.line())
        }
    }
}

/// Events of libraries are shown from `warn` up, whatever the level, unless it is `trace`.
fn filter(level: &str) -> Targets {
    let level = match level.to_ascii_lowercase().as_str() {
        "trace" => return Targets::new().with_default(LevelFilter::TRACE),
        "debug" => LevelFilter::DEBUG,
        "warn" => LevelFilter::WARN,
        "err" | "error" => LevelFilter::ERROR,
        _ => LevelFilter::INFO,
    };
    // These libraries warn of every failed request or odd packet. Lictor logs the cause once.
    let noisy = if level == LevelFilter::DEBUG { LevelFilter::WARN } else { LevelFilter::OFF };
    // The target of every event of Lictor's crates starts with this name.
    Targets::new()
        .with_default(level.min(LevelFilter::WARN))
        .with_target("lictor", level)
        .with_target("openraft", noisy)
        .with_target("hickory", noisy)
}
