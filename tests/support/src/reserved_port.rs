//! Ports on loopback for servers in the test's own process.
//!
//! A port that a test has bound and released is not its own: the kernel may give it to the next socket of any test. A
//! [`ReservedPort`] is for a server that starts later or restarts, and for an address where nothing listens.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use tokio::net::TcpSocket;

/// The number of ports that [`ReservedPort::with_udp_socket`] tries.
const UDP_ATTEMPTS: usize = 100;

/// A TCP port that the kernel gives to no other socket while this value exists.
///
/// A listener can bind it by its number. Until then, connections are refused.
#[derive(Debug)]
pub struct ReservedPort {
    /// The address on 127.0.0.1.
    pub address: SocketAddr,
    /// Bound with `SO_REUSEADDR`, and never listening.
    _socket: TcpSocket,
}

impl ReservedPort {
    /// Reserves a free port.
    ///
    /// # Panics
    /// No port is free.
    pub fn free() -> Self {
        let reserved = TcpSocket::new_v4().and_then(|socket| {
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            Ok(Self { address: socket.local_addr()?, _socket: socket })
        });
        reserved.unwrap_or_else(|error| panic!("cannot reserve a port: {error}"))
    }

    /// Reserves a free port, and binds the UDP port with the same number.
    ///
    /// # Panics
    /// No such port is free.
    pub fn with_udp_socket() -> (Self, UdpSocket) {
        let mut ports = (0..UDP_ATTEMPTS).map(|_| Self::free());
        let found = ports.find_map(|port| UdpSocket::bind(port.address).ok().map(|socket| (port, socket)));
        found.unwrap_or_else(|| panic!("none of {UDP_ATTEMPTS} ports is free for UDP"))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
        io::ErrorKind,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[test]
    fn a_port_is_closed_except_while_a_listener_has_it() {
        let port = ReservedPort::free();
        for _ in 0..2 {
            assert_eq!(TcpStream::connect(port.address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
            let _listener = TcpListener::bind(port.address).unwrap();
            TcpStream::connect(port.address).unwrap();
        }
    }

    #[test]
    fn other_listeners_never_get_a_reserved_port() {
        let ports: Vec<_> = (0..200).map(|_| ReservedPort::free()).collect();
        let addresses: BTreeSet<_> = ports.iter().map(|port| port.address).collect();
        assert_eq!(addresses.len(), ports.len());
        for _ in 0..2000 {
            assert!(!addresses.contains(&TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()));
        }
    }
}
