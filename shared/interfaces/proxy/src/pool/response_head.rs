//! Follows the head of an HTTP/1 response before hyper reads it. hyper removes a `Content-Length` beside `Transfer-Encoding`, but such a
//! response may hide a second one, which the next client of the connection would get (RFC 9112, section 6.3).

const NAME: &[u8] = b"content-length";
/// Enough for that name with the byte after it, and for a status.
const KEPT_BYTES: usize = NAME.len() + 1;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Expected {
    #[default]
    StatusLine,
    Header,
    HeaderOfInterim,
    Body,
}

/// A new value expects the beginning of a response.
#[derive(Default)]
pub(super) struct ResponseHead {
    pub has_length: bool,
    expected: Expected,
    /// The beginning of the current line.
    line: [u8; KEPT_BYTES],
    kept: usize,
}

impl ResponseHead {
    pub fn scan(&mut self, bytes: &[u8]) {
        let mut pieces = bytes.split_inclusive(|byte| *byte == b'\n');
        while self.expected != Expected::Body
            && let Some(piece) = pieces.next()
        {
            let added = piece.len().min(KEPT_BYTES - self.kept);
            self.line[self.kept..][..added].copy_from_slice(&piece[..added]);
            self.kept += added;
            if piece.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    fn end_line(&mut self) {
        let line = &self.line[..std::mem::take(&mut self.kept)];
        let is_empty = matches!(line, b"\n" | b"\r\n");
        match self.expected {
            Expected::StatusLine if !is_empty => {
                let status = line.get("HTTP/1.1 ".len()..).unwrap_or_default();
                let is_interim = status.starts_with(b"1") && !status.starts_with(b"101");
                self.expected = if is_interim { Expected::HeaderOfInterim } else { Expected::Header };
            }
            Expected::HeaderOfInterim if is_empty => self.expected = Expected::StatusLine,
            Expected::Header if is_empty => self.expected = Expected::Body,
            Expected::Header => {
                if let Some((name, b":" | b" " | b"\t")) = line.split_at_checked(NAME.len()) {
                    self.has_length |= name.eq_ignore_ascii_case(NAME);
                }
            }
            Expected::StatusLine | Expected::HeaderOfInterim | Expected::Body => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_header_of_the_final_response_counts() {
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nA: b\r\nCONTENT-length: 1\r\n\r\n", true),
            ("\nHTTP/1.1 100 Continue\n\nHTTP/1.1 200 OK\nContent-Length : 1\n\n", true),
            ("HTTP/1.1 103 Hints\nContent-Length: 1\n\nHTTP/1.1 200 OK\n\n", false),
            ("HTTP/1.1 200 OK\r\nContent-Length-Hint: 1\r\n\r\nContent-Length: 1\r\n", false),
        ] {
            for size in [1, 7, response.len()] {
                let mut head = ResponseHead::default();
                response.as_bytes().chunks(size).for_each(|piece| head.scan(piece));
                assert_eq!(head.has_length, expected, "{response:?} in pieces of {size}");
            }
        }
    }
}
