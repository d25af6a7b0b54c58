//! The file `raft/reserve`, which keeps room for a start on a full disk. Nothing but a start releases it.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use lictor_sys::{
    durable_files, files,
    host::{self, Disk},
};

const FILE: &str = "reserve";
const MAX_BYTES: u64 = 16 << 20;
const MAX_FLOOR_BYTES: u64 = 64 << 20;

/// With fewer free bytes, a disk is nearly full. The rest is for small commands and deletions.
pub(in crate::raft) fn floor(disk: &Disk) -> u64 {
    MAX_FLOOR_BYTES.min(disk.reserve() / 2)
}

pub(in crate::raft) fn is_nearly_full(disk: &Disk) -> bool {
    disk.free <= floor(disk)
}

/// Removes the file from this directory if the disk is nearly full.
pub(in crate::raft) fn release(directory: &Path) -> io::Result<()> {
    let is_needed = host::disk(directory).is_ok_and(|disk| is_nearly_full(&disk));
    if is_needed { durable_files::remove(&directory.join(FILE)) } else { Ok(()) }
}

/// Measures the disk, and creates the file if there is room. The room of a missing file does not count as free.
pub(in crate::raft) fn renew(directory: &Path) -> io::Result<Disk> {
    let path = directory.join(FILE);
    let mut disk = host::disk(directory)?;
    let bytes = MAX_BYTES.min(floor(&disk));
    let missing = bytes.saturating_sub(fs::metadata(&path).map_or(0, |file| file.len()));
    disk.free = disk.free.saturating_sub(missing);

    if missing > 0 && !is_nearly_full(&disk) {
        let file = durable_files::open_or_create(&path, File::options().write(true));
        if let Err(error) = file.and_then(|file| files::allocate(&file, bytes)) {
            tracing::debug!(%error, "cannot reserve room for the next start; retrying");
        }
    }
    Ok(disk)
}
