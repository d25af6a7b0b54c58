//! Stores when the view was last current, so that a server that starts without a leader knows the age of its state.
//!
//! The stored time may be too early, never too late: by [`INTERVAL`] after a crash, and by more if a release without this file
//! has run since.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_base::{tasks::Tasks, time::Time};
use lictor_node::NoteFile;
use lictor_registry::{model::Index, state::State, view::Age};

use crate::raft::RaftNode;

/// Contains milliseconds since 1970.
pub const FILE: &str = "last-contact";
/// The time between two writes while there is a leader.
const INTERVAL: Duration = Duration::from_mins(1);
/// A smaller advance of the time is not written.
const PRECISION_MS: u64 = 1000;
/// A time that lies further in the future shows that the clock was set back.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The age of the state that a server has loaded at its start.
fn load(directory: Option<&Path>, state: &State, now: Time) -> Age {
    let stored = directory.and_then(|directory| fs::read_to_string(directory.join(FILE)).ok()?.parse().ok());
    // Without the file: there was a leader when a check last changed its status.
    let last_change = || state.checks().map(|check| check.since.0).max();
    match stored.or_else(last_change) {
        Some(time @ 1..) if time <= now.0 + CLOCK_TOLERANCE_MS => {
            Age::Known(Duration::from_millis(now.0.saturating_sub(time)))
        }
        _ => Age::Unknown,
    }
}

/// Gives Raft the age of the loaded `state`. Then writes the file regularly, when the leader changes or is lost, and when the server stops.
pub fn start(directory: Option<PathBuf>, state: &State, raft: RaftNode, tasks: &Tasks) {
    if state.index() > Index(0) {
        raft.set_initial_age(load(directory.as_deref(), state, Time::now()));
    }

    let Some(directory) = directory else { return };
    let file = NoteFile {
        path: directory.join(FILE),
        interval: INTERVAL,
        changes: Some(raft.leadership()),
        warn: |error| tracing::warn!(%error, "cannot note the last contact with a leader"),
    };

    let mut noted = 0;
    file.start("age of the state", tasks, move || {
        let time = last_current_ms(&raft)?;
        if time.abs_diff(noted) >= PRECISION_MS {
            noted = time;
        }
        Some(noted.to_string())
    });
}

/// `None` if this process has had no contact, or does not know the age.
fn last_current_ms(raft: &RaftNode) -> Option<u64> {
    match raft.contact().age {
        age @ Age::Known(_) if raft.has_had_contact() => Time::now().0.checked_sub(age.reported_ms()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::Loader;

    use super::*;

    #[test]
    fn without_a_plausible_time_the_age_is_unknown() {
        let directory = tempfile::tempdir().unwrap();
        let state = Loader::default().finish(Index(5));
        let age = || load(Some(directory.path()), &state, Time(100_000));
        assert_eq!(age(), Age::Unknown);
        for (stored, expected) in [
            ("93000", Age::Known(Duration::from_secs(7))),
            ("100500", Age::Known(Duration::ZERO)),
            ("900000", Age::Unknown),
            ("", Age::Unknown),
        ] {
            fs::write(directory.path().join(FILE), stored).unwrap();
            assert_eq!(age(), expected, "{stored}");
        }
    }
}
