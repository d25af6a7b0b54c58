//! Limits the rate of log lines that anyone can cause.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use lictor_base::time::Time;

/// The time of the last line of one kind.
pub(crate) struct LogInterval {
    last_ms: AtomicU64,
    interval_ms: u64,
}

impl LogInterval {
    /// Allows one line in this many seconds.
    pub(crate) const fn seconds(seconds: u64) -> Self {
        Self { last_ms: AtomicU64::new(0), interval_ms: seconds * 1000 }
    }

    /// Whether another line may be logged now. Counts it if so.
    pub(crate) fn is_over(&self) -> bool {
        let (now, last) = (Time::now().0, self.last_ms.load(Relaxed));
        now.abs_diff(last) >= self.interval_ms && self.last_ms.compare_exchange(last, now, Relaxed, Relaxed).is_ok()
    }
}
