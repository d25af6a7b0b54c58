//! Information about this host and this process. Nothing is cached.
//!
//! Details from `/proc` are for display only. They are zeros and empty texts if a file is missing, as on macOS, or has an
//! unexpected format.

pub(crate) mod parse;

use std::{
    ffi::CStr,
    fs,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

pub use self::parse::{Cpu, Memory};
pub use crate::platform::process;

pub(crate) fn read(path: impl AsRef<Path>) -> String {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

/// The operating system and the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct System {
    pub hostname: String,
    /// The boot time in seconds since 1970.
    pub booted_s: u64,
    /// The uptime in seconds.
    pub uptime_s: u64,
    /// The number of processes.
    pub processes: u64,
    /// The distribution (`debian`).
    pub distribution: String,
    /// The distribution it is derived from (`debian`), if specified.
    pub family: String,
    pub version: String,
    /// The kernel's release.
    pub kernel: String,
    pub machine_id: String,
}

/// The host's name; empty if it has none.
pub fn name() -> String {
    let mut name = [0_u8; 257];
    // SAFETY: the call writes at most the given number of bytes. If it fails, the name stays empty.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    CStr::from_bytes_until_nul(&name).unwrap_or_default().to_string_lossy().trim().into()
}

/// Reads the system information.
pub fn system() -> System {
    let release = read("/etc/os-release");
    let field = |name| parse::assignment(&release, name);
    let distribution = field("ID");
    let family = field("ID_LIKE");
    let uptime = read("/proc/uptime");
    let uptime = uptime.split('.').next().and_then(|seconds| seconds.parse().ok());
    System {
        hostname: name(),
        booted_s: parse::number_after(&read("/proc/stat"), "btime"),
        uptime_s: uptime.unwrap_or_default(),
        processes: processes(),
        family: if family.is_empty() { distribution.clone() } else { family },
        distribution,
        version: field("VERSION_ID"),
        kernel: read("/proc/sys/kernel/osrelease").trim().into(),
        machine_id: read("/etc/machine-id").trim().into(),
    }
}

fn processes() -> u64 {
    let Ok(entries) = fs::read_dir("/proc") else { return 0 };
    let is_process = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit());
    let found = entries.filter_map(Result::ok).filter(|entry| entry.file_name().to_str().is_some_and(is_process));
    found.map(|_| 1).sum()
}

/// Reads the host's memory usage.
pub fn memory() -> Memory {
    Memory::parse(&read("/proc/meminfo"))
}

/// Reads the host's processors.
pub fn cpus() -> Vec<Cpu> {
    Cpu::parse_all(&read("/proc/cpuinfo"))
}

/// The usage of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Its size in bytes.
    pub total: u64,
    /// The free space for unprivileged processes, in bytes.
    pub free: u64,
    /// The used space in bytes.
    pub used: u64,
    /// The total number of inodes.
    pub inodes_total: u64,
    /// The number of free inodes.
    pub inodes_free: u64,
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

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Process {
    /// Its resident memory in bytes.
    pub resident_bytes: u64,
    /// The number of its open file descriptors.
    pub open_files: usize,
    /// Its CPU time.
    pub processor: Duration,
    /// Its start time since 1970.
    pub started: Duration,
}

impl Process {
    /// The time since its start.
    pub fn uptime(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(self.started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_host_can_be_read() {
        let system = system();
        let memory = memory();
        assert!(!system.hostname.is_empty() && system.booted_s > 0 && system.processes > 0, "{system:?}");
        assert!(memory.total > memory.available && memory.available > 0, "{memory:?}");
        assert!(!cpus().is_empty());
        assert!(disk(Path::new("/")).unwrap().total > 0);
        assert!(disk(Path::new("/nothing/here")).is_err());
    }
}
