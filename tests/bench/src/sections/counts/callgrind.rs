//! Counts the instructions of agents in user mode, with valgrind's callgrind and the clock of `slow_clock.c`.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use lictor_tests::{child, command::succeeded};
use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

const WRAPPER: &str = r#"#!/bin/sh
here=${0%/*}
exec env LD_PRELOAD="$here/slow_clock.so" \
    valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file="$here/dump.%p" "$here/lictor" "$@"
"#;
/// The clock slows down this much later than it is told to, so that it never goes back.
const NOTICE: Duration = Duration::from_secs(1);

/// The files that run a program under callgrind, and its profiles.
pub struct Callgrind {
    directory: TempDir,
}

impl Callgrind {
    pub fn prepare(program: &Path) -> io::Result<Self> {
        let callgrind = Self { directory: TempDir::new()? };
        symlink(program, callgrind.file("lictor"))?;
        fs::write(callgrind.wrapper(), WRAPPER)?;
        fs::set_permissions(callgrind.wrapper(), Permissions::from_mode(0o755))?;

        fs::write(callgrind.file("slow-from"), 0_i64.to_ne_bytes())?;
        fs::write(callgrind.file("slow_clock.c"), include_str!("slow_clock.c"))?;
        let mut compiler = child::command("cc");
        compiler.args(["-O2", "-shared", "-fPIC", "-o", "slow_clock.so", "slow_clock.c"]);
        compiler.arg(format!("-DSLOW_FROM={:?}", callgrind.file("slow-from")));
        succeeded(compiler.current_dir(&callgrind.directory));
        Ok(callgrind)
    }

    /// A script that takes the program's arguments.
    pub fn wrapper(&self) -> PathBuf {
        self.file("under-callgrind")
    }

    /// Almost stops the clocks of the processes, and begins to instrument them.
    pub fn begin(&self, pids: &[u32]) -> io::Result<()> {
        let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).map_err(io::Error::other)?;
        let from = (now + NOTICE).as_nanos() as i64;
        // The processes have mapped the file, so it must not be truncated.
        File::options().write(true).open(self.file("slow-from"))?.write_all(&from.to_ne_bytes())?;
        thread::sleep(NOTICE);

        tell(pids, "instrumentation on");
        Ok(())
    }

    /// The instructions of each process during `work`.
    pub fn count(&self, pids: &[u32], work: impl FnOnce() -> io::Result<()>) -> io::Result<Vec<f64>> {
        tell(pids, "zero");
        work()?;
        tell(pids, "dump");
        pids.iter().map(|pid| self.take_total(*pid)).collect()
    }

    /// Reads the only profile of a process, and removes it.
    fn take_total(&self, pid: u32) -> io::Result<f64> {
        let prefix = format!("dump.{pid}.");
        let mut files = fs::read_dir(&self.directory)?.flatten();
        let Some(dump) = files.find(|file| file.file_name().to_string_lossy().starts_with(&prefix)) else {
            return Err(io::Error::other(format!("callgrind has written no profile of process {pid}")));
        };

        let profile = fs::read_to_string(dump.path())?;
        fs::remove_file(dump.path())?;
        let total = profile.lines().rev().find_map(|line| line.strip_prefix("totals: ")?.parse().ok());
        total.ok_or_else(|| io::Error::other(format!("the profile of process {pid} has no total")))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

/// Sends a command to callgrind in all processes at once.
fn tell(pids: &[u32], command: &str) {
    thread::scope(|scope| {
        for pid in pids {
            scope.spawn(move || succeeded(child::command("vgdb").arg(format!("--pid={pid}")).arg(command)));
        }
    });
}
