//! The forms for Linux.

use std::{io, mem, os::fd::AsRawFd, time::Duration};

use rustix::net::{connect_unspec, sockopt};
use socket2::{Domain, Socket, Type};

use super::set_tcp_option;

/// The option for the longest pause between retransmissions, from `linux/tcp.h`.
const TCP_RTO_MAX_MS: libc::c_int = 44;

/// Opens a TCP socket that does not block, and that children do not inherit.
pub(super) fn new_tcp(domain: Domain) -> io::Result<Socket> {
    Socket::new(domain, Type::STREAM.nonblocking(), None)
}

/// Lets the system close a connection whose peer does not acknowledge data within `limit`.
pub fn set_user_timeout(socket: &Socket, limit: Duration) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(socket, u32::try_from(limit.as_millis()).unwrap_or(u32::MAX))?)
}

/// Lets writes block while the system holds this many bytes that it has not sent yet.
pub fn limit_unsent_bytes(socket: &Socket, bytes: u32) -> io::Result<()> {
    socket.set_tcp_notsent_lowat(bytes)
}

/// Lets the system repeat unanswered packets for at least 45 seconds, and often enough for [`silence`].
///
/// Unlike [`set_user_timeout`], it spares a peer that only stops reading. Linux before 6.15 returns an error, and probes such a peer
/// only every two minutes.
pub fn bound_retransmissions(socket: &Socket) -> io::Result<()> {
    set_tcp_option(socket, TCP_RTO_MAX_MS, 4000)
}

/// Undoes [`bound_retransmissions`] before a close. The system would otherwise drop the unsent data as soon as the peer pauses for seconds.
pub fn unbound_retransmissions(socket: &Socket) -> io::Result<()> {
    set_tcp_option(socket, TCP_RTO_MAX_MS, 120_000)
}

/// The time since the peer's last packet, if it has not answered a retransmission or two probes.
pub fn silence(socket: &Socket) -> Option<Duration> {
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
    // The next probe may be minutes away, so the loss of one proves nothing.
    let is_unanswered = info.tcpi_retransmits > 0 || info.tcpi_probes > 1;
    is_unanswered.then(|| Duration::from_millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv).into()))
}

/// Resets a connection without closing its descriptor, and wakes its reader and its writer.
pub fn abort(socket: &Socket) -> io::Result<()> {
    Ok(connect_unspec(socket)?)
}

/// Whether a stream socket accepts connections.
pub fn is_listening(socket: &Socket) -> bool {
    sockopt::socket_acceptconn(socket) == Ok(true)
}
