//! The forms for Linux.

use std::{
    fs, io, mem,
    os::{
        fd::{AsRawFd, BorrowedFd, OwnedFd},
        linux::net::SocketAddrExt,
        unix::net::SocketAddr,
    },
    path::PathBuf,
    time::Duration,
};

use rustix::net::{AddressFamily, SocketFlags, SocketType, connect_unspec, socket_with, sockopt};

use super::set_tcp_option;
use crate::host::{Process, parse, read};

/// Clock ticks per second in `/proc`. This is the same on every Linux system (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;
/// The option for the longest pause between retransmissions, from `linux/tcp.h`.
const TCP_RTO_MAX_MS: libc::c_int = 44;

/// Opens a TCP socket that does not block, and that children do not inherit.
pub fn tcp_socket(family: AddressFamily) -> io::Result<OwnedFd> {
    Ok(socket_with(family, SocketType::STREAM, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)?)
}

/// Lets the system close a connection whose peer does not acknowledge data within `limit`.
pub fn set_user_timeout(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(socket, u32::try_from(limit.as_millis()).unwrap_or(u32::MAX))?)
}

/// Lets the system repeat unanswered packets for at least 45 seconds, and often enough for [`silence`].
///
/// Unlike [`set_user_timeout`], it spares a peer that only stops reading. Linux before 6.15 returns an error, and probes such a peer
/// only every two minutes.
pub fn bound_retransmissions(socket: BorrowedFd<'_>) -> io::Result<()> {
    set_tcp_option(socket, TCP_RTO_MAX_MS, 4000)
}

/// Undoes [`bound_retransmissions`] before a close. The system would otherwise drop the unsent data as soon as the peer pauses for seconds.
pub fn unbound_retransmissions(socket: BorrowedFd<'_>) -> io::Result<()> {
    set_tcp_option(socket, TCP_RTO_MAX_MS, 120_000)
}

/// The time since the peer's last packet, if it has not answered a retransmission or a probe.
pub fn silence(socket: BorrowedFd<'_>) -> Option<Duration> {
    let mut length = mem::size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: zeros are a valid value, and the system writes at most `length` bytes. After an error, the zeros remain.
    let info = unsafe {
        let mut info: libc::tcp_info = mem::zeroed();
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut length,
        );
        info
    };
    let is_unanswered = info.tcpi_retransmits > 0 || info.tcpi_probes > 0;
    is_unanswered.then(|| Duration::from_millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv).into()))
}

/// Resets a connection without closing its descriptor, and wakes its reader and its writer.
pub fn abort(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(connect_unspec(socket)?)
}

/// Whether a stream socket accepts connections.
pub fn is_listening(socket: BorrowedFd<'_>) -> bool {
    sockopt::socket_acceptconn(socket) == Ok(true)
}

/// The address of a Unix socket in the abstract namespace.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// A path that opens a file again from its beginning, even after its deletion. `None` if the system has no such paths.
pub fn descriptor_path(file: BorrowedFd<'_>) -> Option<PathBuf> {
    Some(PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))).filter(|path| path.exists())
}

/// Bytes that change with each boot, if the system has any.
pub fn boot_id() -> Option<Vec<u8>> {
    fs::read("/proc/sys/kernel/random/boot_id").ok()
}

/// Whether a process is running, and is not known to be another program.
pub fn may_run_this_program(pid: u32) -> bool {
    let name = |process: &str| fs::read_to_string(format!("/proc/{process}/comm")).ok();
    let other = name(&pid.to_string());
    other.is_some() && other == name("self")
}

/// Notes the start of this process, where the system does not tell it.
pub fn note_start() {}

/// Reads the information about this process.
pub fn process() -> Process {
    let [processor, started] = parse::process_ticks(&read("/proc/self/stat"))
        .map(|ticks| Duration::try_from_secs_f64(ticks as f64 / TICKS_PER_SECOND).unwrap_or_default());
    Process {
        resident_bytes: parse::number_after(&read("/proc/self/status"), "VmRSS:").saturating_mul(1024),
        open_files: fs::read_dir("/proc/self/fd").map_or(0, Iterator::count),
        processor,
        started: started + Duration::from_secs(parse::number_after(&read("/proc/stat"), "btime")),
    }
}

/// The name of the interface that the default route of IPv4 uses.
pub fn default_interface() -> Option<String> {
    default_in_routes(&read("/proc/net/route"))
}

/// Finds the interface of the default route with the lowest metric in `/proc/net/route`. Column 1 is the interface, 2
/// the destination, 7 the metric and 8 the mask.
fn default_in_routes(routes: &str) -> Option<String> {
    let default = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [interface, "00000000", _, _, _, _, metric, "00000000", ..] => {
            Some((metric.parse::<u32>().ok()?, interface.to_owned()))
        }
        _ => None,
    };
    routes.lines().filter_map(default).min_by_key(|(metric, _)| *metric).map(|(_, interface)| interface)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_route_with_the_lowest_metric_wins() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
            wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n\
            eth0\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
            eth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0\n";
        assert_eq!(default_in_routes(routes).as_deref(), Some("eth0"));
        assert_eq!(default_in_routes("Iface Destination\n"), None);
    }
}
