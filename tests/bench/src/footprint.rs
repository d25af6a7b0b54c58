//! The memory of a process and the size of a binary.

use std::{fs, path::Path, process::Command};

use lictor_tests::agent::Agent;
use tempfile::NamedTempFile;

use crate::figure::Figure;

const BYTES_OF_MIB: f64 = 1024.0 * 1024.0;
const BYTES_OF_MB: f64 = 1e6;

/// The memory of one process.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Resident memory that no file backs: the heap, the stacks and written data.
    pub anonymous_mib: f64,
    /// Resident memory, including the pages of the program.
    pub resident_mib: f64,
    /// Resident memory, with shared pages counted in proportion.
    pub proportional_mib: f64,
}

impl Memory {
    /// The anonymous memory, with the other sizes as a remark.
    pub fn figure(self, what: impl Into<String>) -> Figure {
        let note = format!("anonymous; RSS {:.1}, PSS {:.1}", self.resident_mib, self.proportional_mib);
        Figure::new(what, self.anonymous_mib, "MiB").noted(note)
    }
}

/// The memory of the agent with the most anonymous memory.
///
/// # Panics
/// As [`memory`], and if there is no agent.
pub fn largest(agents: &[Agent]) -> Memory {
    let all = agents.iter().map(|agent| memory(agent.pid()));
    all.max_by(|left, right| left.anonymous_mib.total_cmp(&right.anonymous_mib)).expect("there is an agent")
}

/// The memory of a process, from `/proc/PID/smaps_rollup`.
///
/// # Panics
/// The file cannot be read.
pub fn memory(pid: u32) -> Memory {
    let path = format!("/proc/{pid}/smaps_rollup");
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let field = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
        kibibytes.unwrap_or_else(|| panic!("{path}: no {name}")) * 1024.0 / BYTES_OF_MIB
    };
    Memory { anonymous_mib: field("Anonymous:"), resident_mib: field("Rss:"), proportional_mib: field("Pss:") }
}

/// The size of a binary without symbols.
///
/// # Panics
/// The binary cannot be stripped.
pub fn stripped_mb(binary: &Path) -> f64 {
    let stripped = NamedTempFile::new().unwrap_or_else(|error| panic!("a temporary file: {error}"));
    let mut strip = Command::new("strip");
    strip.arg("-o").arg(stripped.path()).arg(binary);
    let status = strip.status().unwrap_or_else(|error| panic!("{strip:?}: {error}"));
    assert!(status.success(), "{strip:?}: {status}");
    let size = fs::metadata(stripped.path()).map(|found| found.len());
    size.unwrap_or_else(|error| panic!("{}: {error}", stripped.path().display())) as f64 / BYTES_OF_MB
}
