//! This host on Linux and macOS.

use std::{ffi::CStr, path::Path};

use super::Disk;

/// The host's name; empty if it has none.
pub fn name() -> String {
    let mut name = [0_u8; 257];
    // SAFETY: the call writes at most the given number of bytes. If it fails, the name stays empty.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    CStr::from_bytes_until_nul(&name).unwrap_or_default().to_string_lossy().trim().into()
}

/// The host's memory in bytes.
pub fn physical_memory() -> Option<u64> {
    // SAFETY: sysconf(3) takes no pointer. It returns -1 for an error.
    let [pages, page_bytes] = [libc::_SC_PHYS_PAGES, libc::_SC_PAGESIZE].map(|name| unsafe { libc::sysconf(name) });
    let bytes = u64::try_from(pages).ok()?.checked_mul(u64::try_from(page_bytes).ok()?)?;
    (bytes > 0).then_some(bytes)
}

/// Reads the usage of the file system that contains `path`. May block on the disk.
pub fn disk(path: &Path) -> std::io::Result<Disk> {
    let stats = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
    Ok(Disk {
        total: bytes(stats.f_blocks),
        free: bytes(stats.f_bavail),
        used: bytes(stats.f_blocks.saturating_sub(stats.f_bfree)),
        inodes_total: stats.f_files,
        inodes_free: stats.f_ffree,
    })
}
