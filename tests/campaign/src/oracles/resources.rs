//! What agents use and leave behind: processes, memory, descriptors, disks and logs.

use std::{fs, process::Command, time::Duration};

use super::{Oracle, Violation};
use crate::installation::{Fault, Installation, Node, settings::CHECK_CREDENTIAL, tokens};

/// Bounds for a debug build with the campaign's data, which is at most 5 MB.
const MEMORY_BYTES: u64 = 400 << 20;
const DATABASE_BYTES: u64 = 48 << 20;
const DISK_BYTES: u64 = 200 << 20;
const DESCRIPTORS: u64 = 200;
/// An agent may log this many lines, and this many more for each second of the run.
const LOG_LINES: (u64, u64) = (300, 3);
/// Lines that clients cause, one for each request, are not counted.
const PER_REQUEST: [&str; 2] = ["[INFO]  agent: ", "http: Request error"];

/// No process has ended, except by a fault that may end it.
pub fn processes(installation: &mut Installation) -> Result<(), Violation> {
    let may_end =
        |node: &&mut Node| matches!(node.fault, Some(Fault::CrashPoint | Fault::FullDisk | Fault::ForeignDisk));
    for node in installation.nodes.iter_mut().filter(|node| !may_end(node)) {
        if let Some(status) = node.exit_status() {
            node.process = None;
            let log = node.log();
            let last = log.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
            return Err(Oracle::Processes.violated(format!("{} ended with {status}: {last}", node.name)));
        }
    }
    match installation.mirror.as_mut().and_then(|mirror| mirror.process.exit_status()) {
        Some(status) => Err(Oracle::Processes.violated(format!("the mirror ended with {status}"))),
        None => Ok(()),
    }
}

/// Checks every agent in a calm period. `elapsed` is the time since the start of the run.
pub fn judge(installation: &Installation, elapsed: Duration) -> Vec<Violation> {
    let nodes = || installation.nodes.iter();
    let results = [
        nodes().try_for_each(bounds),
        nodes().try_for_each(|node| log(node, elapsed)),
        nodes().try_for_each(|node| stored_secrets(installation, node)),
    ];
    results.into_iter().filter_map(Result::err).collect()
}

fn at_most(node: &Node, what: &str, found: u64, bound: u64) -> Result<(), Violation> {
    if found <= bound {
        Ok(())
    } else {
        Err(Oracle::Resources.violated(format!("{} has {found} {what}, the bound is {bound}", node.name)))
    }
}

fn bounds(node: &Node) -> Result<(), Violation> {
    let Some(process) = &node.process else { return Ok(()) };
    at_most(node, "bytes of memory", process.memory().resident, MEMORY_BYTES)?;
    at_most(node, "descriptors", process.descriptors() as u64, DESCRIPTORS)?;
    let database = fs::metadata(node.data_directory().join("raft/state.redb"));
    let allocated = database.map_or(0, |file| std::os::unix::fs::MetadataExt::blocks(&file) * 512);
    at_most(node, "bytes in state.redb", allocated, DATABASE_BYTES)?;
    at_most(node, "bytes on its disk", node.used_disk_bytes()?, DISK_BYTES)
}

fn log(node: &Node, elapsed: Duration) -> Result<(), Violation> {
    let log = node.log();
    for (text, oracle) in [("panicked at", Oracle::Processes), (tokens::SECRET_PREFIX, Oracle::Secrecy)] {
        if let Some(line) = log.lines().find(|line| line.contains(text)) {
            return Err(oracle.violated(format!("the log of {} has: {line}", node.name)));
        }
    }
    let lines = log.lines().filter(|line| !PER_REQUEST.iter().any(|text| line.contains(text)));
    at_most(node, "lines in its log", lines.count() as u64, LOG_LINES.0 + LOG_LINES.1 * elapsed.as_secs())
}

/// A sidecar stores neither the credentials of other hosts' checks nor the tokens of clients.
fn stored_secrets(installation: &Installation, node: &Node) -> Result<(), Violation> {
    if node.is_server {
        return Ok(());
    }
    let others = installation.nodes.iter().filter(|other| other.name != node.name);
    let owners = others.map(|other| other.name.as_str()).chain(["cluster"]);
    for secret in owners.map(|owner| format!("{CHECK_CREDENTIAL}{owner}")).chain([tokens::READER.into()]) {
        let found = Command::new("grep").args(["-rlF", &secret]).arg(node.data_directory()).output();
        let files = found.map_err(|error| format!("grep: {error}"))?.stdout;
        if !files.is_empty() {
            return Err(Oracle::Secrecy.violated(format!("{} has {secret}", String::from_utf8_lossy(&files).trim())));
        }
    }
    Ok(())
}
