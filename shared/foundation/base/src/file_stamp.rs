//! Tells whether a file has changed, without reading it.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// Differs after a file was written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStamp {
    inode: u64,
    size: u64,
    /// In seconds and nanoseconds.
    changed: (i64, i64),
}

impl FileStamp {
    /// Follows links. Returns `None` if the file is missing.
    pub fn of(path: impl AsRef<Path>) -> Option<Self> {
        let file = fs::metadata(path).ok()?;
        Some(Self { inode: file.ino(), size: file.len(), changed: (file.ctime(), file.ctime_nsec()) })
    }
}
