//! The bytes written to a disk, as the disk counts them. `/proc/PID/io` would count whole blocks of the page cache.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// The place of the number of written sectors in `stat` (see the kernel's `Documentation/block/stat.rst`).
const WRITTEN_SECTORS: usize = 6;
/// The unit of these numbers, whatever the disk uses.
const SECTOR_BYTES: u64 = 512;

/// The bytes written so far to the disk that contains `directory`.
///
/// # Panics
/// The directory is not on a separate disk, for example in memory or in an overlay.
pub fn written_bytes(directory: &Path) -> u64 {
    let device = fs::metadata(directory).map(|found| found.dev());
    let device = device.unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let path = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let text = fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{} is not on a disk (set TMPDIR): {path}: {error}", directory.display()));
    let sectors = text.split_whitespace().nth(WRITTEN_SECTORS).and_then(|number| number.parse::<u64>().ok());
    sectors.unwrap_or_else(|| panic!("{path}: {text}")) * SECTOR_BYTES
}
