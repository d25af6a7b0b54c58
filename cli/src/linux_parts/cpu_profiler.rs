//! A CPU profiler for this process.
//!
//! A kernel timer (`ITIMER_PROF`) interrupts a running thread [`FREQUENCY_HZ`] times per second of CPU time. The
//! signal handler (crate `pprof`) walks that thread's stack with copies of the program's unwind tables (`framehop`): it
//! allocates no memory and reads no unmapped address. To find the start of a function it calls libgcc, which takes the
//! loader's lock with glibc before 2.35; that lock is reentrant. The handler counts stacks in a table of 18 MB, which
//! stays allocated, as do the copies. Stacks that do not fit, of a kilobyte each, go to a file in
//! [`ProfilerDirectory`]. Addresses are resolved to names after sampling. [`super::pprof_format`] encodes them.
//!
//! Waiting threads are not sampled. Stacks are limited to 128 functions. On ARM the innermost function is often wrong,
//! because `pprof` reads the return address register for it.

use std::{
    env,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    ptr,
    sync::{
        OnceLock,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use backtrace::Symbol;
use nix::sys::signal::{Signal, raise};
use pprof::{ProfilerGuard, UnresolvedReport};

use super::pprof_format::{Builder, SourceLocation};

/// Samples per second of CPU time. Not 100, to avoid sampling in step with periodic work.
const FREQUENCY_HZ: i32 = 99;
/// A frequency so high that the interval rounds to 0, which disables the timer.
const WITHOUT_TIMER_HZ: i32 = 2_000_000;

/// Samples this process for `duration`, or until stopped, and returns the profile: an implementation of
/// [`TakeProfile`](lictor_node::TakeProfile).
pub fn take(duration: Duration, end: &Receiver<()>) -> io::Result<Vec<u8>> {
    profile(duration, end).map_err(|error| io::Error::other(format!("{error:#}")))
}

fn profile(duration: Duration, end: &Receiver<()>) -> anyhow::Result<Vec<u8>> {
    let _directory = ProfilerDirectory::create().context("cannot create a directory for samples")?;
    prepare().context("cannot prepare the signal handler")?;

    let sampling = ProfilerGuard::new(FREQUENCY_HZ)?;
    if end.recv_timeout(duration) == Err(RecvTimeoutError::Disconnected) {
        bail!("the request was cancelled");
    }
    let report = sampling.report().build_unresolved()?;
    drop(sampling);

    let profile = symbolize(&report)?;
    backtrace::clear_symbol_cache();
    Ok(profile)
}

/// Runs the handler once while this thread holds no locks. Its first run reads the program's unwind tables, which needs
/// memory and locks that an interrupted thread may hold.
fn prepare() -> anyhow::Result<()> {
    // Dropping the guard clears the sample table and its file, so no samples of the previous profile remain.
    let _handler = ProfilerGuard::new(WITHOUT_TIMER_HZ)?;
    Ok(raise(Signal::SIGPROF)?)
}

/// Resolves all addresses and builds the profile.
fn symbolize(report: &UnresolvedReport) -> io::Result<Vec<u8>> {
    let program = env::current_exe().unwrap_or_default();
    let timing = &report.timing;
    let mut builder =
        Builder::new(&program.to_string_lossy(), FREQUENCY_HZ.unsigned_abs(), timing.start_time, timing.duration);
    for (stack, count) in &report.data {
        // A return address points after the call. Subtract 1 to get the line of the call.
        let addresses = stack
            .frames
            .iter()
            .enumerate()
            .map(|(depth, frame)| (frame.ip as u64).saturating_sub(u64::from(depth > 0)));
        let thread = &stack.thread_name[..stack.thread_name_length];
        builder.add(addresses, &String::from_utf8_lossy(thread), i64::try_from(*count).unwrap_or(0), source_locations);
    }
    builder.finish()
}

/// The source locations of an address. If unknown, the address itself is the name.
fn source_locations(address: u64) -> Vec<SourceLocation> {
    let mut source_locations = Vec::new();
    // `resolve` expects a return address, so it subtracts 1.
    let returned_to = usize::try_from(address).unwrap_or(0).saturating_add(1);
    backtrace::resolve(ptr::without_provenance_mut(returned_to), |symbol| {
        source_locations.extend(source_location(symbol))
    });
    if source_locations.is_empty() {
        let address = format!("{address:#x}");
        source_locations.push(SourceLocation {
            function: address.clone(),
            symbol: address,
            file: String::new(),
            line: 0,
        });
    }
    source_locations
}

fn source_location(symbol: &Symbol) -> Option<SourceLocation> {
    let name = symbol.name()?;
    let file = symbol.filename().map_or_default(|file| file.to_string_lossy().into_owned());
    Some(SourceLocation {
        // The alternate format omits the symbol's hash.
        function: format!("{name:#}"),
        symbol: name.as_str().unwrap_or_default().into(),
        file,
        line: symbol.lineno().unwrap_or(0),
    })
}

/// A directory for the temporary file that `pprof` creates while sampling and does not always remove.
struct ProfilerDirectory(&'static Path);

impl ProfilerDirectory {
    /// Always returns the same directory, because the directory for temporary files can be overridden only once.
    fn create() -> io::Result<Self> {
        static PATH: OnceLock<PathBuf> = OnceLock::new();
        if let Some(path) = PATH.get() {
            // An existing directory is reused only if it belongs to this user and is private.
            let is_own = || {
                fs::symlink_metadata(path).is_ok_and(|found| {
                    found.is_dir() && found.uid() == rustix::process::geteuid().as_raw() && found.mode() & 0o077 == 0
                })
            };
            return match DirBuilder::new().mode(0o700).create(path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists || !is_own() => Err(error),
                _ => Ok(Self(path)),
            };
        }

        let prefix = "lictor-profile-";
        let create = |parent: &Path| tempfile::Builder::new().prefix(prefix).tempdir_in(parent);
        // A container may have no directory for temporary files.
        let created = create(&env::temp_dir()).or_else(|_| create(Path::new("/dev/shm")))?;
        let path = PATH.get_or_init(|| created.keep());
        tempfile::env::override_temp_dir(path)
            .map_err(|other| io::Error::other(format!("it is in {}", other.display())))?;
        Ok(Self(path))
    }
}

impl Drop for ProfilerDirectory {
    fn drop(&mut self) {
        // If this fails, an empty file remains for the system to clean up.
        let _ = fs::remove_dir_all(self.0);
    }
}
