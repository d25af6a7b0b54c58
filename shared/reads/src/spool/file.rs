//! A queue of bytes in a file without a name, which is therefore gone after a crash. Its methods block.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use lictor_sys::{blocking::blocking, durable_files};

use super::Spools;

pub(super) struct SpoolFile {
    spools: Arc<Spools>,
    /// Created for the first bytes.
    file: Option<File>,
    /// The position of the oldest byte in the queue.
    start: u64,
    /// The position after the newest byte. This much counts as used by the spools.
    end: u64,
}

impl SpoolFile {
    pub fn new(spools: Arc<Spools>) -> Self {
        Self { spools, file: None, start: 0, end: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// After an error, the queue is unchanged.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.at(self.end)?.write_all(bytes)?;
        self.end += bytes.len() as u64;
        self.spools.used_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Removes and returns the oldest bytes. The space returns with the last of them.
    pub fn take(&mut self, max_bytes: usize) -> io::Result<Bytes> {
        let length = (self.end - self.start).min(max_bytes as u64);
        let mut bytes = vec![0; length as usize];
        self.at(self.start)?.read_exact(&mut bytes)?;
        self.start += length;

        if self.is_empty() {
            self.at(0)?.set_len(0)?;
            self.spools.used_bytes.fetch_sub(self.end, Ordering::Relaxed);
            self.start = 0;
            self.end = 0;
        }
        Ok(bytes.into())
    }

    fn at(&mut self, position: u64) -> io::Result<&mut File> {
        let file = match &mut self.file {
            Some(file) => file,
            missing => missing.insert(durable_files::create_unnamed(&self.spools.directory)?),
        };
        file.seek(SeekFrom::Start(position))?;
        Ok(file)
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        if let Some(file) = self.file.take() {
            // The file system frees its blocks now.
            blocking(|| drop(file));
        }
        self.spools.used_bytes.fetch_sub(self.end, Ordering::Relaxed);
    }
}
