//! Standard output or the log file, behind a queue.

use std::{
    io::{self, Write},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use lictor_telemetry::{log_interval::LogInterval, log_queue::LogQueue, metrics::LogOutput};

/// An output that has taken no line for this time is stalled.
const STALL_TIME: Duration = Duration::from_secs(10);

/// It drops its lines until it is started.
pub(super) struct Output {
    pub name: &'static str,
    label: LogOutput,
    queue: OnceLock<LogQueue>,
    /// The lost lines that the log does not mention yet.
    unreported: Arc<AtomicU64>,
}

impl Output {
    pub fn new(name: &'static str, label: LogOutput) -> Arc<Self> {
        Arc::new(Self { name, label, queue: OnceLock::new(), unreported: Arc::default() })
    }

    pub fn is_started(&self) -> bool {
        self.queue.get().is_some()
    }

    pub fn start(&self, mut writer: impl Write + Send + 'static) -> io::Result<()> {
        let Self { name, label, .. } = *self;
        let unreported = self.unreported.clone();
        let reports = LogInterval::seconds(10);
        let queue = LogQueue::start("log", move |line| {
            if writer.write_all(line).is_err() {
                label.count();
            } else if unreported.load(Relaxed) > 0 && reports.is_over() {
                tracing::warn!(
                    output = name,
                    lines = unreported.swap(0, Relaxed),
                    "log lines lost: the output was too slow"
                );
            }
        })?;
        self.queue.get_or_init(|| queue);
        Ok(())
    }

    pub fn is_stalled(&self) -> bool {
        self.queue.get().is_some_and(|queue| queue.stalled_for() >= STALL_TIME)
    }

    pub fn drain(&self) {
        self.queue.get().inspect(|queue| queue.flush());
    }
}

/// Each `write` must be one whole event.
impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let dropped = self.queue.get().map_or(0, |queue| queue.push(line.to_vec()));
        self.label.count_many(dropped);
        self.unreported.fetch_add(dropped, Relaxed);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
