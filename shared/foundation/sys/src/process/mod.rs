//! This process: its use of resources, its limits, and others of the same program.

#[cfg_attr(unix, path = "unix/mod.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use self::system::*;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Process {
    /// Its resident memory in bytes.
    pub resident_bytes: u64,
    /// The number of its open file descriptors or handles.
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
    fn this_process_is_described() {
        let process = current();
        assert!(process.resident_bytes > 1 << 20, "{process:?}");
        assert!(process.uptime() < Duration::from_hours(24), "{process:?}");
        assert_eq!([std::process::id(), 0, 1 << 30].map(may_run_this_program), [true, false, false]);
    }
}
