//! The forms for macOS. Each comment says what differs from Linux.

use std::{
    fs, io, mem,
    net::{Ipv4Addr, UdpSocket},
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::net::SocketAddr,
    },
    path::PathBuf,
    sync::LazyLock,
    time::{Duration, UNIX_EPOCH},
};

use rustix::{
    io::{Errno, FdFlags, fcntl_setfd, ioctl_fionbio},
    net::{AddressFamily, Shutdown, SocketType, getpeername, shutdown, socket},
    process::{Pid, test_kill_process},
    time::{ClockId, clock_gettime},
};

use super::set_tcp_option;
use crate::host::Process;

/// The option for the time of retransmissions, and its unit: `TCP_RXT_CONNDROPTIME` of `netinet/tcp.h`.
#[cfg(target_os = "macos")]
const USER_TIMEOUT: (libc::c_int, Duration) = (0x80, Duration::from_secs(1));
#[cfg(target_os = "linux")]
const USER_TIMEOUT: (libc::c_int, Duration) = (libc::TCP_USER_TIMEOUT, Duration::from_millis(1));
/// The unit of `ru_maxrss`, in bytes.
const RESIDENT_UNIT: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };
/// An address for documentation (RFC 5737), which only the default route covers.
const ANYWHERE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

static STARTED: LazyLock<Duration> = LazyLock::new(|| UNIX_EPOCH.elapsed().unwrap_or_default());

/// A child that starts at the same moment may inherit the socket.
pub fn tcp_socket(family: AddressFamily) -> io::Result<OwnedFd> {
    let socket = socket(family, SocketType::STREAM, None)?;
    fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
    ioctl_fionbio(&socket, true)?;
    Ok(socket)
}

/// The limit is rounded up to the system's unit.
pub fn set_user_timeout(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    let (option, unit) = USER_TIMEOUT;
    let value = libc::c_int::try_from(limit.as_nanos().div_ceil(unit.as_nanos())).unwrap_or(libc::c_int::MAX);
    set_tcp_option(socket, option, value)
}

/// The system ends the connection after these 45 seconds. On macOS, that limit does not apply to a closed window.
pub fn bound_retransmissions(socket: BorrowedFd<'_>) -> io::Result<()> {
    set_user_timeout(socket, Duration::from_secs(45))
}

/// Zero selects the system's own limit.
pub fn unbound_retransmissions(socket: BorrowedFd<'_>) -> io::Result<()> {
    set_user_timeout(socket, Duration::ZERO)
}

/// It is never known.
pub fn silence(_socket: BorrowedFd<'_>) -> Option<Duration> {
    None
}

/// Both ends see an orderly close.
pub fn abort(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(shutdown(socket, Shutdown::Both)?)
}

/// Every socket without a peer counts.
pub fn is_listening(socket: BorrowedFd<'_>) -> bool {
    getpeername(socket).err() == Some(Errno::NOTCONN)
}

/// Always fails.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

/// There is none: all readers of a path in `/dev/fd` would share one position.
pub fn descriptor_path(_file: BorrowedFd<'_>) -> Option<PathBuf> {
    None
}

/// There is none, so a reboot looks like a restart of the process.
pub fn boot_id() -> Option<Vec<u8>> {
    None
}

/// Every process that this one may signal counts.
pub fn may_run_this_program(pid: u32) -> bool {
    i32::try_from(pid).ok().and_then(Pid::from_raw).is_some_and(|pid| test_kill_process(pid).is_ok())
}

/// The time of the first call counts as the start.
pub fn note_start() {
    LazyLock::force(&STARTED);
}

/// The resident memory is the highest so far.
pub fn process() -> Process {
    // SAFETY: zeros are a valid value, and the pointer is valid for the call.
    let usage = unsafe {
        let mut usage: libc::rusage = mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
        usage
    };
    Process {
        resident_bytes: usage.ru_maxrss.unsigned_abs() * RESIDENT_UNIT,
        open_files: fs::read_dir("/dev/fd").map_or(0, Iterator::count),
        processor: clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default(),
        started: *STARTED,
    }
}

/// The interface is found by the source address that the system selects.
#[cfg_attr(test, allow(dead_code, reason = "tests stay on loopback"))]
pub fn default_interface() -> Option<String> {
    interface_towards(ANYWHERE)
}

/// Connecting a UDP socket sends nothing.
pub(super) fn interface_towards(destination: Ipv4Addr) -> Option<String> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((destination, 9)).ok()?;
    let source = socket.local_addr().ok()?.ip();
    let interfaces = if_addrs::get_if_addrs().ok()?;
    interfaces.into_iter().find(|interface| interface.ip() == source).map(|interface| interface.name)
}
