//! Tells whether a file has changed, without reading it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crate::{
    files::{Identity, identity},
    timed_files,
};

/// Differs after a file was written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStamp(Identity);

impl FileStamp {
    /// Follows links. Returns `None` if the file is missing or [hangs](timed_files).
    pub fn of(path: impl AsRef<Path>) -> Option<Self> {
        timed_files::access(path.as_ref(), identity).ok().map(Self)
    }
}

/// The stamps of several files, some of which may be missing. Take them before reading, so that no change goes unnoticed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileStamps(BTreeMap<PathBuf, Option<FileStamp>>);

impl FileStamps {
    pub fn of(paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let mut stamps = Self::default();
        paths.into_iter().for_each(|path| stamps.add(path));
        stamps
    }

    /// A known file keeps its stamp.
    pub fn add(&mut self, path: PathBuf) {
        self.0.entry(path).or_insert_with_key(|path| FileStamp::of(path));
    }

    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.0.keys()
    }

    /// Whether no file has changed since it was added.
    pub fn are_current(&self) -> bool {
        self.0.iter().all(|(path, stamp)| FileStamp::of(path) == *stamp)
    }
}
