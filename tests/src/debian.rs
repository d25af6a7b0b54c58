//! A clean Debian container with systemd as PID 1, to test a package the way a user installs it.
//!
//! `debootstrap` creates its root file system once, in `target/tmp` (two minutes, 300 MB). Tests write to an in-memory
//! overlay that is discarded afterwards. By default, the container has only a loopback network. It needs Linux and root for
//! `systemd-nspawn`; elsewhere a test is skipped.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use rustix::process::{Signal, geteuid};
use tempfile::TempDir;

use crate::{binary, command::attempt, installed, process::Process, skips::skip, wait};

/// The Debian release under test.
const SUITE: &str = "bookworm";
const MIRROR: &str = "http://deb.debian.org/debian";
/// Packages beyond the minimal system: systemd, and the tools that the book's pages use.
const PACKAGES: &str =
    "--include=systemd-sysv,dbus,systemd-resolved,libnss-resolve,ca-certificates,iproute2,bind9-dnsutils";
/// The path of the root file system. It names the contents, so that a change of [`PACKAGES`] can use a new path.
const FILES: &str = "tmp/bookworm-tls";
/// Disabled: a test starts systemd-resolved itself, so that only the software under test listens.
const NOT_STARTED: &str = "etc/systemd/system/sysinit.target.wants/systemd-resolved.service";
/// Timeout for downloading and unpacking the root file system, in seconds.
const MAKING_LIMIT: &str = "600";
/// Longest time until systemd has started all units.
const BOOT_LIMIT: Duration = Duration::from_secs(30);
/// Longest time for a regular shutdown.
const HALT_LIMIT: Duration = Duration::from_secs(10);
/// Where the shared directory is mounted in the container.
pub const SHARED: &str = "/shared";

/// A running container, stopped when dropped.
#[derive(Debug)]
pub struct Debian {
    container: Process,
    /// The host's process ID of the container's PID 1.
    init: u32,
    _directory: TempDir,
    /// Containers that run concurrently would share their control groups, and end each other's services.
    _turn: fs::File,
}

impl Debian {
    /// Starts a container with `shared` mounted at [`SHARED`]. Returns `None`, after a [`skip`], if this machine
    /// cannot run it. Waits until no other test has one.
    ///
    /// # Panics
    /// The skip is not allowed.
    pub fn started(shared: &Path) -> Option<Self> {
        Self::start(shared, &["--private-network"])
    }

    /// Like [`Debian::started`], but the container shares the loopback network of the test and its agents.
    ///
    /// # Panics
    /// The skip is not allowed.
    pub fn started_in_this_network(shared: &Path) -> Option<Self> {
        Self::start(shared, &[])
    }

    fn start(shared: &Path, network: &[&str]) -> Option<Self> {
        if !geteuid().is_root() {
            skip("systemd", "only root can start a container with systemd in it");
            return None;
        }
        let nspawn = installed::find("systemd-nspawn", "systemd-container")?;
        installed::find("debootstrap", "debootstrap")?;
        let files = binary::prepared(binary::target().join(FILES));
        let turn = binary::lock(&files).unwrap_or_else(|error| panic!("{error}"));
        let directory = TempDir::new().unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let mut command = Command::new(nspawn);
        command.args(["--quiet", "--register=no", "--keep-unit", "--boot", "--volatile=overlay"]).args(network);
        command.args(["--console=pipe", "--machine=lictor-test"]).arg("--directory").arg(files);
        command.arg(format!("--bind-ro={}:{SHARED}", shared.display()));
        let mut container = Process::start("debian", directory.path(), &mut command);
        let init = wait::attempt(BOOT_LIMIT, || match container.exit_status() {
            Some(status) => Ok(Err(format!("{status}: {}", container.log()))),
            None => running(container.id()).map(Ok),
        });
        match init.unwrap_or_else(Err) {
            Ok(init) => Some(Self { container, init, _directory: directory, _turn: turn }),
            Err(error) => {
                skip("systemd", &format!("systemd does not start in a container here: {error}"));
                None
            }
        }
    }

    /// Runs a shell script in the container.
    ///
    /// # Panics
    /// The script cannot be started.
    pub fn run(&self, script: &str) -> Output {
        inside(self.init, script).output().unwrap_or_else(|error| panic!("nsenter: {error}"))
    }

    /// Runs a script that must succeed and returns its output.
    ///
    /// # Panics
    /// The script fails.
    pub fn printed(&self, script: &str) -> String {
        attempt(&mut inside(self.init, script)).unwrap_or_else(|error| panic!("{script}: {error}"))
    }
}

impl Drop for Debian {
    fn drop(&mut self) {
        self.container.signal(Signal::TERM);
        // Dropping the process kills a container that is still running.
        let _ = wait::attempt(HALT_LIMIT, || self.container.exit_status().ok_or("still running"));
    }
}

/// Returns the process ID of the container's systemd once it has started all units.
fn running(container: u32) -> Result<u32, String> {
    let path = format!("/proc/{container}/task/{container}/children");
    let children = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let init = children.split_whitespace().next().and_then(|child| child.parse().ok());
    let init = init.ok_or_else(|| "it has no process yet".to_owned())?;
    let state = inside(init, "systemctl is-system-running").output().map_err(|error| error.to_string())?;
    let state = String::from_utf8_lossy(&state.stdout).trim().to_owned();
    wait::ensure(["running", "degraded"].contains(&state.as_str()), || format!("systemd is {state:?}"))?;
    Ok(init)
}

fn inside(init: u32, script: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--all", "--root", "--wd=/"]).arg(format!("--target={init}"));
    command.args(["/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "/bin/sh", "-c"]);
    command.arg(format!("cd /; {script}"));
    command
}

/// Creates the root file system, unless it exists or [`Debian::started`] would skip.
///
/// # Errors
/// debootstrap fails.
pub fn install() -> Result<(), String> {
    let Some(debootstrap) = installed::path("debootstrap").filter(|_| geteuid().is_root()) else { return Ok(()) };
    let target = binary::target();
    let made = target.join(FILES);
    let unfinished = target.join(format!("{FILES}.unfinished"));
    let _lock = binary::lock(&made)?;
    if made.is_dir() {
        return Ok(());
    }

    eprintln!("Installing Debian in {}, once. This takes minutes.", made.display());
    // Left over from an interrupted installation.
    let _ = fs::remove_dir_all(&unfinished);
    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", MAKING_LIMIT]).arg(debootstrap).args(["--variant=minbase", PACKAGES, SUITE]);
    attempt(command.arg(&unfinished).arg(MIRROR))?;
    fs::remove_file(unfinished.join(NOT_STARTED)).map_err(|error| format!("{NOT_STARTED}: {error}"))?;
    fs::rename(&unfinished, &made).map_err(|error| error.to_string())
}
