//! Moves the data of format 2 of the data directory over to format 3.
//!
//! Format 2 had the state in complete snapshots, `raft/snapshots/INDEX.snapshot`. Format 3 has it in `raft/state.redb`.
//! The log is the same. The steps, each durable before the next one:
//!
//! 1. [`run`] writes the latest snapshot to a new `raft/state.redb`.
//! 2. [`DataDir`](super::data_dir::DataDir) changes the format in `server.json` to 3.
//! 3. [`clean`] deletes the snapshots.
//!
//! While `server.json` has format 2, only the snapshots count. A start after a crash therefore repeats the first step
//! from the beginning, and the first release can still use the directory.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use lictor_sys::durable_files;

use super::{
    data_dir::DAMAGE_REMEDY,
    fail_point::FailPoint,
    snapshot,
    store::{self, StateStore, StoreError},
};

/// The format that this module reads.
pub(super) const FORMER_FORMAT: u32 = 2;

const SNAPSHOTS: &str = "snapshots";
const EXTENSION: &str = "snapshot";

/// Why the data was not moved. It is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// A file or directory cannot be read or written.
    #[error("cannot convert the data directory to the new format: {path}: {reason}", path = path.display())]
    Io { path: PathBuf, reason: io::Error },
    /// The latest snapshot cannot be used.
    #[error(
        "{path}: {reason}; restore the file, or {DAMAGE_REMEDY}",
        path = path.display()
    )]
    Snapshot { path: PathBuf, reason: String },
    /// The new file cannot be written.
    #[error("cannot convert the data directory to the new format: {0}")]
    Store(#[from] StoreError),
}

/// Writes the state of the latest snapshot in this Raft directory to a new database. Durable on return.
pub(super) fn run(raft: &Path) -> Result<(), MigrationError> {
    let former = raft.join(SNAPSHOTS);
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |reason| MigrationError::Io { path, reason }
    };
    let database = raft.join(store::FILE);
    durable_files::remove(&database).map_err(failed(&database))?;
    let Some(path) = latest(&former).map_err(failed(&former))? else { return Ok(()) };
    let file = File::open(&path).map_err(failed(&path))?;
    let stored = snapshot::read(file)
        .map_err(|error| MigrationError::Snapshot { path: path.clone(), reason: error.to_string() })?;
    let (store, _) = StateStore::open(Some(raft), |_| {})?;
    store.commit(stored)?;
    store.close();
    FailPoint::DataConverted.pass();
    tracing::info!(snapshot = %path.display(), "data directory converted to the new format");
    Ok(())
}

/// Deletes the snapshots of the former format.
pub(super) fn clean(raft: &Path) -> Result<(), MigrationError> {
    let former = raft.join(SNAPSHOTS);
    match fs::remove_dir_all(&former) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(MigrationError::Io { path: former, reason: error })
        }
        _ => Ok(()),
    }
}

/// The latest complete snapshot. The names begin with the index in twenty digits.
fn latest(former: &Path) -> io::Result<Option<PathBuf>> {
    let entries = match fs::read_dir(former) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let paths = entries.map(|entry| entry.map(|entry| entry.path())).collect::<io::Result<Vec<_>>>()?;
    Ok(paths.into_iter().filter(|path| path.extension().is_some_and(|found| found == EXTENSION)).max())
}
