//! This process on Windows.

use std::{env, io, os::windows::io::AsRawHandle, path::Path, process::ExitCode, thread, time::Duration};

use windows_sys::Win32::{
    Foundation::{FILETIME, STILL_ACTIVE},
    System::{
        Console::{ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, SetConsoleMode},
        ProcessStatus::{K32GetProcessMemoryInfo, PROCESS_MEMORY_COUNTERS},
        Threading::{
            GetCurrentProcess, GetExitCodeProcess, GetProcessHandleCount, GetProcessTimes, OpenProcess,
            PROCESS_QUERY_LIMITED_INFORMATION, QueryFullProcessImageNameW,
        },
    },
};

use super::Process;
use crate::win32::{check, owned, size};

const STACK_BYTES: usize = 8 << 20;
/// From 1601, where Windows begins to count, to 1970.
const UNIX_EPOCH: Duration = Duration::from_hours(134774 * 24);
const MAX_PATH_UNITS: u32 = 32_768;

/// The first thread of a process may have only 1 MiB.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    for output in [io::stdout().as_raw_handle(), io::stderr().as_raw_handle()] {
        let mut mode = 0;
        // SAFETY: the pointer is valid for the call, which fails for anything but a console.
        unsafe {
            if GetConsoleMode(output, &raw mut mode) != 0 {
                SetConsoleMode(output, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING);
            }
        }
    }

    let thread = thread::Builder::new().name("main".into()).stack_size(STACK_BYTES).spawn(main);
    thread.expect("a new process can start a thread").join().unwrap_or(ExitCode::FAILURE)
}

pub fn descriptor_limit() -> Option<u64> {
    None
}

pub fn is_shortage(error: &io::Error) -> bool {
    use windows_sys::Win32::Networking::WinSock::{WSAEMFILE, WSAENOBUFS};

    error.kind() == io::ErrorKind::OutOfMemory || matches!(error.raw_os_error(), Some(WSAEMFILE | WSAENOBUFS))
}

pub fn raise_descriptor_limit() -> io::Result<()> {
    Ok(())
}

/// Processes that this user may not examine do not count.
pub fn may_run_this_program(pid: u32) -> bool {
    let own = env::current_exe().unwrap_or_default();
    let own = own.file_name().unwrap_or_default();
    running_program(pid)
        .is_ok_and(|other| Path::new(&other).file_name().is_some_and(|name| name.eq_ignore_ascii_case(own)))
}

fn running_program(pid: u32) -> io::Result<String> {
    let mut path = vec![0; MAX_PATH_UNITS as usize];
    let mut length = MAX_PATH_UNITS;
    let mut code = 0;
    // SAFETY: the handle is new, and the buffer has the given length.
    unsafe {
        let process = owned(OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION, 0, pid))?;
        check(GetExitCodeProcess(process.as_raw_handle(), &raw mut code))?;
        check(QueryFullProcessImageNameW(process.as_raw_handle(), 0, path.as_mut_ptr(), &raw mut length))?;
    }
    // An ended process keeps its ID while another has a handle of it.
    if code.cast_signed() != STILL_ACTIVE {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(String::from_utf16_lossy(&path[..length as usize]))
}

pub fn note_start() {}

pub fn current() -> Process {
    let mut memory = PROCESS_MEMORY_COUNTERS::default();
    let mut handles = 0;
    let [mut started, mut ended, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: all pointers are valid for the calls. After an error, the zeros remain.
    unsafe {
        let process = GetCurrentProcess();
        K32GetProcessMemoryInfo(process, &raw mut memory, size::<PROCESS_MEMORY_COUNTERS>());
        GetProcessHandleCount(process, &raw mut handles);
        GetProcessTimes(process, &raw mut started, &raw mut ended, &raw mut kernel, &raw mut user);
    }
    Process {
        resident_bytes: memory.WorkingSetSize as u64,
        open_files: handles as usize,
        processor: duration(kernel) + duration(user),
        started: duration(started).saturating_sub(UNIX_EPOCH),
    }
}

/// The unit is 100 nanoseconds.
fn duration(time: FILETIME) -> Duration {
    Duration::from_micros((u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime)) / 10)
}
