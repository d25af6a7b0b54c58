//! The format of a segment: one frame with a checksum per commit, which contains records.
//!
//! ```text
//! segment   magic "LICTLOG1", salt u64, frames, zeros
//! frame     mark u32 (from the salt), length of the body u32, sequence u64, CRC-32 u32, body, zeros to a multiple of 8
//! body      records: kind u8, length u32, content
//! ```
//!
//! Integers are little-endian. The checksum covers the segment's random salt, the length, the
//! sequence and the body. The sequence grows by one per frame, across segments.
//!
//! A frame is written only after the previous one is complete. An incomplete frame is therefore the
//! last, unacknowledged commit of an interrupted process, *if* no valid frame follows. Otherwise it
//! is damage to acknowledged data, which [`Frames`] reports. The salt keeps a client from storing a
//! value that looks like a following frame, or like a million frame headers that take hours to check.

/// The first bytes of a segment.
const MAGIC: &[u8; 8] = b"LICTLOG1";
/// The size of a segment's header, in bytes.
pub(super) const SEGMENT_HEAD: usize = MAGIC.len() + size_of::<u64>();
/// The size of a frame's header, in bytes.
const FRAME_HEAD: usize = 20;
/// Frames begin at multiples of this many bytes.
const ALIGNMENT: usize = 8;
/// The size of a record's header, in bytes.
const RECORD_HEAD: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// A log index (u64), followed by the entry.
    Entry = 1,
    Vote = 2,
    /// The commit index.
    Committed = 3,
    /// The entries from this log index (u64) to the end were removed.
    Truncated = 4,
    /// The entries up to and including this log ID were removed.
    Purged = 5,
}

impl RecordKind {
    fn of(number: u8) -> Option<Self> {
        [Self::Entry, Self::Vote, Self::Committed, Self::Truncated, Self::Purged]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }
}

/// The header of a segment.
pub(super) fn segment_head(salt: u64) -> [u8; SEGMENT_HEAD] {
    let mut head = [0; SEGMENT_HEAD];
    head[..MAGIC.len()].copy_from_slice(MAGIC);
    head[MAGIC.len()..].copy_from_slice(&salt.to_le_bytes());
    head
}

/// Starts a frame at the end of `buffer` and returns its offset for [`close`].
pub(super) fn open(buffer: &mut Vec<u8>) -> usize {
    let start = buffer.len();
    buffer.resize(start + FRAME_HEAD, 0);
    start
}

/// Appends a record whose content is appended by `write`. Returns the offset of the content.
pub(super) fn record<E>(
    buffer: &mut Vec<u8>,
    kind: RecordKind,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<usize, E> {
    let head = buffer.len();
    buffer.push(kind as u8);
    buffer.extend_from_slice(&[0; 4]);
    let content = buffer.len();
    write(buffer)?;
    // The size of concurrent proposals is limited to far less than 4 GiB.
    let length = u32::try_from(buffer.len() - content).unwrap_or(u32::MAX);
    buffer[head + 1..content].copy_from_slice(&length.to_le_bytes());
    Ok(content)
}

/// Completes the frame that begins at `start`: fills in its header and pads it.
pub(super) fn close(buffer: &mut Vec<u8>, start: usize, salt: u64, sequence: u64) {
    let body = buffer.len() - start - FRAME_HEAD;
    let length = u32::try_from(body).unwrap_or(u32::MAX);
    let (head, body) = buffer[start..].split_at_mut(FRAME_HEAD);
    head[..4].copy_from_slice(&mark(salt));
    head[4..8].copy_from_slice(&length.to_le_bytes());
    head[8..16].copy_from_slice(&sequence.to_le_bytes());
    let checksum = checksum(salt, &head[4..16], body);
    head[16..].copy_from_slice(&checksum.to_le_bytes());
    buffer.resize(start + (buffer.len() - start).next_multiple_of(ALIGNMENT), 0);
}

/// The first bytes of every frame in a segment. The first byte is never zero.
fn mark(salt: u64) -> [u8; 4] {
    let [.., first, second, third, fourth] = salt.to_le_bytes();
    [first | 1, second, third, fourth]
}

fn checksum(salt: u64, head: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(head);
    hasher.update(body);
    hasher.finalize()
}

/// Why a segment cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Damage {
    #[error("not a log segment")]
    Head,
    #[error("damaged commit at byte {at}, followed by valid ones")]
    Frame { at: usize },
    #[error("expected commit {expected} at byte {at}, found {found}")]
    Sequence { at: usize, expected: u64, found: u64 },
    #[error("invalid record at byte {at}")]
    Record { at: usize },
}

/// Iterates over the frames of a segment.
#[derive(Debug)]
pub(super) struct Frames<'a> {
    segment: &'a [u8],
    salt: u64,
    at: usize,
}

/// A complete frame.
#[derive(Debug)]
pub(super) struct Frame<'a> {
    pub sequence: u64,
    /// The offset of the body in the segment.
    pub base: usize,
    pub body: &'a [u8],
}

#[derive(Debug)]
pub(super) struct Record<'a> {
    pub kind: RecordKind,
    /// The offset of the content in the segment.
    pub offset: usize,
    pub content: &'a [u8],
}

impl<'a> Frames<'a> {
    /// Reads the segment's header.
    pub fn new(segment: &'a [u8]) -> Result<Self, Damage> {
        let rest = segment.strip_prefix(MAGIC).ok_or(Damage::Head)?;
        let salt = rest.first_chunk().ok_or(Damage::Head)?;
        Ok(Self { segment, salt: u64::from_le_bytes(*salt), at: SEGMENT_HEAD })
    }

    /// The offset of the next frame, or of an incomplete one at the end.
    pub fn at(&self) -> usize {
        self.at
    }

    /// The next frame. `None` means that the rest of the segment was never acknowledged.
    pub fn next(&mut self, expected: Option<u64>) -> Result<Option<Frame<'a>>, Damage> {
        let at = self.at;
        match self.frame_at(at) {
            Some(Frame { sequence, .. }) if expected.is_some_and(|expected| expected != sequence) => {
                Err(Damage::Sequence { at, expected: expected.unwrap_or_default(), found: sequence })
            }
            Some(frame) => {
                self.at += (FRAME_HEAD + frame.body.len()).next_multiple_of(ALIGNMENT);
                Ok(Some(frame))
            }
            None if self.has_later_frame() => Err(Damage::Frame { at }),
            None => Ok(None),
        }
    }

    /// Whether a valid frame begins anywhere after the current offset.
    fn has_later_frame(&self) -> bool {
        let mut offsets = (self.at..self.segment.len()).step_by(ALIGNMENT).skip(1);
        offsets.any(|at| self.frame_at(at).is_some())
    }

    /// The valid frame that begins at `at`.
    fn frame_at(&self, at: usize) -> Option<Frame<'a>> {
        let rest = self.segment.get(at..)?;
        let head = rest.first_chunk::<FRAME_HEAD>().filter(|head| head.starts_with(&mark(self.salt)))?;
        let body = rest.get(FRAME_HEAD..)?.get(..u32_at(head, 4) as usize)?;
        let sequence = (u64::from(u32_at(head, 12)) << 32) | u64::from(u32_at(head, 8));
        let is_whole = checksum(self.salt, &head[4..16], body) == u32_at(head, 16);
        is_whole.then_some(Frame { sequence, base: at + FRAME_HEAD, body })
    }
}

impl<'a> Frame<'a> {
    pub fn records(&self) -> impl Iterator<Item = Result<Record<'a>, Damage>> + use<'a> {
        records(self.base, self.body)
    }
}

fn records(base: usize, body: &[u8]) -> impl Iterator<Item = Result<Record<'_>, Damage>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let rest = body.get(at..).filter(|rest| !rest.is_empty())?;
        let damage = Damage::Record { at: base + at };
        let Some(head) = rest.first_chunk::<RECORD_HEAD>() else {
            at = body.len();
            return Some(Err(damage));
        };
        let length = u32_at(head, 1) as usize;
        let content = rest.get(RECORD_HEAD..).and_then(|rest| rest.get(..length));
        let (Some(kind), Some(content)) = (RecordKind::of(head[0]), content) else {
            at = body.len();
            return Some(Err(damage));
        };
        let offset = base + at + RECORD_HEAD;
        at += RECORD_HEAD + length;
        Some(Ok(Record { kind, offset, content }))
    })
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SALT: u64 = 77;

    fn segment(bodies: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = segment_head(SALT).to_vec();
        for (sequence, body) in (10..).zip(bodies) {
            let start = open(&mut bytes);
            let write = |buffer: &mut Vec<u8>| -> Result<(), ()> {
                buffer.extend_from_slice(body);
                Ok(())
            };
            record(&mut bytes, RecordKind::Entry, write).unwrap();
            close(&mut bytes, start, SALT, sequence);
        }
        bytes
    }

    /// Returns the contents of the records and the offset after the last frame, or the damage.
    fn read(bytes: &[u8]) -> Result<(Vec<Vec<u8>>, usize), Damage> {
        let mut frames = Frames::new(bytes)?;
        let mut expected = None;
        let mut found = Vec::new();
        while let Some(frame) = frames.next(expected)? {
            expected = Some(frame.sequence + 1);
            for record in frame.records() {
                let Record { offset, content, .. } = record?;
                assert_eq!(&bytes[offset..offset + content.len()], content);
                found.push(content.to_vec());
            }
        }
        Ok((found, frames.at()))
    }

    #[test]
    fn an_unfinished_end_is_told_from_damage() {
        let bodies = [vec![1; 3], vec![2; 40], vec![3; 9]];
        let whole = segment(&bodies);
        let two = segment(&bodies[..2]);
        // Cut off at every byte of the last frame, with and without the preallocated zeros.
        for end in two.len()..whole.len() {
            for zeros in [0, 100] {
                let mut cut = whole[..end].to_vec();
                cut.resize(end + zeros, 0);
                let expected = if cut.starts_with(&whole) || whole[end..].iter().all(|byte| *byte == 0) && zeros > 0 {
                    3
                } else {
                    2
                };
                let (found, at) = read(&cut).unwrap();
                // The last bytes of a frame may be only padding; the frame is then valid without them.
                assert!(found.len() == expected || found.len() == 3 && at > end - 8, "{end} {zeros}: {found:?}");
            }
        }
        let mut damaged = whole.clone();
        damaged[two.len() - 12] ^= 1;
        let first = segment(&bodies[..1]).len();
        assert_eq!(read(&damaged), Err(Damage::Frame { at: first }));
        assert_eq!(read(&whole[1..]), Err(Damage::Head));
    }

    #[test]
    fn frame_inside_a_value_is_ignored() {
        let mut forged = Vec::new();
        let start = open(&mut forged);
        close(&mut forged, start, 0, 99);
        let mut bytes = segment(&[vec![1; 3], forged]);
        let end = bytes.len();
        bytes[end - 1] ^= 1;
        bytes[end - 30] ^= 1;
        assert_eq!(read(&bytes).unwrap().0, [vec![1; 3]]);
    }

    #[test]
    fn a_missing_frame_is_seen() {
        let all = segment(&[vec![1; 3], vec![2; 3], vec![3; 3]]);
        let one = segment(&[vec![1; 3]]).len();
        let two = segment(&[vec![1; 3], vec![2; 3]]).len();
        let without = [&all[..one], &all[two..]].concat();
        assert_eq!(read(&without), Err(Damage::Sequence { at: one, expected: 11, found: 12 }));
    }

    proptest! {
        #[test]
        fn anything_is_read_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), flip in 0_usize..400) {
            let mut framed = segment(std::slice::from_ref(&bytes));
            prop_assert_eq!(read(&framed).unwrap().0, vec![bytes.clone()]);
            let at = flip % framed.len();
            framed[at] ^= 0x10;
            let padding = at >= SEGMENT_HEAD + FRAME_HEAD + RECORD_HEAD + bytes.len();
            prop_assert!(read(&framed).is_err() || padding || read(&framed).unwrap().0.is_empty());
            let _ = read(&[segment_head(SALT).as_slice(), &bytes].concat());
            for record in records(0, &bytes) {
                let _ = record;
            }
        }
    }
}
