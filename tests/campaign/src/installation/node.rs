//! One agent: its process and its data directory, which is a separate file system so that it can be full.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    sync::Arc,
};

use lictor_tests::{child, command::attempt, dns, http, mocks::engine::MockEngine, namespaces::Host, process::Process};
use rustix::process::Signal;
use serde_json::Value;

use super::{DNS_PORT, HTTP_PORT};
use crate::timeline::Time;

/// The sizes of a data directory's file system, without and with the feature `small-disks`.
pub const DISK_BYTES: u64 = 1 << 30;
pub const SMALL_DISK_BYTES: u64 = 160 << 20;

pub const HOSTS: LocalFile = LocalFile { name: "hosts", text: "192.0.2.8 printer\n" };
pub const ZONE: LocalFile =
    LocalFile { name: "own.zone", text: "@ SOA ns hostmaster 1 3600 600 86400 60\ndb A 192.0.2.9\n" };

/// A file with local names, of which each host has its own.
pub struct LocalFile {
    pub name: &'static str,
    pub text: &'static str,
}

#[derive(Debug)]
pub struct Node {
    pub name: String,
    pub datacenter: usize,
    /// Its number among the servers or the sidecars of its datacenter, from 0.
    pub number: usize,
    pub is_server: bool,
    /// Its place in the network, and that host.
    pub place: usize,
    pub host: Host,
    pub bootstrap_expect: Option<usize>,
    pub runs_previous_release: bool,
    /// It has left the cluster for good.
    pub has_left: bool,
    /// The fault that its process or disk has now.
    pub fault: Option<Fault>,
    pub process: Option<Process>,
    /// The container engine of its host, if the schedule has containers.
    pub engine: Option<Arc<MockEngine>>,
    /// Its latest invitation, and when it had joined with it.
    pub invitation: Option<(String, Time)>,
    pub admin_token: &'static str,
    /// What a procedure of the manual adds to its next start.
    pub next_flags: Vec<String>,
    /// For its configuration, its log and its data directory.
    pub directory: PathBuf,
    /// The size of its disk while that is not full.
    pub disk_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Killed,
    Frozen,
    CrashPoint,
    SlowDisk,
    HangingDisk,
    NarrowLink,
    FullDisk,
    ForeignDisk,
}

impl Node {
    pub fn address(&self) -> Ipv4Addr {
        self.host.address
    }

    /// A client with the management token.
    pub fn http(&self) -> http::Client {
        http::Client::at((self.address(), HTTP_PORT).into()).showing(Some(self.admin_token))
    }

    pub fn dns(&self) -> dns::Client {
        dns::Client::at((self.address(), DNS_PORT).into())
    }

    pub fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn log(&self) -> String {
        let read = |end: &str| fs::read(self.directory.join(format!("{}.{end}", self.name))).unwrap_or_default();
        String::from_utf8_lossy(&[read("out"), read("log")].concat()).into_owned()
    }

    pub fn mount_disk(&self) -> Result<(), String> {
        fs::create_dir_all(self.data_directory()).map_err(|error| format!("{}: {error}", self.directory.display()))?;
        let options = format!("size={},mode=700", self.disk_bytes);
        attempt(child::command("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(self.data_directory()))
            .map(drop)
    }

    pub fn used_disk_bytes(&self) -> Result<u64, String> {
        let disk = rustix::fs::statvfs(self.data_directory()).map_err(|error| format!("{}: {error}", self.name))?;
        Ok((disk.f_blocks - disk.f_bfree) * disk.f_frsize)
    }

    /// Shrinks the file system to its current content, or gives it its normal size.
    pub fn set_disk_full(&self, is_full: bool) -> Result<(), String> {
        // The size 0 would mean "no limit".
        let size = if is_full { self.used_disk_bytes()?.max(1) } else { self.disk_bytes };
        attempt(child::command("mount").args(["-o", &format!("remount,size={size}")]).arg(self.data_directory()))
            .map(drop)
    }

    /// Empties the data directory, and fills it with a copy of `source`, if any.
    pub fn replace_disk(&self, source: Option<&Path>) -> Result<(), String> {
        attempt(child::command("find").arg(self.data_directory()).args(["-mindepth", "1", "-delete"]))?;
        source.map_or(Ok(()), |source| copy_directory(source, &self.data_directory()))
    }

    /// Whether the settings of its last start have one of these addresses in `retry_join`.
    pub fn joins_any(&self, addresses: &[Ipv4Addr]) -> bool {
        let settings = fs::read(self.directory.join("settings.json")).unwrap_or_default();
        let settings: Value = serde_json::from_slice(&settings).unwrap_or_default();
        let mut joined = settings["retry_join"].as_array().into_iter().flatten();
        joined.any(|entry| addresses.iter().any(|address| *entry == address.to_string()))
    }

    /// Writes the files that lack their names.
    pub fn write_local_names(&self) -> Result<(), String> {
        for LocalFile { name, text } in [HOSTS, ZONE] {
            let path = self.directory.join(name);
            if !fs::read_to_string(&path).is_ok_and(|found| found.contains(text)) {
                write(&path, text)?;
            }
        }
        Ok(())
    }

    pub fn write_settings(&self, settings: &Value) -> Result<(), String> {
        write(&self.directory.join("settings.json"), format!("{settings:#}"))
    }

    /// Runs `command`, which is the program and its first arguments, on its host with the latest settings.
    pub fn command(&self, command: &[PathBuf], environment: &[(&str, String)]) -> Command {
        let mut inside = child::command("nsenter");
        inside.arg(format!("--net={}", self.host.namespace)).args(["--", "env"]);
        inside.args(environment.iter().map(|(name, value)| format!("{name}={value}")));
        inside.args(command).arg("-config-file").arg(self.directory.join("settings.json"));
        inside
    }

    /// Starts [`Self::command`] as its agent.
    pub fn start(&mut self, command: &[PathBuf], environment: &[(&str, String)]) {
        let mut inside = self.command(command, environment);
        inside.args(self.next_flags.drain(..));
        self.process = Some(Process::start(&self.name, &self.directory, &mut inside));
    }

    pub fn signal(&mut self, signal: Signal) {
        if let Some(process) = &mut self.process {
            process.signal(signal);
        }
    }

    /// The exit status of a process that has ended without a signal from the campaign.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.exit_status()
    }
}

pub fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<(), String> {
    fs::write(path, content).map_err(|error| format!("{}: {error}", path.display()))
}

/// Copies the content of a directory.
pub fn copy_directory(from: &Path, to: &Path) -> Result<(), String> {
    attempt(child::command("cp").args(["--archive", "--no-target-directory"]).arg(from).arg(to)).map(drop)
}
