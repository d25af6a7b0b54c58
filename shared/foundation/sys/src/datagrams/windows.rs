//! Windows has no call for several datagrams, so a batch has one.
//!
//! The socket never blocks, because its state would be undefined after a timeout. The caller waits in [`wait`].

use std::{
    io::{self, IoSlice, PipeReader},
    mem,
    net::{SocketAddr, UdpSocket},
    ptr,
    time::Duration,
};

use socket2::{MsgHdr, SockAddr, SockRef};
use windows_sys::Win32::Networking::WinSock::{
    CMSGHDR, IP_PKTINFO, IPPROTO_IP, IPPROTO_IPV6, IPV6_PKTINFO, LPFN_WSARECVMSG, POLLRDNORM,
    SIO_GET_EXTENSION_FUNCTION_POINTER, WSABUF, WSAENOBUFS, WSAID_WSARECVMSG, WSAMSG, WSAPOLLFD, WSAPoll,
};

use super::{Exchange, Waits};
use crate::sockets::{check, control, is_oversized, raw, set_option};

/// The longest wait, in milliseconds. A poll cannot include the pipe.
const POLL_LIMIT_MS: i32 = 200;
/// The packet info of both families takes 64 bytes.
const CONTROL_BYTES: usize = 128;

#[derive(Clone, Debug)]
pub struct Peer {
    address: SocketAddr,
    /// The control message with the local address; empty unless the socket has a wildcard address.
    packet_info: Vec<u8>,
}

impl Peer {
    pub fn address(&self) -> Option<SocketAddr> {
        Some(self.address)
    }
}

#[derive(Debug)]
pub struct Batch {
    receive_message: LPFN_WSARECVMSG,
    question: Box<[u8]>,
    /// The length and the sender of the question.
    received: Option<(usize, Peer)>,
    answer: Vec<u8>,
}

#[repr(align(8))]
struct Control([u8; CONTROL_BYTES]);

impl Batch {
    pub fn new(question_bytes: usize, answer_bytes: usize) -> Self {
        Self {
            receive_message: None,
            question: vec![0; question_bytes].into(),
            received: None,
            answer: Vec::with_capacity(answer_bytes),
        }
    }

    pub fn take_fallback(&mut self) -> Option<&'static str> {
        None
    }

    pub fn exchanges(&mut self) -> impl Iterator<Item = Exchange<'_>> {
        let Self { question, received, answer, .. } = self;
        received.as_ref().map(|(length, peer)| Exchange { question: &question[..*length], peer, answer }).into_iter()
    }

    /// An oversized datagram is dropped, and its batch is empty.
    pub fn receive(&mut self, socket: &UdpSocket, _waits: Waits) -> io::Result<usize> {
        self.received = None;
        self.answer.clear();
        match self.receive_one(socket) {
            Err(error) if is_oversized(&error) => Ok(0),
            received => {
                self.received = Some(received?);
                Ok(1)
            }
        }
    }

    fn receive_one(&mut self, socket: &UdpSocket) -> io::Result<(usize, Peer)> {
        if self.receive_message.is_none() {
            control(socket, SIO_GET_EXTENSION_FUNCTION_POINTER, &WSAID_WSARECVMSG, &mut self.receive_message)?;
        }
        let receive_message = self.receive_message.ok_or(io::ErrorKind::Unsupported)?;

        let mut data = buffer(&mut self.question);
        let mut messages = Control([0; CONTROL_BYTES]);
        let mut header = WSAMSG {
            lpBuffers: &raw mut data,
            dwBufferCount: 1,
            Control: buffer(&mut messages.0),
            ..WSAMSG::default()
        };
        let mut length = 0;
        // SAFETY: the header points to buffers with their true lengths, which live until the call has ended. It writes the address.
        let ((), sender) = unsafe {
            SockAddr::try_init(|address, address_length| {
                header.name = address.cast();
                header.namelen = *address_length;
                check(receive_message(raw(socket), &raw mut header, &raw mut length, ptr::null_mut(), None))?;
                *address_length = header.namelen;
                Ok(())
            })
        }?;

        let address = sender.as_socket().ok_or(io::ErrorKind::InvalidData)?;
        let messages = &messages.0[..CONTROL_BYTES.min(header.Control.len as usize)];
        Ok((length as usize, Peer { address, packet_info: packet_info(messages, address).unwrap_or_default().into() }))
    }

    pub fn send(&mut self, socket: &UdpSocket) -> io::Result<()> {
        match self.received.take() {
            Some((_, peer)) if !self.answer.is_empty() => send(socket, &mut self.answer, &peer),
            _ => Ok(()),
        }
    }
}

/// Finds the control message for the sender's family. A socket of both families may get two.
fn packet_info(mut messages: &[u8], sender: SocketAddr) -> Option<&[u8]> {
    let wanted =
        if sender.ip().to_canonical().is_ipv4() { (IPPROTO_IP, IP_PKTINFO) } else { (IPPROTO_IPV6, IPV6_PKTINFO) };
    while messages.len() >= mem::size_of::<CMSGHDR>() {
        // SAFETY: the bytes are enough for a header, which has only integers.
        let header = unsafe { messages.as_ptr().cast::<CMSGHDR>().read_unaligned() };
        let length = header.cmsg_len.max(1).next_multiple_of(mem::align_of::<CMSGHDR>());
        let (message, rest) = messages.split_at(length.min(messages.len()));
        if (header.cmsg_level, header.cmsg_type) == wanted {
            return Some(message);
        }
        messages = rest;
    }
    None
}

pub fn prepare(socket: &UdpSocket, _limit: Duration) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let address = socket.local_addr()?;
    if !address.ip().is_unspecified() {
        return Ok(());
    }
    let for_ipv4 = set_option(socket, IPPROTO_IP, IP_PKTINFO, 1);
    // A socket of both families needs both options, but the host may have no IPv4.
    if address.is_ipv6() { set_option(socket, IPPROTO_IPV6, IPV6_PKTINFO, 1) } else { for_ipv4 }
}

pub fn wait(socket: &UdpSocket, _stopped: &PipeReader) -> io::Result<()> {
    let mut source = WSAPOLLFD { fd: raw(socket), events: POLLRDNORM, revents: 0 };
    // SAFETY: the pointer is valid for the call.
    check(unsafe { WSAPoll(&raw mut source, 1, POLL_LIMIT_MS) })
}

pub fn is_lack_of_memory(error: &io::Error) -> bool {
    error.raw_os_error() == Some(WSAENOBUFS)
}

pub fn send(socket: &UdpSocket, answer: &mut [u8], peer: &Peer) -> io::Result<()> {
    if peer.packet_info.is_empty() {
        return socket.send_to(answer, peer.address).map(drop);
    }
    let address = peer.address.into();
    let data = [IoSlice::new(answer)];
    let header = MsgHdr::new().with_addr(&address).with_buffers(&data).with_control(&peer.packet_info);
    // If the system refuses that source, the one that it selects may still be right.
    SockRef::from(socket).sendmsg(&header, 0).or_else(|_| socket.send_to(answer, peer.address)).map(drop)
}

fn buffer(bytes: &mut [u8]) -> WSABUF {
    WSABUF { len: bytes.len() as u32, buf: bytes.as_mut_ptr() }
}
