//! Leases ports and loopback addresses to this process, until it ends. No other test on the machine gets them.
//!
//! The ports are below the kernel's ephemeral range (32768 and up on Linux): a client could take one of those as its
//! local port while an agent restarts. A lease on a block of ports is a Unix socket with an abstract name. Like the ports,
//! it belongs to the network namespace, whatever the user or checkout, and it leaves no file behind.

use std::{
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    process,
    sync::{Mutex, PoisonError},
};

const PORTS: Range<u16> = 15_000..32_000;
const BLOCK_SIZE: u16 = 40;

/// The blocks of one holder.
struct Leases {
    sockets: Vec<UnixDatagram>,
    /// The rest of the last block.
    unused: Range<u16>,
}

impl Leases {
    const fn new() -> Self {
        Self { sockets: Vec::new(), unused: 0..0 }
    }

    fn lease_block(&mut self) -> Option<()> {
        let blocks = PORTS.step_by(BLOCK_SIZE.into());
        // Consecutive processes begin at different blocks, so that late packets for one do not reach the next.
        let offset = process::id() as usize % blocks.len();
        let (socket, first) = blocks.clone().cycle().skip(offset).take(blocks.len()).find_map(|first| {
            let name = SocketAddr::from_abstract_name(format!("lictor-test-ports-{first}")).ok()?;
            Some((UnixDatagram::bind_addr(&name).ok()?, first))
        })?;
        self.sockets.push(socket);
        self.unused = first..first + BLOCK_SIZE;
        Some(())
    }
}

impl Iterator for Leases {
    type Item = u16;

    fn next(&mut self) -> Option<u16> {
        if self.unused.is_empty() {
            self.lease_block()?;
        }
        self.unused.next()
    }
}

/// A new port that is free for TCP and UDP.
///
/// # Panics
/// All ports are in use.
pub fn free() -> u16 {
    bound().0
}

/// As [`free`], with the port's sockets, for a server in this process. It could not bind the port again immediately: a child
/// that another thread is starting has copies of all descriptors.
///
/// # Panics
/// All ports are in use.
pub fn bound() -> (u16, TcpListener, UdpSocket) {
    static LEASES: Mutex<Leases> = Mutex::new(Leases::new());
    let mut leases = LEASES.lock().unwrap_or_else(PoisonError::into_inner);
    let found = leases.find_map(|port| bind(port).map(|(tcp, udp)| (port, tcp, udp)));
    found.unwrap_or_else(|| panic!("no free port in {PORTS:?}"))
}

/// A new address in 127.77.0.0/16, for an agent with the default ports. The lease of a port stands for it.
///
/// # Panics
/// All ports are in use.
pub fn free_address() -> Ipv4Addr {
    let [high, low] = free().to_be_bytes();
    Ipv4Addr::new(127, 77, high, low)
}

/// Whether `port` can be bound on loopback by TCP and by UDP.
pub fn is_free(port: u16) -> bool {
    bind(port).is_some()
}

fn bind(port: u16) -> Option<(TcpListener, UdpSocket)> {
    let address = (Ipv4Addr::LOCALHOST, port);
    Some((TcpListener::bind(address).ok()?, UdpSocket::bind(address).ok()?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn holders_that_begin_at_the_same_block_share_no_port() {
        let mut holders = [Leases::new(), Leases::new(), Leases::new()];
        let ports: BTreeSet<u16> = holders.iter_mut().flat_map(|holder| holder.take(100)).collect();
        assert_eq!(ports.len(), 300);
        assert!(ports.iter().all(|port| PORTS.contains(port)));
    }
}
