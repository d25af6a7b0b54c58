//! The layout of a message (RFC 1035, section 4.1), for the code that reads packets without parsing them.

/// The length of the header, and so the offset of the question.
pub(crate) const HEADER_BYTES: usize = 12;
/// The length of the type and the class, which follow the name of a question.
pub(crate) const TYPE_AND_CLASS_BYTES: usize = 4;

/// The offset after the name of the first question; `None` if the name is compressed or incomplete.
#[inline]
pub(crate) fn question_name_end(packet: &[u8]) -> Option<usize> {
    let mut offset = HEADER_BYTES;
    loop {
        match *packet.get(offset)? {
            0 => return Some(offset + 1),
            length @ 1..=63 => offset += 1 + usize::from(length),
            _ => return None,
        }
    }
}
