//! This process on Linux and macOS.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod macos;

use std::{io, process::ExitCode};

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use macos::*;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit to ask for if the system names no maximum. macOS names none, but may refuse more than this (`OPEN_MAX`).
const WITHOUT_MAXIMUM: u64 = 10_240;

/// Whether an error means that this process or its host lacks descriptors or memory.
pub fn is_shortage(error: &io::Error) -> bool {
    use rustix::io::Errno;

    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM))
}

/// Runs the main function of a program, with a stack of 8 MiB and a terminal that understands escape sequences.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    main()
}

/// The limit on open files and sockets, if there is one.
pub fn descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises that limit to the allowed maximum.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(WITHOUT_MAXIMUM);
    if limit.current.is_none_or(|current| current >= wanted) {
        return Ok(());
    }
    Ok(setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit })?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::macos;

    #[test]
    fn only_a_running_process_may_be_this_program() {
        for may_run in [super::may_run_this_program, macos::may_run_this_program] {
            assert_eq!([std::process::id(), 0, 1 << 30, u32::MAX].map(may_run), [true, false, false, false]);
        }
    }

    #[test]
    fn this_process_is_described() {
        macos::note_start();
        for process in [super::current(), macos::current()] {
            assert!(process.resident_bytes > 1 << 20 && process.open_files >= 3, "{process:?}");
            assert!(process.uptime() < Duration::from_hours(24), "{process:?}");
        }
        assert!(macos::current().processor > Duration::ZERO);
    }
}
