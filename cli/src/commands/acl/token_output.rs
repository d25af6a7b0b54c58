//! Writes a secret to a file atomically, readable only by its owner.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use lictor_sys::files;
use rand::RngExt;

/// A temporary file next to `path` that replaces it. Removed when dropped before that.
pub struct TokenOutput {
    path: PathBuf,
    new: PathBuf,
    file: File,
}

impl TokenOutput {
    /// Creates the temporary file, and the directory if necessary. The file at `path` is not changed.
    ///
    /// # Errors
    /// The directory cannot be created or written to, or `path` is not a file path.
    pub fn open(path: &Path) -> io::Result<Self> {
        let Some(name) = path.file_name().filter(|_| !path.is_dir()) else {
            return Err(io::Error::new(io::ErrorKind::IsADirectory, "not a regular file"));
        };
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        fs::create_dir_all(directory)?;

        let mut hidden = std::ffi::OsString::from(".");
        hidden.push(name);
        hidden.push(format!(".{:016x}", rand::rng().random::<u64>()));
        let new = directory.join(hidden);
        let file = files::create_private(&new)?;
        Ok(Self { path: path.into(), new, file })
    }

    /// Writes the secret and renames the temporary file to `path`.
    ///
    /// # Errors
    /// The write fails. The file at `path` is then unchanged.
    pub fn write(mut self, secret: &str) -> io::Result<()> {
        self.file.write_all(secret.as_bytes())?;
        self.file.sync_all()?;
        files::rename(&self.new, &self.path)
    }
}

impl Drop for TokenOutput {
    fn drop(&mut self) {
        // Fails after a successful `write`, because the file has been renamed.
        let _ = fs::remove_file(&self.new);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn files(directory: &Path) -> Vec<String> {
        let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
        names.map(|name| name.to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn token_file_is_private_and_replaced_atomically() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/token");
        for secret in ["first", "second"] {
            TokenOutput::open(&path).unwrap().write(secret).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), secret);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
            // The new file is private even if the old one was readable by others.
            fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        }
        assert_eq!(files(path.parent().unwrap()), ["token"]);
    }

    #[test]
    fn dropped_output_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        fs::write(&path, "old").unwrap();
        drop(TokenOutput::open(&path).unwrap());
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), files(directory.path()).len()), ("old", 1));
        assert!(TokenOutput::open(directory.path()).is_err());
        assert!(TokenOutput::open(&path.join("below")).is_err());
    }
}
