//! Follows the bytes of HTTP/1 requests before hyper reads them, for what hyper does not tell:
//!
//! - A request with both `Content-Length` and `Transfer-Encoding` may hide a second one from an earlier hop (RFC 9112, section 6.3).
//!   hyper refuses all other ambiguous requests, but here it only removes the length.
//! - An unusual [`target`] needs its mask.
//! - A client may send its body without waiting for `100 Continue`.
//!
//! hyper alone decides where a message ends.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use crate::{BUFFER_BYTES, target};

/// What is known about the requests of a connection. Their numbers begin at 1.
#[derive(Default)]
pub(crate) struct Framing {
    /// The number of the ambiguous request. hyper closes the connection after it.
    ambiguous: OnceLock<u64>,
    /// The originals of masked targets, by the number of their request.
    targets: Mutex<BTreeMap<u64, Vec<u8>>>,
    /// The number of the last request after which HTTP/1 goes on.
    answered: AtomicU64,
    is_after_head: AtomicBool,
    has_ended: AtomicBool,
}

impl Framing {
    pub fn is_ambiguous(&self, request: u64) -> bool {
        self.ambiguous.get() == Some(&request)
    }

    pub fn take_target(&self, request: u64) -> Option<Vec<u8>> {
        self.targets.lock().remove(&request)
    }

    /// Whether the last byte that was read ends a head.
    pub fn is_after_head(&self) -> bool {
        self.is_after_head.load(Relaxed)
    }

    /// Notes that the connection keeps its protocol after this request.
    pub fn continue_after(&self, request: u64) {
        self.answered.store(request, Relaxed);
    }

    /// Notes that the connection continues with another protocol.
    pub fn end(&self) {
        self.has_ended.store(true, Relaxed);
    }
}

/// The kind of the next line.
#[derive(Clone, Copy, Default)]
enum Expected {
    #[default]
    RequestLine,
    Header {
        length: Option<u64>,
        is_chunked: bool,
    },
    ChunkSize,
    Trailer,
}

#[derive(Default)]
pub(crate) struct Scanner {
    framing: Arc<Framing>,
    requests: u64,
    expected: Expected,
    /// The bytes of a body before the next line.
    to_skip: u64,
    /// Without its mask. hyper refuses a line that is cut here.
    line: Vec<u8>,
    is_masked: bool,
    /// The last request that asks for another protocol. Until its response, further bytes may be of that one.
    switching: u64,
}

impl Scanner {
    pub fn new(framing: Arc<Framing>) -> Self {
        Self { framing, ..Self::default() }
    }

    /// Whether the connection still has HTTP/1.
    fn is_active(&self) -> bool {
        !self.framing.has_ended.load(Relaxed)
    }

    /// Whether the connection has HTTP/1, and all its requests are complete.
    pub fn is_between_requests(&self) -> bool {
        self.is_active() && self.to_skip == 0 && matches!(self.expected, Expected::RequestLine)
    }

    pub fn scan(&mut self, mut bytes: &mut [u8]) {
        while self.is_active() && !bytes.is_empty() {
            self.framing.is_after_head.store(false, Relaxed);
            let skipped = bytes.len().min(usize::try_from(self.to_skip).unwrap_or(usize::MAX));
            self.to_skip -= skipped as u64;
            bytes = &mut bytes[skipped..];

            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return self.extend_line(bytes) };
            self.extend_line(&mut bytes[..end]);
            self.expected = self.after_line();
            self.line.clear();
            bytes = &mut bytes[end + 1..];
        }
    }

    fn extend_line(&mut self, piece: &mut [u8]) {
        let start = self.line.len();
        self.line.extend_from_slice(&piece[..piece.len().min(BUFFER_BYTES - start)]);
        if !matches!(self.expected, Expected::RequestLine) || self.switching > self.framing.answered.load(Relaxed) {
            return;
        }

        let Some(method_end) = self.line.iter().position(|byte| *byte == b' ') else { return };
        for byte in piece[method_end.saturating_sub(start)..].iter_mut().filter(|byte| target::is_unusual(**byte)) {
            *byte = target::MASK;
            self.is_masked = true;
        }
    }

    fn after_line(&mut self) -> Expected {
        let line = self.line.trim_ascii_end();
        match self.expected {
            Expected::RequestLine | Expected::Trailer if line.is_empty() => Expected::RequestLine,
            Expected::RequestLine => {
                if line == b"PRI * HTTP/2.0" {
                    self.framing.end();
                }
                self.requests += 1;
                if line.starts_with(b"CONNECT ") {
                    self.switching = self.requests;
                }
                if std::mem::take(&mut self.is_masked) {
                    let target = line.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
                    self.framing.targets.lock().insert(self.requests, target.to_vec());
                }
                Expected::Header { length: None, is_chunked: false }
            }
            Expected::Header { length, is_chunked } if !line.is_empty() => {
                if value_of(line, b"upgrade:").is_some() {
                    self.switching = self.requests;
                }
                Expected::Header {
                    length: value_of(line, b"content-length:").map(|value| number(value, 10)).or(length),
                    is_chunked: is_chunked || value_of(line, b"transfer-encoding:").is_some(),
                }
            }
            Expected::Header { length, is_chunked } => {
                self.framing.is_after_head.store(true, Relaxed);
                if !is_chunked {
                    self.to_skip = length.unwrap_or(0);
                    return Expected::RequestLine;
                }
                if length.is_some() {
                    self.framing.ambiguous.get_or_init(|| self.requests);
                }
                Expected::ChunkSize
            }
            Expected::ChunkSize => match number(line, 16) {
                0 => Expected::Trailer,
                size => {
                    self.to_skip = size.saturating_add("\r\n".len() as u64);
                    Expected::ChunkSize
                }
            },
            Expected::Trailer => Expected::Trailer,
        }
    }
}

fn value_of<'l>(line: &'l [u8], name: &[u8]) -> Option<&'l [u8]> {
    let (start, value) = line.split_at_checked(name.len())?;
    start.eq_ignore_ascii_case(name).then(|| value.trim_ascii_start())
}

/// The number with which a text begins.
fn number(text: &[u8], radix: u32) -> u64 {
    let digits = text.iter().map_while(|byte| char::from(*byte).to_digit(radix));
    digits.fold(0, |number: u64, digit| number.saturating_mul(radix.into()).saturating_add(digit.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: &str = "POST / HTTP/1.1\r\nContent-Length: 5\r\nTRANSFER-ENCODING:chunked\r\n\r\n0\r\n\r\n";

    #[test]
    fn only_targets_are_masked() {
        let padding = " ".repeat(100);
        for (start, expected) in [
            (String::new(), "`GET /_a_"),
            ("GET / HTTP/1.1\nA: <b>\n\n".into(), "`GET /_a_"),
            (format!("PUT / HTTP/1.1\nContent-Length:{padding}9\n\n"), "`GET /<a>"),
            ("CONNECT db:1 HTTP/1.1\n\n".into(), "`GET /<a>"),
            ("GET / HTTP/1.1\nUpgrade: other\n\n".into(), "`GET /<a>"),
        ] {
            for size in 1..200 {
                let mut bytes = format!("{start}`GET /<a>").into_bytes();
                let mut scanner = Scanner::default();
                bytes.chunks_mut(size).for_each(|piece| scanner.scan(piece));
                assert_eq!(String::from_utf8_lossy(&bytes), format!("{start}{expected}"), "in pieces of {size}");
            }
        }
    }

    #[test]
    fn heads_are_told_from_bodies_however_the_bytes_arrive() {
        let length = BOTH.len();
        let sized = format!("PUT / HTTP/1.1\r\ncontent-length: {length}\r\n\r\n{BOTH}");
        let chunked =
            format!("PUT / HTTP/1.1\nTransfer-Encoding: chunked\n\n{length:x};a\r\n{BOTH}\r\n0\r\nA: b\r\n\r\n");
        for (bytes, expected) in [
            (BOTH.to_owned(), Some(1)),
            (format!("{sized}{chunked}"), None),
            (format!("{sized}\r\n{chunked}GET / HTTP/1.1\r\n\r\n{BOTH}"), Some(4)),
            (format!("PRI * HTTP/2.0\r\n\r\n{BOTH}"), None),
        ] {
            for size in 1..=bytes.len() {
                let mut scanner = Scanner::default();
                bytes.clone().into_bytes().chunks_mut(size).for_each(|piece| scanner.scan(piece));
                assert_eq!(scanner.framing.ambiguous.get().copied(), expected, "{bytes:?} in pieces of {size}");
            }
        }
    }
}
