//! TCP connections from a chosen source address: all of 127.0.0.0/8 is local.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream},
    time::Duration,
};

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, ipproto, socket_with};

/// Timeout for each read and write.
const TIME_OUT: Duration = Duration::from_secs(20);

/// Connects from the address `source`.
///
/// # Errors
/// The socket cannot be created, bound or connected.
pub fn connect_from(source: Ipv4Addr, target: SocketAddr) -> io::Result<TcpStream> {
    // Otherwise the agents that other tests start would inherit the connection, and keep it open.
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, Some(ipproto::TCP))?;
    bind(&socket, &SocketAddrV4::new(source, 0))?;
    connect(&socket, &target)?;
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(TIME_OUT))?;
    stream.set_write_timeout(Some(TIME_OUT))?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use rustix::io::{FdFlags, fcntl_getfd};

    use super::*;

    #[test]
    fn child_processes_do_not_inherit_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = connect_from(Ipv4Addr::new(127, 0, 9, 1), listener.local_addr().unwrap()).unwrap();
        assert!(fcntl_getfd(stream).unwrap().contains(FdFlags::CLOEXEC));
    }
}
