//! Writes log events to standard output and, optionally, to a file (`log_file`), one line per event, in Consul's format
//! (`TIME [INFO] module: message: key=value`) or as JSON, and to the local syslog (`syslog`). The level can change at
//! runtime. No event waits for an `output`.

pub(crate) mod file;
mod output;
mod syslog;

use std::{
    fmt,
    io::{self, IsTerminal},
    sync::Arc,
};

use lictor_config::{Log, LogFile};
use lictor_telemetry::{
    metrics::LogOutput,
    monitor::{Monitor, Record},
};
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
    file::{LogFileError, RotatingFile},
    output::Output,
    syslog::SyslogLayer,
};

#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("enable_syslog: cannot open a socket: {0}")]
    Syslog(io::Error),
    #[error("cannot start the thread of the log: {0}")]
    Thread(io::Error),
}

/// The log of this process. Clones share it.
#[derive(Clone)]
pub struct Logger {
    handle: Handle<Targets, Registry>,
    monitor: Monitor,
    stdout: Arc<Output>,
    file: Option<(LogFile, Arc<Output>)>,
}

impl Logger {
    /// Must be called once, before the first event.
    pub fn start(log: &Log) -> Result<Self, LogError> {
        let (filter, handle) = reload::Layer::new(filter(&log.level));
        let stdout = Output::new("standard output", LogOutput::Stdout);
        stdout.start(io::stdout()).map_err(LogError::Thread)?;
        let file = log.file.clone().map(|settings| (settings, Output::new("the log file", LogOutput::File)));

        let mut outputs = vec![lines(log.json, io::stdout().is_terminal(), stdout.clone())];
        outputs.extend(file.clone().map(|(_, output)| lines(log.json, false, output)));
        let syslog = log.syslog.clone().map(SyslogLayer::open).transpose().map_err(LogError::Syslog)?;
        outputs.extend(syslog.map(SyslogLayer::boxed));

        let logger = Self { handle, monitor: Monitor::default(), stdout, file };
        // The next attempt reports a failure.
        drop(logger.open_file());
        // Another initialisation in the same process (in tests) has no effect.
        let _ =
            tracing_subscriber::registry().with(outputs.with_filter(filter)).with(logger.monitor.layer()).try_init();
        if let Some(settings) = &log.syslog {
            syslog::check(settings);
        }
        Ok(logger)
    }

    /// Streams log events to HTTP clients, at any level.
    pub fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// Opens the log file, if there is one and it is not open yet.
    pub fn open_file(&self) -> Result<(), LogFileError> {
        match &self.file {
            Some((settings, output)) if !output.is_started() => {
                let started = output.start(RotatingFile::open(settings.clone())?);
                started.map_err(|reason| LogFileError { path: settings.path.clone(), reason })
            }
            _ => Ok(()),
        }
    }

    /// Sets the level, by Consul's name.
    pub fn set_level(&self, level: &str) {
        if let Err(error) = self.handle.reload(filter(level)) {
            tracing::warn!(%error, "cannot change the log level");
        }
    }

    /// The names of the outputs that take no lines.
    pub fn stalled_outputs(&self) -> Vec<&'static str> {
        self.outputs().filter(|output| output.is_stalled()).map(|output| output.name).collect()
    }

    /// Blocks until the outputs have all events so far, unless they are stalled or slow.
    pub fn flush(&self) {
        self.outputs().for_each(|output| output.drain());
    }

    fn outputs(&self) -> impl Iterator<Item = &Arc<Output>> {
        self.file.iter().map(|(_, output)| output).chain([&self.stdout])
    }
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
