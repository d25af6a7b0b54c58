//! Records which versions of the database are still read.
//!
//! redb reuses no page freed after the oldest of them, so one forgotten reader makes the file grow with every
//! write. [`Readers::oldest`] shows such a reader.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// The readers of a database.
pub(super) struct Readers {
    versions: Mutex<Versions>,
    /// The number of bytes written to the database.
    written: Arc<AtomicU64>,
}

#[derive(Default)]
struct Versions {
    /// The readers of the latest commit share this value.
    current: Arc<()>,
    /// Earlier versions with the time at which they were replaced, the oldest first.
    outdated: Vec<(Weak<()>, Instant)>,
}

/// Counts as a reader of one version until it is dropped.
#[derive(Clone)]
pub(super) struct ReaderGuard {
    _version: Arc<()>,
    written: Arc<AtomicU64>,
    /// The value of `written` when the reader began.
    written_before: u64,
}

impl ReaderGuard {
    /// The bytes written to the database since the reader began. It keeps at most that much space from being reused.
    pub fn pinned_bytes(&self) -> u64 {
        self.written.load(Ordering::Relaxed).saturating_sub(self.written_before)
    }
}

impl Readers {
    /// `written` counts the bytes written to the database.
    pub fn new(written: Arc<AtomicU64>) -> Self {
        Self { versions: Mutex::default(), written }
    }

    /// Adds a reader of the latest commit.
    pub fn add(&self) -> ReaderGuard {
        ReaderGuard {
            _version: self.versions.lock().current.clone(),
            written: self.written.clone(),
            written_before: self.written.load(Ordering::Relaxed),
        }
    }

    /// Records a commit.
    pub fn committed(&self, now: Instant) {
        let mut versions = self.versions.lock();
        let former = Arc::downgrade(&std::mem::take(&mut versions.current));
        versions.outdated.retain(|(version, _)| version.strong_count() > 0);
        versions.outdated.push((former, now));
    }

    /// Whether a version before the latest commit is still read.
    pub fn has_outdated(&self) -> bool {
        self.versions.lock().outdated.iter().any(|(version, _)| version.strong_count() > 0)
    }

    /// How long the oldest version with a reader had been outdated at the latest commit. It does not grow without commits,
    /// because a reader then costs no space.
    pub fn oldest(&self) -> Duration {
        let outdated = &self.versions.lock().outdated;
        let oldest = outdated.iter().find(|(version, _)| version.strong_count() > 0);
        oldest.zip(outdated.last()).map_or(Duration::ZERO, |((_, replaced), (_, latest))| *latest - *replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_that_of_the_oldest_remaining_reader() {
        let readers = Readers::new(Arc::default());
        let start = Instant::now();
        let mut guards = Vec::new();
        for seconds in [10, 30, 100] {
            guards.push(readers.add());
            readers.committed(start + Duration::from_secs(seconds));
        }
        for (guard, seconds) in guards.into_iter().zip([90, 70, 0]) {
            assert_eq!(readers.oldest(), Duration::from_secs(seconds));
            drop(guard);
        }
        assert_eq!(readers.oldest(), Duration::ZERO);
    }
}
