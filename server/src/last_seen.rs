//! Refuses to start a server that has not run for a long time (`server_rejoin_age_max`).
//!
//! Such a server was probably forgotten, and would bring outdated members and keys to its former peers. While the limit
//! applies, the server notes the time in its data directory.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_base::{duration, tasks::Tasks, time::Time};
use lictor_node::NoteFile;
use serde::{Deserialize, Serialize};

/// Consul's name, which its instructions for this case mention.
const FILE: &str = "server_metadata.json";
/// The longest time between two notes.
const INTERVAL_MAX: Duration = Duration::from_hours(1);

#[derive(Serialize, Deserialize)]
struct Note {
    last_seen_unix: u64,
}

/// The server was away for too long.
#[derive(Debug, thiserror::Error)]
#[error(
    "this server last ran {} ago, longer than server_rejoin_age_max ({}): remove {} to start it with its data. Only if the \
     other servers have a leader, you can move its data directory aside instead, and let it join as a new server",
    duration::show(*age), duration::show(*limit), path.display()
)]
pub struct TooOld {
    age: Duration,
    limit: Duration,
    path: PathBuf,
}

/// Checks the last note. Without a limit, removes it: it would be outdated when there is one again.
///
/// # Errors
/// The note is older than `limit`.
pub fn check(directory: &Path, limit: Option<Duration>, now: Time) -> Result<(), TooOld> {
    let path = directory.join(FILE);
    let Some(limit) = limit else {
        // Usually the file does not exist.
        let _ = fs::remove_file(path);
        return Ok(());
    };
    let note = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice::<Note>(&bytes).ok());
    let age = note.map(|note| Duration::from_secs((now.0 / 1000).saturating_sub(note.last_seen_unix)));
    age.filter(|age| *age > limit).map_or(Ok(()), |age| Err(TooOld { age, limit, path }))
}

/// Notes the time now and then, and when the server stops. Does nothing without a directory or a limit.
pub fn start(directory: Option<PathBuf>, limit: Option<Duration>, tasks: &Tasks) {
    let (Some(directory), Some(limit)) = (directory, limit) else { return };
    let file: NoteFile = NoteFile {
        path: directory.join(FILE),
        interval: (limit / 4).clamp(Duration::from_secs(1), INTERVAL_MAX),
        changes: None,
        warn: |error| tracing::warn!(%error, "cannot note that this server runs"),
    };
    file.start("last seen", tasks, || Some(note(Time::now())));
}

fn note(now: Time) -> String {
    serde_json::to_string(&Note { last_seen_unix: now.0 / 1000 }).expect("it has only a number")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_note_older_than_the_limit_prevents_a_start() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let limit = Some(INTERVAL_MAX);
        let hours = |count: u64| Time(count * 3_600_000);
        assert!(check(path, limit, hours(100)).is_ok());
        fs::write(path.join(FILE), note(hours(100))).unwrap();
        assert!(check(path, limit, hours(101)).is_ok() && check(path, limit, hours(50)).is_ok());
        let refusal = check(path, limit, hours(102)).unwrap_err().to_string();
        assert!(refusal.starts_with("this server last ran 2h0m0s ago") && refusal.contains(FILE), "{refusal}");
        assert!(check(path, None, hours(102)).is_ok() && check(path, limit, hours(103)).is_ok());
    }

    #[test]
    fn the_file_keeps_its_recorded_form() {
        assert_eq!(note(Time(7000)), r#"{"last_seen_unix":7}"#);
    }
}
