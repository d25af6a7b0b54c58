//! Storage for segments: files in a directory, or memory. Tests implement the same traits with
//! disks that lose writes, fail or lose power.
//!
//! This layer does not know the format of a segment; see `journal`.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    fs::{self, File, OpenOptions},
    io,
    path::PathBuf,
    sync::Arc,
};

use lictor_sys::{durable_files, files};
use parking_lot::Mutex;

/// The file extension of segments. A file name is the segment's number in twenty digits, so names sort by number.
const EXTENSION: &str = "log";

/// A set of numbered segments.
pub(in crate::raft) trait Disk: Debug + Send + Sync {
    /// The numbers of the existing segments, in order.
    fn numbers(&self) -> io::Result<Vec<u64>>;

    /// Creates an empty segment. Its existence is durable after [`Disk::sync_names`].
    fn create(&self, number: u64) -> io::Result<Arc<dyn Segment>>;

    /// Opens an existing segment.
    fn open(&self, number: u64) -> io::Result<Arc<dyn Segment>>;

    /// Deletes a segment. Open handles can still read it.
    fn remove(&self, number: u64) -> io::Result<()>;

    /// Makes the creation and deletion of segments durable.
    fn sync_names(&self) -> io::Result<()>;

    /// The segment's name for error messages.
    fn name(&self, number: u64) -> String;
}

/// One segment.
pub(in crate::raft) trait Segment: Debug + Send + Sync {
    /// The size in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `into` with the bytes from `offset` on.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes`. The segment grows if necessary.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Cuts the segment off after `size` bytes, or extends it with zeros.
    fn resize(&self, size: u64) -> io::Result<()>;

    /// Makes all written bytes durable.
    fn sync(&self) -> io::Result<()>;

    /// The bytes that the segment takes on its disk.
    fn allocated(&self) -> io::Result<u64> {
        self.size()
    }

    /// Replaces these bytes by zeros, which take no space if the disk allows it.
    fn punch_hole(&self, offset: u64, length: u64) -> io::Result<()> {
        self.write_at(offset, &vec![0; usize::try_from(length).map_err(io::Error::other)?])
    }
}

/// Files in a directory.
#[derive(Debug)]
pub(super) struct Directory(PathBuf);

impl Directory {
    /// Opens the directory, or creates it.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        durable_files::open_directory(&path)?;
        Ok(Self(path))
    }

    fn path(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number:020}.{EXTENSION}"))
    }
}

impl Disk for Directory {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let path = entry?.path();
            if path.file_name().is_some_and(files::is_desktop_metadata) {
                continue;
            }
            let number = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse().ok());
            match number.filter(|_| path.extension().is_some_and(|extension| extension == EXTENSION)) {
                Some(number) => numbers.push(number),
                None => return Err(io::Error::other(format!("{}: not a log segment", path.display()))),
            }
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn create(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let file = durable_files::create_new(&self.path(number))?;
        Ok(Arc::new(file))
    }

    fn open(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        Ok(Arc::new(OpenOptions::new().read(true).write(true).open(self.path(number))?))
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        files::remove(&self.path(number))
    }

    fn sync_names(&self) -> io::Result<()> {
        durable_files::sync_directory(&self.0)
    }

    fn name(&self, number: u64) -> String {
        self.path(number).display().to_string()
    }
}

impl Segment for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        files::read_at(self, offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        files::write_at(self, offset, bytes)
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.set_len(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn allocated(&self) -> io::Result<u64> {
        files::allocated(self)
    }

    fn punch_hole(&self, offset: u64, length: u64) -> io::Result<()> {
        files::punch_hole(self, offset, length)
    }
}

/// In-memory storage, for a server without a data directory.
#[derive(Debug, Default)]
pub(super) struct Memory(Mutex<BTreeMap<u64, Arc<Mutex<Vec<u8>>>>>);

impl Disk for Memory {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        Ok(self.0.lock().keys().copied().collect())
    }

    fn create(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let segment = Arc::new(Mutex::new(Vec::new()));
        self.0.lock().insert(number, segment.clone());
        Ok(segment)
    }

    fn open(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        match self.0.lock().get(&number) {
            Some(segment) => Ok(segment.clone()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        self.0.lock().remove(&number);
        Ok(())
    }

    fn sync_names(&self) -> io::Result<()> {
        Ok(())
    }

    fn name(&self, number: u64) -> String {
        format!("segment {number} in memory")
    }
}

impl Segment for Mutex<Vec<u8>> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.lock().len() as u64)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let bytes = self.lock();
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let found = start.checked_add(into.len()).and_then(|end| bytes.get(start..end));
        into.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, written: &[u8]) -> io::Result<()> {
        let mut bytes = self.lock();
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let end = start + written.len();
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[start..end].copy_from_slice(written);
        Ok(())
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.lock().resize(usize::try_from(size).map_err(io::Error::other)?, 0);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_a_desktop_may_lie_between_the_segments() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Directory::open(folder.path().into()).unwrap();
        directory.create(7).unwrap();
        for name in [".DS_Store", &format!("._7.{EXTENSION}")] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(directory.numbers().unwrap(), [7]);

        fs::rename(directory.path(7), directory.path(7).with_extension("bak")).unwrap();
        assert!(directory.numbers().unwrap_err().to_string().contains("7.bak: not a log segment"));
    }
}
