//! The system calls for a batch of messages. Linux has one for each direction; the portable form makes one for each message.

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
};

use super::Waits;

/// A message, and the number of its received bytes.
#[cfg(target_os = "linux")]
pub(super) type Message = libc::mmsghdr;

#[cfg(not(target_os = "linux"))]
#[derive(Clone, Copy)]
pub(super) struct Message {
    pub msg_hdr: libc::msghdr,
    pub msg_len: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Calls {
    #[cfg(target_os = "linux")]
    #[default]
    Linux,
    #[cfg_attr(not(target_os = "linux"), default)]
    Portable,
}

impl Calls {
    /// Receives at least one message, and returns their number. Waits only for the first.
    ///
    /// # Safety
    /// Each header points to writable memory of its own, with the true lengths.
    pub unsafe fn receive(self, socket: BorrowedFd<'_>, messages: &mut [Message], waits: Waits) -> io::Result<usize> {
        let socket = socket.as_raw_fd();
        match self {
            #[cfg(target_os = "linux")]
            Self::Linux => {
                let flags = if waits == Waits::Yes { libc::MSG_WAITFORONE } else { libc::MSG_DONTWAIT };
                let no_timeout = std::ptr::null_mut();
                // SAFETY: the caller guarantees the headers.
                count(unsafe {
                    libc::recvmmsg(socket, messages.as_mut_ptr(), messages.len() as u32, flags as _, no_timeout)
                })
            }
            Self::Portable => one_by_one(messages, |position, header| {
                let flags = if waits == Waits::Yes && position == 0 { 0 } else { libc::MSG_DONTWAIT };
                // SAFETY: the caller guarantees the headers.
                unsafe { libc::recvmsg(socket, header, flags) }
            }),
        }
    }

    /// Sends at least one message, and returns their number.
    ///
    /// # Safety
    /// Each header points to readable memory, with the true lengths.
    pub unsafe fn send(self, socket: BorrowedFd<'_>, messages: &mut [Message]) -> io::Result<usize> {
        let socket = socket.as_raw_fd();
        match self {
            #[cfg(target_os = "linux")]
            // SAFETY: the caller guarantees the headers.
            Self::Linux => count(unsafe { libc::sendmmsg(socket, messages.as_mut_ptr(), messages.len() as u32, 0) }),
            // SAFETY: the caller guarantees the headers.
            Self::Portable => one_by_one(messages, |_, header| unsafe { libc::sendmsg(socket, header, 0) }),
        }
    }
}

/// Whether the kernel knows `UDP_SEGMENT`. Linux before 4.18 ignores it in a message, and would send joined answers as one datagram.
pub(super) fn splits_messages(socket: BorrowedFd<'_>) -> bool {
    /// From `linux/udp.h`.
    const UDP_SEGMENT: libc::c_int = 103;

    let mut size: libc::c_int = 0;
    let mut length = size_of_val(&size) as libc::socklen_t;
    // SAFETY: the system writes at most `length` bytes.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_UDP, UDP_SEGMENT, (&raw mut size).cast(), &raw mut length)
    };
    result == 0
}

/// Makes a call for each message until one fails. Like the calls of Linux, it reports only a failure of the first.
fn one_by_one(messages: &mut [Message], call: impl Fn(usize, &mut libc::msghdr) -> isize) -> io::Result<usize> {
    for (position, message) in messages.iter_mut().enumerate() {
        match count(call(position, &mut message.msg_hdr)) {
            Ok(bytes) => message.msg_len = bytes as u32,
            Err(error) if position == 0 => return Err(error),
            Err(_) => return Ok(position),
        }
    }
    Ok(messages.len())
}

/// The result of a system call, which is negative after a failure.
fn count(result: impl TryInto<usize>) -> io::Result<usize> {
    result.try_into().map_err(|_| io::Error::last_os_error())
}
