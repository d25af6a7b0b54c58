//! Decides whether a test can run: finds the programs of the operating system that it needs. A missing program is a
//! [`skip`] with the program's name.

use std::{env, path::PathBuf};

use crate::skips::skip;

/// Where Debian installs daemons. Not every user's `PATH` includes them.
const FOR_DAEMONS: [&str; 2] = ["/usr/sbin", "/sbin"];

/// The program's path, or `None` if it is not installed.
///
/// # Panics
/// The program is missing and the skip is not allowed.
pub fn find(program: &str, package: &str) -> Option<PathBuf> {
    find_or(program, &format!("Debian: apt-get install {package}"))
}

/// Like [`find`], with `advice` on how to install the program.
///
/// # Panics
/// As [`find`].
pub fn find_or(program: &str, advice: &str) -> Option<PathBuf> {
    let found = path(program);
    if found.is_none() {
        skip(program, &format!("there is no `{program}` here ({advice})"));
    }
    found
}

/// As [`find`], without a skip.
pub(crate) fn path(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(FOR_DAEMONS.map(PathBuf::from));
    directories.map(|directory| directory.join(program)).find(|path| path.is_file())
}

/// The library that fakes the clock of a process that preloads it.
pub fn fake_time_library() -> Result<PathBuf, String> {
    let architectures = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let directories = architectures.chain(["/usr/lib".into(), "/usr/lib64".into()]);
    let library =
        directories.map(|directory| directory.join("faketime/libfaketimeMT.so.1")).find(|path| path.is_file());
    library.ok_or_else(|| "libfaketime is missing (Debian: apt-get install faketime)".into())
}

/// The environment that fakes the wall clock of a process. `offset` is the variable of libfaketime with the difference.
pub fn fake_clock(offset: (&'static str, String)) -> Result<[(&'static str, String); 5], String> {
    Ok([
        offset,
        ("LD_PRELOAD", fake_time_library()?.display().to_string()),
        ("FAKETIME_CACHE_DURATION", "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        // Turns off a workaround of the library that ends timed waits immediately, so the allocator's threads spin.
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0".into()),
    ])
}
