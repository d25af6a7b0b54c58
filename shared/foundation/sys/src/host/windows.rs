//! This host on Windows.

use std::{io, path::Path};

use windows_sys::Win32::{
    Storage::FileSystem::GetDiskFreeSpaceExW,
    System::SystemInformation::{
        ComputerNamePhysicalDnsHostname, GetComputerNameExW, GlobalMemoryStatusEx, MEMORYSTATUSEX,
    },
};

use super::Disk;
use crate::win32::{check, wide};

/// The name for DNS, as in Consul. That of NetBIOS has at most 15 letters.
pub fn name() -> String {
    let mut name = [0; 256];
    let mut length = name.len() as u32;
    // SAFETY: the buffer has the given length.
    let found =
        check(unsafe { GetComputerNameExW(ComputerNamePhysicalDnsHostname, name.as_mut_ptr(), &raw mut length) });
    found.map_or_default(|()| String::from_utf16_lossy(&name[..length as usize]))
}

/// The host's memory in bytes.
pub fn physical_memory() -> Option<u64> {
    let mut status = MEMORYSTATUSEX { dwLength: size_of::<MEMORYSTATUSEX>() as u32, ..MEMORYSTATUSEX::default() };
    // SAFETY: the structure has the length that it declares.
    check(unsafe { GlobalMemoryStatusEx(&raw mut status) }).ok()?;
    Some(status.ullTotalPhys)
}

/// The path must be a directory. There are no inodes.
pub fn disk(path: &Path) -> io::Result<Disk> {
    let mut disk = Disk::default();
    let mut unused = 0;
    // The name of a share needs a final backslash.
    let path = wide(path.join(""));
    // SAFETY: all pointers are valid for the call.
    check(unsafe { GetDiskFreeSpaceExW(path.as_ptr(), &raw mut disk.free, &raw mut disk.total, &raw mut unused) })?;
    Ok(Disk { used: disk.total.saturating_sub(unused), ..disk })
}
