//! Points at which a test can abort the process, to check what a crash leaves on the disk.
//!
//! The variable `LICTOR_FAIL_POINT` names a point and how many passes to skip: `state-written:3` aborts
//! at the fourth pass. `LICTOR_SLOW_DISK_MS` delays each write to the log and the state instead.
//! Only builds with debug assertions read them; in other builds a point does nothing.

/// The fail points. The campaign and the system tests select them by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailPoint {
    /// Log entries are durable, but the callers have not been notified.
    LogAppended,
    /// The state of a data directory in the former format was written to a new database.
    DataConverted,
    /// The data directory has the new format; the files of the former one still exist.
    FormatChanged,
    /// Changes were written to the stored state, but not committed.
    StateWritten,
    /// The stored state is durable; the log still has its entries.
    StateCommitted,
    /// A part of an archive is committed; the last step of the restore has not been proposed.
    RestoreStaged,
    /// The last step of a restore is committed, but the caller has not been notified.
    RestoreCommitted,
    /// All data directories have the new level; the leader has not proposed it.
    LevelStored,
}

#[cfg(debug_assertions)]
mod enabled {
    use std::{
        env, process,
        sync::{
            OnceLock,
            atomic::{AtomicU64, Ordering},
        },
        thread,
        time::Duration,
    };

    use super::FailPoint;

    /// The environment variable that selects the point.
    const VARIABLE: &str = "LICTOR_FAIL_POINT";

    impl FailPoint {
        fn name(self) -> &'static str {
            match self {
                Self::LogAppended => "log-appended",
                Self::DataConverted => "data-converted",
                Self::FormatChanged => "format-changed",
                Self::StateWritten => "state-written",
                Self::StateCommitted => "state-committed",
                Self::RestoreStaged => "restore-staged",
                Self::RestoreCommitted => "restore-committed",
                Self::LevelStored => "level-stored",
            }
        }

        fn wait_for_slow_disk(self) {
            static DELAY_MS: OnceLock<Option<u64>> = OnceLock::new();
            if let Some(delay_ms) = DELAY_MS.get_or_init(|| env::var("LICTOR_SLOW_DISK_MS").ok()?.parse().ok())
                && matches!(self, Self::LogAppended | Self::StateWritten)
            {
                thread::sleep(Duration::from_millis(*delay_ms));
            }
        }

        /// Aborts the process if this point is selected and has been passed often enough.
        pub fn pass(self) {
            static CHOSEN: OnceLock<Option<(String, u64)>> = OnceLock::new();
            static PASSED: AtomicU64 = AtomicU64::new(0);
            self.wait_for_slow_disk();

            let chosen = CHOSEN.get_or_init(|| {
                let text = env::var(VARIABLE).ok()?;
                let (name, before) = text.split_once(':')?;
                Some((name.to_owned(), before.parse().ok()?))
            });
            let Some((name, before)) = chosen else { return };
            if name == self.name() && PASSED.fetch_add(1, Ordering::Relaxed) >= *before {
                process::abort();
            }
        }
    }
}

#[cfg(not(debug_assertions))]
impl FailPoint {
    #[inline(always)]
    pub fn pass(self) {}
}
