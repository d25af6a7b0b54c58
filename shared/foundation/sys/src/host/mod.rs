//! Information about this host. Nothing is cached.
//!
//! Only Linux has the details from `/proc`, which are for display. They are zeros and empty texts on other systems, and if a file has an
//! unexpected format.

mod cgroup;
pub(crate) mod parse;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::fs;

pub use self::{
    parse::{Cpu, Memory},
    system::*,
};

const IS_LINUX: bool = cfg!(target_os = "linux");
/// Whether the storage of servers is tested against crashes on this system.
pub const SUITS_SERVERS: bool = IS_LINUX;

pub(crate) fn read(path: &str) -> String {
    // On Windows, any user could create such a file.
    if !IS_LINUX {
        return String::new();
    }
    fs::read(path).map_or_default(String::from_utf8_lossy_owned)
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

/// The ID that the host got when its system was installed (machine-id(5)); empty if it has none.
pub fn machine_id() -> String {
    read("/etc/machine-id").trim().into()
}

/// A text that changes with each boot, if the system has one.
pub fn boot_id() -> Option<String> {
    Some(read("/proc/sys/kernel/random/boot_id")).filter(|id| !id.is_empty())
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
        machine_id: machine_id(),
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

/// The memory limit of this process's control group in bytes, as systemd and container runtimes set it. Only Linux has one.
pub fn memory_limit() -> Option<u64> {
    cgroup::memory_limit(read)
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

impl Disk {
    /// The free space that a server needs for its database and its log, in bytes: a tenth of the disk, and at most 1 GiB.
    pub fn reserve(&self) -> u64 {
        (self.total / 10).min(1 << 30)
    }

    /// The free space for files that a server can do without, in bytes.
    pub fn room(&self) -> u64 {
        self.free.saturating_sub(self.reserve())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn this_host_can_be_read() {
        let system = system();
        let memory = memory();
        assert!(!system.hostname.is_empty() && system.booted_s > 0 && system.processes > 0, "{system:?}");
        assert!(memory.total > memory.available && memory.available > 0, "{memory:?}");
        assert!(!cpus().is_empty() && boot_id().is_some());
    }

    #[test]
    fn every_host_has_a_name_memory_and_a_disk() {
        assert!(physical_memory().is_some());
        assert_ne!(name(), "");
        assert!(disk(Path::new("/")).unwrap().total > 0);
        assert!(disk(Path::new("/nothing/here")).is_err());
    }
}
