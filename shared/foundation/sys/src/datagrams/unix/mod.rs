//! Sends and receives UDP datagrams in batches: one system call receives up to [`BATCH`] of
//! them, another sends the answers.
//!
//! Answers of the same length for the same peer leave as one message, which the kernel splits into datagrams
//! (`UDP_SEGMENT`, udp(7)). A message costs about as much as a datagram, so clients that send many questions from
//! one socket are answered with less CPU time. Where the kernel or the route does not support this, each
//! answer is a message. Where a sandbox refuses the calls for batches, each message is a call.
//!
//! The module needs `unsafe`, because no safe wrapper for `recvmmsg` and `sendmmsg` is sufficient. `rustix` has
//! no `recvmmsg`. `nix` uses the same control data for all messages of a `sendmmsg`, so a socket bound to a
//! wildcard address could not answer each client from the address that it has used. All message headers are
//! built on the stack directly before the call, from buffers that the [`Batch`] owns, and dropped after it,
//! so no pointer outlives the borrow that it was made from. Data written by the kernel is only read as bytes.
//!
//! The caller provides the sockets: this module opens none and keeps no descriptor.

mod calls;
mod peer;
#[cfg(test)]
mod tests;

use std::{
    io::{self, PipeReader},
    mem,
    net::UdpSocket,
    os::fd::{AsFd, AsRawFd},
    ptr,
    time::Duration,
};

use calls::{Calls, Message};
pub use peer::Peer;
use peer::enable_packet_info;
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
};
use socket2::SockRef;

use super::{BATCH, Exchange, Waits};

/// The longest answer that is joined with others. Longer ones may need fragments, which joined answers cannot have.
const JOINED_BYTES: usize = 1232;
const MIN_SEND_BUFFER_BYTES: usize = 1 << 16;

/// Received datagrams and their answers, in reusable buffers.
#[derive(Debug)]
pub struct Batch {
    calls: Calls,
    /// A single allocation, so that pages that are never used are never mapped.
    questions: Box<[u8]>,
    question_bytes: usize,
    slots: Vec<Slot>,
    /// The number of datagrams in the last batch.
    received: usize,
    /// Whether answers may be joined at all. `None` until the kernel was asked.
    joins: Option<bool>,
    /// What the system lacks, until [`Self::take_fallback`] has returned it.
    fallback: Option<&'static str>,
    /// Whether answers of this batch may be joined: not if the kernel has refused that.
    can_join: bool,
    /// The capacity in bytes that an answer's buffer keeps between batches.
    answer_bytes: usize,
}

#[derive(Debug, Default)]
struct Slot {
    length: usize,
    peer: Peer,
    /// Empty without an answer, and after it was sent.
    answer: Vec<u8>,
}

impl Batch {
    /// Creates a batch for datagrams of up to `question_bytes`. Each answer longer than
    /// `answer_bytes` costs an allocation.
    pub fn new(question_bytes: usize, answer_bytes: usize) -> Self {
        Self::with_calls(Calls::default(), question_bytes, answer_bytes)
    }

    fn with_calls(calls: Calls, question_bytes: usize, answer_bytes: usize) -> Self {
        Self {
            calls,
            questions: vec![0; BATCH * question_bytes].into_boxed_slice(),
            question_bytes,
            slots: (0..BATCH).map(|_| Slot::default()).collect(),
            received: 0,
            joins: (calls == Calls::Portable).then_some(false),
            fallback: None,
            can_join: true,
            answer_bytes,
        }
    }

    /// Sends each answer as a separate message.
    #[must_use]
    pub fn without_joining(self) -> Self {
        Self { joins: Some(false), ..self }
    }

    /// The name of a feature that the system has turned out to lack. Batches then cost more CPU time.
    pub fn take_fallback(&mut self) -> Option<&'static str> {
        self.fallback.take()
    }

    /// Returns whether the call should be repeated.
    fn fall_back_after(&mut self, error: &io::Error, call: &'static str) -> bool {
        let is_refused = self.calls != Calls::Portable
            && matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOSYS | libc::EOPNOTSUPP | libc::EPERM));
        if is_refused {
            self.calls = Calls::Portable;
            self.fallback = Some(call);
        }
        is_refused
    }

    /// The datagrams of the last batch.
    pub fn exchanges(&mut self) -> impl Iterator<Item = Exchange<'_>> {
        let questions = self.questions.chunks(self.question_bytes);
        questions.zip(&mut self.slots).take(self.received).map(|(question, slot)| Exchange {
            question: &question[..slot.length],
            peer: &slot.peer,
            answer: &mut slot.answer,
        })
    }

    /// Receives the next batch and drops the previous one. A result below [`BATCH`] means that
    /// no more datagrams were pending.
    ///
    /// # Errors
    /// Those of `recvmmsg(2)`; [`io::ErrorKind::WouldBlock`] if there are no datagrams in time.
    pub fn receive(&mut self, socket: &UdpSocket, waits: Waits) -> io::Result<usize> {
        self.received = 0;
        self.can_join = *self.joins.get_or_insert_with(|| {
            let splits = calls::splits_messages(socket.as_fd());
            self.fallback = (!splits).then_some("UDP_SEGMENT");
            splits
        });
        let mut vectors = empty_vectors();
        let mut headers = empty_headers();
        let questions = self.questions.chunks_mut(self.question_bytes);
        for (((slot, question), vector), header) in
            self.slots.iter_mut().zip(questions).zip(&mut vectors).zip(&mut headers)
        {
            slot.answer.clear();
            slot.answer.shrink_to(self.answer_bytes);
            *vector = buffer(question);
            slot.peer.receive(&mut header.msg_hdr);
            header.msg_hdr.msg_iov = vector;
            header.msg_hdr.msg_iovlen = 1;
        }

        // SAFETY: each header points to its own part of `questions` and to the address and
        // control data of its own slot, with their true lengths. These and `vectors` are
        // neither moved nor used otherwise until the call returns.
        let count = match unsafe { self.calls.receive(socket.as_fd(), &mut headers, waits) } {
            Err(error) if self.fall_back_after(&error, "recvmmsg") => return self.receive(socket, waits),
            received => received?,
        };

        for (slot, header) in self.slots.iter_mut().zip(&headers).take(count) {
            slot.length = (header.msg_len as usize).min(self.question_bytes);
            slot.peer.received(&header.msg_hdr);
        }
        self.received = count;
        Ok(count)
    }

    /// Sends the remaining answers. Waits for buffer space if the socket is blocking. `Ok`
    /// means that all have been sent.
    ///
    /// # Errors
    /// Those of `sendmmsg(2)` for the first answer that failed. That answer is dropped, and the
    /// next call sends the others.
    pub fn send(&mut self, socket: &UdpSocket) -> io::Result<()> {
        loop {
            let mut vectors = empty_vectors();
            let mut headers = empty_headers();
            let leaders = self.leaders();

            // The leader of each message, and the numbers of messages and of answers in them.
            let mut messages = [0; BATCH];
            let mut count = 0;
            let mut used = 0;
            for leader in (0..self.received).filter(|index| leaders[*index] == *index) {
                let start = used;
                for index in (leader..self.received).filter(|index| leaders[*index] == leader) {
                    vectors[used] = buffer(&mut self.slots[index].answer);
                    used += 1;
                }
                let header = &mut headers[count].msg_hdr;
                let answer_bytes = vectors[start].iov_len;
                self.slots[leader].peer.send(header, (used - start > 1).then_some(answer_bytes as u16));
                header.msg_iov = &raw mut vectors[start];
                header.msg_iovlen = (used - start) as _;
                messages[count] = leader;
                count += 1;
            }
            if count == 0 {
                return Ok(());
            }

            // SAFETY: as in `receive`, for the first `count` headers, each of which has its own part of `vectors`.
            match unsafe { self.calls.send(socket.as_fd(), &mut headers[..count]) } {
                Ok(sent) => {
                    let is_sent = |index: &usize| messages[..sent].contains(&leaders[*index]);
                    (0..self.received).filter(is_sent).for_each(|index| self.slots[index].answer.clear());
                }
                // The other errors may concern only one peer.
                Err(error)
                    if error.raw_os_error() == Some(libc::ENOSYS) && self.fall_back_after(&error, "sendmmsg") => {}
                Err(_) if headers[0].msg_hdr.msg_iovlen > 1 => self.can_join = false,
                Err(error) => {
                    self.slots[messages[0]].answer.clear();
                    return Err(error);
                }
            }
        }
    }

    /// For each slot with an answer, its leader: the first slot of the same message. `BATCH` for the other slots.
    fn leaders(&self) -> [usize; BATCH] {
        let mut leaders = [BATCH; BATCH];
        for (index, slot) in self.slots.iter().enumerate().take(self.received) {
            let length = slot.answer.len();
            let leads = |leader: &usize| {
                let other = &self.slots[*leader];
                leaders[*leader] == *leader && other.answer.len() == length && other.peer.is_same(&slot.peer)
            };
            if length > 0 {
                let can_join = self.can_join && length <= JOINED_BYTES;
                leaders[index] = (0..index).find(leads).filter(|_| can_join).unwrap_or(index);
            }
        }
        leaders
    }
}

/// Prepares a blocking socket for batches. [`Waits::Yes`] then waits at most for `limit`.
pub fn prepare(socket: &UdpSocket, limit: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(limit))?;
    // macOS sends no datagram that is larger than this buffer, which has 9,216 bytes by default.
    let options = SockRef::from(socket);
    if options.send_buffer_size()? < MIN_SEND_BUFFER_BYTES {
        options.set_send_buffer_size(MIN_SEND_BUFFER_BYTES)?;
    }

    let address = socket.local_addr()?;
    if address.ip().is_unspecified() {
        enable_packet_info(socket.as_fd(), address.is_ipv6())?;
    }
    Ok(())
}

/// Waits until a datagram arrives or the pipe ends. It may return earlier.
pub fn wait(socket: &UdpSocket, stopped: &PipeReader) -> io::Result<()> {
    let mut sources = [PollFd::new(socket, PollFlags::IN), PollFd::new(stopped, PollFlags::IN)];
    match poll(&mut sources, None) {
        Ok(_) | Err(Errno::INTR | Errno::NOMEM) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub fn is_lack_of_memory(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOBUFS | libc::ENOMEM))
}

/// Sends one datagram to a peer of an earlier batch, without waiting.
///
/// # Errors
/// Those of `sendmsg(2)`.
pub fn send(socket: &UdpSocket, answer: &mut [u8], peer: &Peer) -> io::Result<()> {
    let mut vector = buffer(answer);
    let mut peer = peer.clone();
    let mut header = empty_headers()[0].msg_hdr;
    peer.send(&mut header, None);
    header.msg_iov = &raw mut vector;
    header.msg_iovlen = 1;
    // SAFETY: the header points to `answer`, `peer` and `vector`, which all live until the call returns.
    let sent = unsafe { libc::sendmsg(socket.as_raw_fd(), &raw const header, libc::MSG_DONTWAIT) };
    if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn buffer(bytes: &mut [u8]) -> libc::iovec {
    libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() }
}

fn empty_vectors() -> [libc::iovec; BATCH] {
    [libc::iovec { iov_base: ptr::null_mut(), iov_len: 0 }; BATCH]
}

fn empty_headers() -> [Message; BATCH] {
    // SAFETY: a zeroed header is valid: null pointers with length 0, and no flags.
    unsafe { mem::zeroed() }
}
