//! Records which versions of the database are still read.
//!
//! redb reuses no page freed after the oldest of them, so one forgotten reader makes the file grow with every
//! write. [`Readers::oldest`] shows such a reader.

use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// The readers of a database.
#[derive(Default)]
pub(super) struct Readers(Mutex<Versions>);

#[derive(Default)]
struct Versions {
    /// The readers of the latest commit share this value.
    current: Arc<()>,
    /// Earlier versions with the time at which they were replaced, the oldest first.
    outdated: Vec<(Weak<()>, Instant)>,
}

/// Counts as a reader of one version until it is dropped.
pub(super) struct ReaderGuard {
    _version: Arc<()>,
}

impl Readers {
    /// Adds a reader of the latest commit.
    pub fn add(&self) -> ReaderGuard {
        ReaderGuard { _version: self.0.lock().current.clone() }
    }

    /// Records a commit.
    pub fn committed(&self, now: Instant) {
        let mut versions = self.0.lock();
        let former = Arc::downgrade(&std::mem::take(&mut versions.current));
        versions.outdated.retain(|(version, _)| version.strong_count() > 0);
        versions.outdated.push((former, now));
    }

    /// How long the oldest version with a reader had been outdated at the latest commit. It does not grow without commits,
    /// because a reader then costs no space.
    pub fn oldest(&self) -> Duration {
        let outdated = &self.0.lock().outdated;
        let oldest = outdated.iter().find(|(version, _)| version.strong_count() > 0);
        oldest.zip(outdated.last()).map_or(Duration::ZERO, |((_, replaced), (_, latest))| *latest - *replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_that_of_the_oldest_remaining_reader() {
        let readers = Readers::default();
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
