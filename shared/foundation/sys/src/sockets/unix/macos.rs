//! The forms for macOS. Each comment says what differs from Linux.

use std::{io, time::Duration};

use rustix::{
    io::Errno,
    net::{Shutdown, getpeername, shutdown},
};
use socket2::{Domain, Socket, Type};

use super::set_tcp_option;

/// The option for the time of retransmissions, and its unit: `TCP_RXT_CONNDROPTIME` of `netinet/tcp.h`.
#[cfg(target_os = "macos")]
const USER_TIMEOUT: (libc::c_int, Duration) = (0x80, Duration::from_secs(1));
#[cfg(target_os = "linux")]
const USER_TIMEOUT: (libc::c_int, Duration) = (libc::TCP_USER_TIMEOUT, Duration::from_millis(1));

/// A child that starts at the same moment may inherit the socket.
pub(super) fn new_tcp(domain: Domain) -> io::Result<Socket> {
    let socket = Socket::new(domain, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The limit is rounded up to the system's unit.
pub fn set_user_timeout(socket: &Socket, limit: Duration) -> io::Result<()> {
    let (option, unit) = USER_TIMEOUT;
    let value = libc::c_int::try_from(limit.as_nanos().div_ceil(unit.as_nanos())).unwrap_or(libc::c_int::MAX);
    set_tcp_option(socket, option, value)
}

/// Does nothing. The option of macOS only delays the report that a socket is writable, and blocks no write.
pub fn limit_unsent_bytes(_socket: &Socket, _bytes: u32) -> io::Result<()> {
    Ok(())
}

/// The system ends the connection after these 45 seconds. On macOS, that limit does not apply to a closed window.
pub fn bound_retransmissions(socket: &Socket) -> io::Result<()> {
    set_user_timeout(socket, Duration::from_secs(45))
}

/// Zero selects the system's own limit.
pub fn unbound_retransmissions(socket: &Socket) -> io::Result<()> {
    set_user_timeout(socket, Duration::ZERO)
}

/// It is never known.
pub fn silence(_socket: &Socket) -> Option<Duration> {
    None
}

/// Both ends see an orderly close.
pub fn abort(socket: &Socket) -> io::Result<()> {
    Ok(shutdown(socket, Shutdown::Both)?)
}

/// Every socket without a peer counts.
pub fn is_listening(socket: &Socket) -> bool {
    getpeername(socket).err() == Some(Errno::NOTCONN)
}
