//! A private temporary directory, removed when dropped.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The directory of one demo, with data directories, configuration files and logs.
pub struct Scratch(PathBuf);

impl Scratch {
    /// Creates the directory in `TMPDIR` or `/tmp`.
    ///
    /// # Errors
    /// The directory cannot be created, or exists already.
    pub fn new() -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("lictor-demo-{:08x}", rand::random::<u32>()));
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If this fails, the directory remains in the system's temporary directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}
