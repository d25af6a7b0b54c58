//! The files of a configuration directory, selected like an agent
//! does: those with the extension `.json` or `.hcl`, sorted by name.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_terminal::warning::warn;

/// The files in a directory. Subdirectories are ignored.
#[derive(Debug, Default, PartialEq)]
pub struct ConfigDirectory {
    /// The files to read.
    pub files: Vec<PathBuf>,
    /// Files with another extension.
    pub skipped: Vec<PathBuf>,
}

impl ConfigDirectory {
    /// Lists a directory.
    pub fn list(directory: &Path) -> io::Result<Self> {
        let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
        let mut paths: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
        // Keeps broken links, so that reading them reports an error with the name.
        paths.retain(|path| !path.is_dir());
        paths.sort();
        let is_read = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "json" || ending == "hcl");
        let (files, skipped) = paths.into_iter().partition(is_read);
        Ok(Self { files, skipped })
    }

    /// Prints the skipped files to standard error, because their services are not registered.
    pub fn warn_of_skipped(&self) {
        for path in &self.skipped {
            warn(&format!("skipping file {}, extension must be .hcl or .json", path.display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_by_their_ending() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for name in ["b.json", "a.hcl", "README"] {
            fs::write(path(name), "").unwrap();
        }
        fs::create_dir(path("c.json")).unwrap();
        let expected = ConfigDirectory { files: vec![path("a.hcl"), path("b.json")], skipped: vec![path("README")] };
        assert_eq!(ConfigDirectory::list(directory.path()).unwrap(), expected);
    }
}
