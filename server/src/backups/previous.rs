//! The archives that a leader keeps before a step without a way back: `before-restore/NUMBER.snap` and `before-upgrade/NUMBER.snap`
//! in its data directory.
//!
//! The numbers increase with each archive, so that the order does not depend on a clock. These functions block.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{self, Path, PathBuf},
};

use lictor_archive::{Manifest, write};
use lictor_registry::state::StateWithKeys;
use lictor_sys::{durable_files, host};
use parking_lot::Mutex;

use super::names::SUFFIX;

/// The number of archives that a server keeps.
const MAX_KEPT: usize = 3;
/// The disk is measured after this many bytes.
const PIECE_BYTES: usize = 128 << 10;

/// The directory of these archives.
pub struct PreviousArchives {
    directory: PathBuf,
    /// A restore whose client has left may still be writing when the next one starts.
    in_use: Mutex<()>,
}

impl PreviousArchives {
    /// Creates nothing on the disk yet.
    pub fn new(directory: PathBuf) -> Self {
        // Operators read the path on other hosts, and do not know this process's working directory.
        Self { directory: path::absolute(&directory).unwrap_or(directory), in_use: Mutex::default() }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Writes the archive of a state durably and returns its path. One archive more than the limit exists until
    /// [`Self::prune`] is called, so that a restore that fails costs no earlier archive.
    ///
    /// # Errors
    /// The error of the system call. No file is left behind.
    pub fn add(&self, manifest: Manifest, state: &StateWithKeys) -> io::Result<PathBuf> {
        let _in_use = self.in_use.lock();
        durable_files::create_directory(&self.directory)?;
        // An unfinished file of a killed process has the same number, and is replaced.
        let path = self.path(self.remove_oldest()?.saturating_add(1));
        durable_files::replace_with(&path, |file| {
            let output = LeavingRoom { file, directory: &self.directory };
            write(BufWriter::with_capacity(PIECE_BYTES, output), manifest, state, false)
        })?;
        Ok(path)
    }

    /// Removes the oldest archives above the limit.
    pub fn prune(&self) -> io::Result<()> {
        let _in_use = self.in_use.lock();
        self.remove_oldest().map(drop)
    }

    /// Returns the highest number, or 0. Files with other names belong to the operator.
    fn remove_oldest(&self) -> io::Result<u64> {
        let mut numbers: Vec<u64> = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            let number = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
            numbers.extend(number.filter(|number| self.path(*number) == path));
        }
        numbers.sort_unstable();
        for number in numbers.iter().rev().skip(MAX_KEPT) {
            durable_files::remove(&self.path(*number))?;
        }
        Ok(numbers.last().copied().unwrap_or_default())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number}{SUFFIX}"))
    }
}

/// A file that does not take the last free space, without which the log would end the server.
struct LeavingRoom<'a> {
    file: &'a mut File,
    directory: &'a Path,
}

impl Write for LeavingRoom<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let disk = host::disk(self.directory).ok().filter(|disk| disk.total > 0);
        if disk.is_some_and(|disk| disk.free < disk.reserve() / 8 + bytes.len() as u64) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder;

    use super::*;

    fn names(archives: &PreviousArchives) -> Vec<String> {
        let entries = fs::read_dir(archives.directory()).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn the_newest_archives_and_the_operators_files_stay() {
        let data_dir = tempfile::tempdir().unwrap();
        let archives = PreviousArchives::new(data_dir.path().join("archives"));
        let add = || drop(archives.add(Manifest::default(), &StateWithKeys::default()).unwrap());
        assert_eq!(recorder::unsynced(&recorder::operations(add)), [].into());
        for name in ["01.snap", "2.snap.new", "mine.snap"] {
            fs::write(archives.directory().join(name), "").unwrap();
        }
        (0..10).for_each(|_| add());
        assert_eq!(names(&archives), ["01.snap", "10.snap", "11.snap", "8.snap", "9.snap", "mine.snap"]);
        archives.prune().unwrap();
        assert_eq!(names(&archives), ["01.snap", "10.snap", "11.snap", "9.snap", "mine.snap"]);
    }
}
