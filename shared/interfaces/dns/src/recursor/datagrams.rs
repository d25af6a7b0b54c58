//! Sends one query to one recursor over UDP. To prevent spoofing, each query uses a new socket with a random port and a
//! random ID, and a response is accepted only if its source address, ID and question match.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use tokio::{net::UdpSocket, time::timeout};

use super::{
    question::ForwardedQuery,
    response::{Received, is_bare_refusal},
};

/// Number of UDP packets per query and recursor: the first one and one retry.
const DATAGRAMS: u32 = 2;
/// The largest response that is read, in bytes. Some recursors exceed the size that a query announces.
const RESPONSE_BYTES: usize = 8192;

/// Sends a query and one retry. Takes at most `limit`.
pub(super) async fn ask(recursor: SocketAddr, asked: &ForwardedQuery, limit: Duration) -> io::Result<Received> {
    let any: IpAddr = match recursor {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Port 0 lets the kernel select a random port. A connected socket drops packets from other addresses.
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(recursor).await?;
    let id = rand::random();
    for _ in 0..DATAGRAMS {
        socket.send(&asked.packet(id)).await?;
        if let Ok(received) = timeout(limit / DATAGRAMS, answer(&socket, asked, id)).await {
            return received;
        }
    }
    Err(ErrorKind::TimedOut.into())
}

/// Returns the first matching response. Other packets may be forged or late.
async fn answer(socket: &UdpSocket, asked: &ForwardedQuery, id: u16) -> io::Result<Received> {
    let mut buffer = Vec::with_capacity(RESPONSE_BYTES);
    loop {
        buffer.clear();
        let length = socket.recv_buf(&mut buffer).await?;
        let packet = &buffer[..length];
        if asked.is_asked_in(id, packet)
            && let Some(received) = Received::read(packet.to_vec(), asked)
        {
            return Ok(received);
        }
        if is_bare_refusal(packet, id) {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        tracing::debug!(recursor = ?socket.peer_addr(), length, "DNS: ignoring unexpected datagram from recursor");
    }
}
