//! Gives a data directory one owner. A process takes the lock before it writes anything there, or asks the servers for anything.

use std::{
    fs::{File, TryLockError},
    io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use lictor_sys::durable_files;

/// How long the previous process may take to end. It closes its ports first, and a script may start the next one then.
const PATIENCE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("data directory {} is in use by another process; stop it or set another -data-dir", .0.display())]
    InUse(PathBuf),
    #[error("data directory: {}: {reason}", path.display())]
    Io { path: PathBuf, reason: io::Error },
}

/// Dropping it releases the directory.
#[derive(Debug)]
pub struct DataDirLock {
    directory: PathBuf,
    file: File,
}

impl DataDirLock {
    /// The name of the locked file, which stays empty.
    pub const FILE: &str = "lock";

    /// Creates the directory if it is missing. Blocks.
    pub fn acquire(directory: &Path) -> Result<Self, LockError> {
        durable_files::create_directory(directory)
            .map_err(|reason| LockError::Io { path: directory.into(), reason })?;
        let path = directory.join(Self::FILE);
        let failed = |reason| LockError::Io { path: path.clone(), reason };
        let file = durable_files::open_or_create(&path, File::options().write(true)).map_err(failed)?;

        let deadline = Instant::now() + PATIENCE;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Self { directory: directory.into(), file }),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => thread::sleep(PAUSE),
                Err(TryLockError::WouldBlock) => return Err(LockError::InUse(directory.into())),
                Err(TryLockError::Error(reason)) => return Err(failed(reason)),
            }
        }
    }

    /// Whether a process has the directory now.
    pub fn is_held(directory: &Path) -> bool {
        let file = File::open(directory.join(Self::FILE));
        file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Drop for DataDirLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process that is being started has a copy of the descriptor.
        let _ = self.file.unlock();
    }
}
