//! Limits the rate of log lines that any client can cause.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::UNIX_EPOCH,
};

/// The time of the last line of one kind.
pub struct LogInterval {
    last_ms: AtomicU64,
    interval_ms: u64,
}

impl LogInterval {
    /// Allows one line in this many seconds.
    pub const fn seconds(seconds: u64) -> Self {
        Self { last_ms: AtomicU64::new(0), interval_ms: seconds * 1000 }
    }

    /// Whether another line may be logged now. Counts it if so.
    pub fn is_over(&self) -> bool {
        let now = u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        let last = self.last_ms.load(Relaxed);
        now.abs_diff(last) >= self.interval_ms && self.last_ms.compare_exchange(last, now, Relaxed, Relaxed).is_ok()
    }
}
