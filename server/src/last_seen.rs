//! Refuses to start a server that has not run for a long time (`server_rejoin_age_max`).
//!
//! Such a server was probably forgotten, and would bring outdated members and keys to its former peers. While the limit
//! applies, the server notes the time in its data directory.

use std::{
    convert::Infallible,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_base::{durable_files, duration, tasks::Tasks, time::Time};
use serde::{Deserialize, Serialize};

/// Consul's name, which its instructions for this case mention.
const FILE: &str = "server_metadata.json";
/// The longest time between two notes.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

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
    let stopping = tasks.stopping();
    let interval = (limit / 4).clamp(Duration::from_secs(1), INTERVAL_MAX);
    tasks.spawn("last seen", async move {
        loop {
            let directory = directory.clone();
            let is_last = stopping.is_cancelled();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || note(&directory, Time::now())).await {
                tracing::warn!(%error, "cannot note that this server runs");
            }
            if is_last {
                return Ok::<_, Infallible>(());
            }
            stopping.run_until_cancelled(tokio::time::sleep(interval)).await;
        }
    });
}

fn note(directory: &Path, now: Time) -> io::Result<()> {
    durable_files::replace(&directory.join(FILE), serde_json::to_vec(&Note { last_seen_unix: now.0 / 1000 })?)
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
        note(path, hours(100)).unwrap();
        assert!(check(path, limit, hours(101)).is_ok() && check(path, limit, hours(50)).is_ok());
        let refusal = check(path, limit, hours(102)).unwrap_err().to_string();
        assert!(refusal.starts_with("this server last ran 2h0m0s ago") && refusal.contains(FILE), "{refusal}");
        assert!(check(path, None, hours(102)).is_ok() && check(path, limit, hours(103)).is_ok());
    }
}
