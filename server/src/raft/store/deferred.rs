//! Keeps the changes to a file in memory until the file has proved to be intact.
//!
//! redb writes to a file when it opens, repairs and closes it. A damaged file must stay as it was found, because it may be
//! the only copy of the data.

use std::{io, sync::Arc};

use parking_lot::RwLock;

use crate::raft::log::disk::Segment;

/// A file whose changes are visible immediately, but reach the disk only after [`DeferredFile::release`].
#[derive(Debug)]
pub(super) struct DeferredFile {
    file: Arc<dyn Segment>,
    /// The operations in their order; `None` once they are released.
    deferred: RwLock<Option<Vec<Operation>>>,
}

#[derive(Debug)]
enum Operation {
    Write { offset: u64, bytes: Vec<u8> },
    Resize(u64),
    Sync,
}

impl DeferredFile {
    pub fn new(file: Arc<dyn Segment>) -> Self {
        Self { file, deferred: RwLock::new(Some(Vec::new())) }
    }

    /// Executes the operations so far in their order, so that a crash has the same effects as without a delay. Later ones
    /// are executed immediately.
    pub fn release(&self) -> io::Result<()> {
        let mut deferred = self.deferred.write();
        for operation in deferred.iter().flatten() {
            match operation {
                Operation::Write { offset, bytes } => self.file.write_at(*offset, bytes)?,
                Operation::Resize(size) => self.file.resize(*size)?,
                Operation::Sync => self.file.sync()?,
            }
        }
        *deferred = None;
        Ok(())
    }

    /// Returns false if the caller must execute the operation.
    fn defer(&self, operation: impl FnOnce() -> Operation) -> bool {
        let mut deferred = self.deferred.write();
        deferred.as_mut().map(|operations| operations.push(operation())).is_some()
    }

    fn size_after(&self, operations: &[Operation]) -> io::Result<u64> {
        Ok(operations.iter().fold(self.file.size()?, |size, operation| match operation {
            Operation::Write { offset, bytes } => size.max(offset + bytes.len() as u64),
            Operation::Resize(size) => *size,
            Operation::Sync => size,
        }))
    }
}

impl Segment for DeferredFile {
    fn size(&self) -> io::Result<u64> {
        self.size_after(self.deferred.read().as_deref().unwrap_or_default())
    }

    fn read_at(&self, start: u64, into: &mut [u8]) -> io::Result<()> {
        let deferred = self.deferred.read();
        let Some(operations) = &*deferred else {
            drop(deferred);
            return self.file.read_at(start, into);
        };
        let length = into.len();
        if start.saturating_add(length as u64) > self.size_after(operations)? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // The place in `into` that is nearest to an offset in the file.
        let place = |offset: u64| offset.saturating_sub(start).min(length as u64) as usize;
        let (on_disk, rest) = into.split_at_mut(place(self.file.size()?));
        if !on_disk.is_empty() {
            self.file.read_at(start, on_disk)?;
        }
        rest.fill(0);
        for operation in operations {
            match operation {
                Operation::Write { offset, bytes } => {
                    let part = &mut into[place(*offset)..place(offset + bytes.len() as u64)];
                    let skipped = start.saturating_sub(*offset).min(bytes.len() as u64) as usize;
                    part.copy_from_slice(&bytes[skipped..skipped + part.len()]);
                }
                Operation::Resize(size) => into[place(*size)..].fill(0),
                Operation::Sync => {}
            }
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let is_deferred = self.defer(|| Operation::Write { offset, bytes: bytes.to_vec() });
        if is_deferred { Ok(()) } else { self.file.write_at(offset, bytes) }
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        if self.defer(|| Operation::Resize(size)) { Ok(()) } else { self.file.resize(size) }
    }

    fn sync(&self) -> io::Result<()> {
        if self.defer(|| Operation::Sync) { Ok(()) } else { self.file.sync() }
    }
}

#[cfg(test)]
mod tests {

    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn reads_see_the_changes_before_the_file_has_them() {
        let mut random = SmallRng::seed_from_u64(1);
        for _ in 0..200 {
            let file = Arc::new(Mutex::new(vec![0xff_u8; 40]));
            let expected = Mutex::new(vec![0xff_u8; 40]);
            let deferred = DeferredFile::new(file.clone());
            for step in 1..10_u8 {
                let offset = random.random_range(0..60);
                let length = random.random_range(1..20);
                for segment in [&deferred as &dyn Segment, &expected] {
                    match length % 4 {
                        0 => segment.resize(offset).unwrap(),
                        _ => segment.write_at(offset, &vec![step; length]).unwrap(),
                    }
                }
                let offset = random.random_range(0..60);
                let read = |segment: &dyn Segment| {
                    let mut bytes = vec![0xee; length];
                    (segment.size().unwrap(), segment.read_at(offset, &mut bytes).ok().map(|()| bytes))
                };
                assert_eq!(read(&deferred), read(&expected));
            }
            assert_eq!(*file.lock(), [0xff; 40]);
            deferred.release().unwrap();
            assert_eq!(*file.lock(), *expected.lock());
        }
    }
}
