//! Finds HTTP/1 requests with both `Content-Length` and `Transfer-Encoding`, which may hide a second request from an
//! earlier hop (RFC 9112, section 6.3).
//!
//! hyper refuses all other ambiguous requests. In this case it removes the length before the proxy sees it, so this
//! module follows the bytes that hyper reads. It can only cause a refusal: hyper alone decides where a message ends.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// Only this beginning of a line is examined.
const LINE_BYTES: usize = 64;

/// What is known about the requests of a connection.
#[derive(Default)]
pub(crate) struct Framing {
    /// The number of the ambiguous request, from 1. hyper closes the connection after it.
    ambiguous: OnceLock<u64>,
    has_ended: AtomicBool,
}

impl Framing {
    pub fn is_ambiguous(&self, request: u64) -> bool {
        self.ambiguous.get() == Some(&request)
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
    line: Vec<u8>,
}

impl Scanner {
    pub fn new(framing: Arc<Framing>) -> Self {
        Self { framing, ..Self::default() }
    }

    /// Whether the connection still has HTTP/1.
    pub fn is_active(&self) -> bool {
        !self.framing.has_ended.load(Relaxed)
    }

    pub fn scan(&mut self, mut bytes: &[u8]) {
        while self.is_active() {
            let skipped = bytes.len().min(usize::try_from(self.to_skip).unwrap_or(usize::MAX));
            self.to_skip -= skipped as u64;
            bytes = &bytes[skipped..];

            let end = bytes.iter().position(|byte| *byte == b'\n');
            let kept = end.unwrap_or(bytes.len()).min(LINE_BYTES - self.line.len());
            self.line.extend_from_slice(&bytes[..kept]);
            let Some(end) = end else { return };

            self.expected = self.after_line();
            self.line.clear();
            bytes = &bytes[end + 1..];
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
                Expected::Header { length: None, is_chunked: false }
            }
            Expected::Header { length, is_chunked } if !line.is_empty() => Expected::Header {
                length: value_of(line, b"content-length:").map(|value| number(value, 10)).or(length),
                is_chunked: is_chunked || value_of(line, b"transfer-encoding:").is_some(),
            },
            Expected::Header { length, is_chunked: false } => {
                self.to_skip = length.unwrap_or(0);
                Expected::RequestLine
            }
            Expected::Header { length, is_chunked: true } => {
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
                bytes.as_bytes().chunks(size).for_each(|piece| scanner.scan(piece));
                assert_eq!(scanner.framing.ambiguous.get().copied(), expected, "{bytes:?} in pieces of {size}");
            }
        }
    }
}
