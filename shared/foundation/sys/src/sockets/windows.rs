//! Sockets on Windows. The sources are Microsoft's pages "Using SO_REUSEADDR and SO_EXCLUSIVEADDRUSE", "Dual-Stack Sockets",
//! "Winsock IOCTLs" and "IPPROTO_TCP socket options".

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream, UdpSocket},
    os::windows::io::AsRawSocket,
    ptr,
    time::Duration,
};

use socket2::{Domain, Socket, TcpKeepalive, Type};
use windows_sys::Win32::{
    Foundation::{HANDLE, HANDLE_FLAG_INHERIT, SetHandleInformation},
    Networking::WinSock::{
        IPPROTO_TCP, SIO_TCP_INITIAL_RTO, SIO_UDP_CONNRESET, SIO_UDP_NETRESET, SO_EXCLUSIVEADDRUSE, SOCKET, SOL_SOCKET,
        TCP_INITIAL_RTO_PARAMETERS, TCP_MAXRT, WSAEINVAL, WSAEMSGSIZE, WSAENOPROTOOPT, WSAEOPNOTSUPP, WSAIoctl,
        setsockopt,
    },
};

use crate::win32::{self, size};

/// `SOMAXCONN` of Winsock 2. A later call of `listen` changes nothing.
pub(super) const BACKLOG: i32 = i32::MAX;
/// `TCP_INITIAL_RTO_UNSPECIFIED_RTT` and `TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS` of `mstcpip.h`.
const SINGLE_ATTEMPT: TCP_INITIAL_RTO_PARAMETERS =
    TCP_INITIAL_RTO_PARAMETERS { Rtt: u16::MAX, MaxSynRetransmissions: 0xfe };

/// A UDP socket whose task waits only for received packets.
pub struct PacketSocket(tokio::net::UdpSocket);

impl PacketSocket {
    /// `socket` must not block.
    pub fn from_std(socket: UdpSocket) -> io::Result<Self> {
        tokio::net::UdpSocket::from_std(socket).map(Self)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Returns when a packet may have arrived.
    pub async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    /// Fails with [`io::ErrorKind::WouldBlock`] if there is no packet.
    pub fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer)
    }

    /// Fails if the system has no room for the packet.
    pub fn try_send_to(&self, packet: &[u8], address: SocketAddr) -> io::Result<usize> {
        socket2::SockRef::from(&self.0).send_to(packet, &address.into())
    }
}

/// Windows repeats a refused attempt for two seconds. Only loopback can do without repetitions, because it loses no packet.
pub fn tcp_socket(peer: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(peer), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    if peer.ip().is_loopback() {
        if_supported(control(&socket, SIO_TCP_INITIAL_RTO, &SINGLE_ATTEMPT, &mut ()))?;
    }
    Ok(socket)
}

/// A wildcard address means this host, as on Unix.
pub fn begin_connect(mut peer: SocketAddr) -> io::Result<TcpStream> {
    if peer.ip().is_unspecified() {
        peer.set_ip(if peer.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let socket = tcp_socket(peer)?;
    socket.set_tcp_nodelay(true)?;
    match socket.connect(&peer.into()) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(socket.into()),
    }
}

pub fn bind_tcp(address: SocketAddr) -> io::Result<Socket> {
    let socket = bind(address, Type::STREAM)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// By default, a datagram that could not be delivered would fail the next receiving call.
pub fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = bind(address, Type::DGRAM)?;
    for report in [SIO_UDP_CONNRESET, SIO_UDP_NETRESET] {
        if_supported(control(&socket, report, &0_i32, &mut ()))?;
    }
    Ok(socket.into())
}

/// `SO_REUSEADDR` would let another program take the port.
fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    set_option(&socket, SOL_SOCKET, SO_EXCLUSIVEADDRUSE, 1)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Windows ignores `WSA_FLAG_NO_HANDLE_INHERIT` for a duplicate. A script could then keep the ports of a killed agent.
pub fn duplicate(socket: &Socket) -> io::Result<Socket> {
    let duplicate = socket.try_clone()?;
    // SAFETY: a socket is a handle, and this one is open.
    win32::check(unsafe { SetHandleInformation(raw(&duplicate) as HANDLE, HANDLE_FLAG_INHERIT, 0) })?;
    Ok(duplicate)
}

/// The buffer then has the datagram's beginning.
pub fn is_oversized(error: &io::Error) -> bool {
    error.raw_os_error() == Some(WSAEMSGSIZE)
}

/// Before Windows 10 1703, the number of probes is always ten.
pub fn set_keepalive(socket: &Socket, probes: &TcpKeepalive) -> io::Result<()> {
    if_supported(socket.set_tcp_keepalive(probes))
}

/// The limit is rounded up to seconds.
pub fn set_user_timeout(socket: &Socket, limit: Duration) -> io::Result<()> {
    let seconds = i32::try_from(limit.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
    if_supported(set_option(socket, IPPROTO_TCP, TCP_MAXRT, seconds))
}

/// Does nothing. Windows has no such option, and adapts its buffer to the link.
pub fn limit_unsent_bytes(_socket: &Socket, _bytes: u32) -> io::Result<()> {
    Ok(())
}

/// The system ends the connection after these 45 seconds.
pub fn bound_retransmissions(socket: &Socket) -> io::Result<()> {
    set_user_timeout(socket, Duration::from_secs(45))
}

/// The limit stays: it is longer than the system's own.
pub fn unbound_retransmissions(_socket: &Socket) -> io::Result<()> {
    Ok(())
}

/// It is never known.
pub fn silence(_socket: &Socket) -> Option<Duration> {
    None
}

/// Both ends see an orderly close.
pub fn abort(socket: &Socket) -> io::Result<()> {
    socket.shutdown(Shutdown::Both)
}

/// Every socket without a peer counts.
pub fn is_listening(socket: &Socket) -> bool {
    socket.peer_addr().is_err()
}

/// Ignores that an older Windows, or Wine, lacks an option.
fn if_supported(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if matches!(error.raw_os_error(), Some(WSAENOPROTOOPT | WSAEOPNOTSUPP | WSAEINVAL)) => Ok(()),
        result => result,
    }
}

pub(crate) fn set_option(socket: &impl AsRawSocket, level: i32, option: i32, value: i32) -> io::Result<()> {
    // SAFETY: the value lives until the call returns, and the length is its size.
    check(unsafe { setsockopt(raw(socket), level, option, (&raw const value).cast(), size::<i32>().cast_signed()) })
}

/// Calls `WSAIoctl`. `output` is `()`, or has the type that `code` writes.
pub(crate) fn control<I, O>(socket: &impl AsRawSocket, code: u32, input: &I, output: &mut O) -> io::Result<()> {
    let input = ptr::from_ref(input).cast();
    let output = if size::<O>() == 0 { ptr::null_mut() } else { ptr::from_mut(output).cast() };
    // SAFETY: both buffers have their true lengths, and the call ends before it returns.
    check(unsafe {
        WSAIoctl(raw(socket), code, input, size::<I>(), output, size::<O>(), &mut 0, ptr::null_mut(), None)
    })
}

pub(crate) fn raw(socket: &impl AsRawSocket) -> SOCKET {
    socket.as_raw_socket() as SOCKET
}

/// The result of a function of Winsock, which is negative after a failure.
pub(crate) fn check(result: i32) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
