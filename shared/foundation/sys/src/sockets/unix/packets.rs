//! A UDP socket that wakes its task only for received packets. Tokio's also waits for room to send, which the system reports after
//! each sent packet.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

use tokio::io::{Interest, unix::AsyncFd};

pub struct PacketSocket(AsyncFd<UdpSocket>);

impl PacketSocket {
    /// `socket` must not block.
    pub fn from_std(socket: UdpSocket) -> io::Result<Self> {
        // SAFETY: The socket owns its descriptor, and this type never replaces the socket.
        Ok(Self(unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().local_addr()
    }

    /// Returns when a packet may have arrived.
    pub async fn readable(&self) -> io::Result<()> {
        self.0.readable().await.map(drop)
    }

    /// Fails with [`io::ErrorKind::WouldBlock`] if there is no packet.
    pub fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_io(Interest::READABLE, |socket| socket.recv_from(buffer))
    }

    /// Fails if the system has no room for the packet.
    pub fn try_send_to(&self, packet: &[u8], address: SocketAddr) -> io::Result<usize> {
        self.0.get_ref().send_to(packet, address)
    }
}
