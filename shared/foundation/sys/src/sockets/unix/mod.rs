//! Sockets on Linux and macOS.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod macos;
mod packets;
#[cfg(test)]
mod tests;

use std::{
    io, mem,
    net::{SocketAddr, TcpStream, UdpSocket},
    os::fd::AsRawFd,
};

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use macos::*;
pub use packets::PacketSocket;
use socket2::{Domain, Socket, TcpKeepalive};

/// That of the standard library. A later call of `listen` can enlarge it.
pub(super) const BACKLOG: i32 = 128;

/// Opens a TCP socket for a connection to `peer`. It does not block.
pub fn tcp_socket(peer: SocketAddr) -> io::Result<Socket> {
    new_tcp(Domain::for_address(peer))
}

/// Starts to connect. The stream sends without delay, and becomes writable when the attempt has ended.
pub fn begin_connect(peer: SocketAddr) -> io::Result<TcpStream> {
    let socket = tcp_socket(peer)?;
    // macOS refuses options after a reset.
    socket.set_tcp_nodelay(true)?;
    match socket.connect(&peer.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(socket.into()),
    }
}

/// Takes a TCP port, also while connections of a previous process wait for their end. The socket does not block, or listen yet.
pub fn bind_tcp(address: SocketAddr) -> io::Result<Socket> {
    let socket = new_tcp(Domain::for_address(address))?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Takes a UDP port that serves many peers. The socket blocks.
pub fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    UdpSocket::bind(address)
}

/// Another descriptor of the socket, which children do not inherit.
pub fn duplicate(socket: &Socket) -> io::Result<Socket> {
    socket.try_clone()
}

/// Whether a receiving call has failed only because the datagram was longer than the buffer. Unix cuts it without an error.
pub fn is_oversized(_error: &io::Error) -> bool {
    false
}

/// Lets the system probe an idle connection.
pub fn set_keepalive(socket: &Socket, probes: &TcpKeepalive) -> io::Result<()> {
    socket.set_tcp_keepalive(probes)
}

fn set_tcp_option(socket: &Socket, option: libc::c_int, value: libc::c_int) -> io::Result<()> {
    let length = mem::size_of_val(&value) as libc::socklen_t;
    // SAFETY: the value is an integer that lives until the call returns, and the length is its size.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, option, (&raw const value).cast(), length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
