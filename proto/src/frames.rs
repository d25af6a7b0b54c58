//! A file format for states: length-prefixed records with a checksum, used by several kinds of files.
//!
//! Integers are little-endian:
//!
//! | bytes | content |
//! |---|---|
//! | 8 | the magic of the format |
//! | 4 | the format version |
//! | frames | a length (4 bytes) and that many bytes each. The first frame is the header, defined by the kind of file; every other frame is a record |
//! | 4 | a length of 0, which marks the end |
//! | 4 | CRC-32 of everything before |
//!
//! Other data may follow if the reader expects that ([`Frames::open_beginning`]).
//!
//! A reader does not panic on any input and holds at most one frame in memory. Do not use any
//! record before the last one has been read: only then has the checksum been verified.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes, BytesMut};
use crc32fast::Hasher;
use lictor_registry::state::Record;

use crate::{decode_record, encode_record};

/// The largest frame, in bytes. A larger length is treated as damage.
pub const MAX_FRAME_BYTES: u32 = 16 << 20;
/// The size of the magic and the version, in bytes.
const BEGINNING_BYTES: usize = 12;
/// The size of a length, in bytes.
const LENGTH_BYTES: usize = 4;
/// The size of the checksum, in bytes.
const CHECKSUM_BYTES: usize = 4;
/// The size of the pieces in which a file is read.
const PIECE_BYTES: usize = 64 << 10;

/// The kind of file, as stated by its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    pub magic: [u8; 8],
    /// The version that this build reads and writes.
    pub version: u32,
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error(transparent)]
    Io(io::Error),
    /// The file ends too early.
    #[error("truncated")]
    Truncated,
    /// The file has another magic.
    #[error("invalid beginning")]
    Foreign,
    /// The file has another format version.
    #[error("unsupported format {found} (supported: {read})")]
    Version {
        /// The version of the file.
        found: u32,
        /// The version of this build.
        read: u32,
    },
    /// The file's contents have been damaged.
    #[error("{0}")]
    Damaged(String),
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Truncated } else { Self::Io(error) }
    }
}

/// Writes the header and the records, in the order that a loader expects.
///
/// # Errors
/// If `output` fails, or a frame is empty or larger than [`MAX_FRAME_BYTES`].
pub fn write(
    output: impl Write,
    format: Format,
    header: &[u8],
    records: impl Iterator<Item = Record>,
) -> io::Result<()> {
    let mut frames = FrameWriter::begin(output, format, header)?;
    for record in records {
        frames.push(&encode_record(&record))?;
    }
    frames.finish()
}

/// Writes a file frame by frame.
pub struct FrameWriter<W> {
    output: W,
    crc: Hasher,
}

impl<W: Write> FrameWriter<W> {
    /// Writes the magic, the version and the header.
    ///
    /// # Errors
    /// If `output` fails, or the header is empty or larger than [`MAX_FRAME_BYTES`].
    pub fn begin(output: W, format: Format, header: &[u8]) -> io::Result<Self> {
        let mut frames = Self { output, crc: Hasher::new() };
        frames.put(&format.magic)?;
        frames.put(&format.version.to_le_bytes())?;
        frames.push(header)?;
        Ok(frames)
    }

    /// Writes a record that [`encode_record`] has encoded.
    ///
    /// # Errors
    /// As [`FrameWriter::begin`].
    pub fn push(&mut self, record: &[u8]) -> io::Result<()> {
        let length = u32::try_from(record.len()).ok().filter(|length| (1..=MAX_FRAME_BYTES).contains(length));
        let length = length.ok_or_else(|| io::Error::other(format!("a record of {} bytes", record.len())))?;
        self.put(&length.to_le_bytes())?;
        self.put(record)
    }

    /// Writes the end of the file.
    pub fn finish(&mut self) -> io::Result<()> {
        self.put(&0_u32.to_le_bytes())?;
        let crc = self.crc.clone().finalize();
        self.output.write_all(&crc.to_le_bytes())?;
        self.output.flush()
    }

    pub fn output(&mut self) -> &mut W {
        &mut self.output
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.crc.update(bytes);
        self.output.write_all(bytes)
    }
}

/// Reads a file.
pub struct Frames<R> {
    input: R,
    decoder: FrameDecoder,
}

impl<R: Read> Frames<R> {
    /// Reads the magic, the version and the header.
    pub fn open(input: R, format: Format) -> Result<Self, FrameError> {
        Self::begin(input, FrameDecoder::new(format))
    }

    /// As [`Frames::open`], for a file that may go on after the checksum.
    pub fn open_beginning(input: R, format: Format) -> Result<Self, FrameError> {
        Self::begin(input, FrameDecoder { may_have_more: true, ..FrameDecoder::new(format) })
    }

    /// The bytes after the checksum. The last record must have been read.
    pub fn into_rest(mut self) -> io::Result<Vec<u8>> {
        let mut rest = self.decoder.buffer.to_vec();
        self.input.read_to_end(&mut rest)?;
        Ok(rest)
    }

    fn begin(input: R, decoder: FrameDecoder) -> Result<Self, FrameError> {
        let mut frames = Self { input, decoder };
        while frames.decoder.header()?.is_none() {
            frames.read_piece()?;
        }
        Ok(frames)
    }

    /// The header's bytes.
    pub fn header(&self) -> &[u8] {
        &self.decoder.header
    }

    /// The next record and the length of its frame in bytes. `None` after the last one, when
    /// the checksum has been verified.
    pub fn next_sized(&mut self) -> Result<Option<(Record, usize)>, FrameError> {
        self.next_frame()?.map(|frame| sized_record(&frame)).transpose()
    }

    /// The bytes of the next record, as [`Frames::next_sized`].
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(Some(frame));
            }
            if self.decoder.is_complete() {
                let is_valid_end = self.decoder.may_have_more || self.input.read(&mut [0])? == 0;
                return if is_valid_end { Ok(None) } else { Err(after_end()) };
            }
            self.read_piece()?;
        }
    }

    /// The next record.
    pub fn next_record(&mut self) -> Result<Option<Record>, FrameError> {
        Ok(self.next_sized()?.map(|(record, _)| record))
    }

    fn read_piece(&mut self) -> Result<(), FrameError> {
        let buffer = &mut self.decoder.buffer;
        let before = buffer.len();
        buffer.resize(before + PIECE_BYTES, 0);
        let read = self.input.read(&mut buffer[before..]);
        buffer.truncate(before + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => Err(FrameError::Truncated),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Decodes a file that arrives in pieces.
pub struct FrameDecoder {
    format: Format,
    /// Received bytes that still have to be decoded.
    buffer: BytesMut,
    crc: Hasher,
    header: Bytes,
    stage: Stage,
    /// Whether other data may follow the checksum.
    may_have_more: bool,
}

/// What a decoder expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Beginning,
    Header,
    Records,
    Checksum,
    End,
}

impl FrameDecoder {
    /// Expects the beginning of a file.
    pub fn new(format: Format) -> Self {
        Self {
            format,
            buffer: BytesMut::new(),
            crc: Hasher::new(),
            header: Bytes::new(),
            stage: Stage::Beginning,
            may_have_more: false,
        }
    }

    /// Adds the next piece. Take all available records before adding another one.
    pub fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// The header; `None` if more pieces are needed.
    pub fn header(&mut self) -> Result<Option<&[u8]>, FrameError> {
        if self.stage == Stage::Beginning {
            let Some(head) = self.take(BEGINNING_BYTES) else { return Ok(None) };
            let (magic, version) = head.split_at(self.format.magic.len());
            if magic != self.format.magic {
                return Err(FrameError::Foreign);
            }
            let found = read_u32(version);
            if found != self.format.version {
                return Err(FrameError::Version { found, read: self.format.version });
            }
            self.stage = Stage::Header;
        }
        if self.stage == Stage::Header {
            let Some(header) = self.frame()? else { return Ok(None) };
            if header.is_empty() {
                return Err(FrameError::Damaged("missing header".into()));
            }
            self.header = header;
            self.stage = Stage::Records;
        }
        Ok(Some(&self.header))
    }

    /// The next record and the length of its frame in bytes. `None` if more pieces are needed, or after the last one.
    pub fn next_sized(&mut self) -> Result<Option<(Record, usize)>, FrameError> {
        self.next_frame()?.map(|frame| sized_record(&frame)).transpose()
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        if self.header()?.is_none() {
            return Ok(None);
        }
        if self.stage == Stage::Records {
            let Some(frame) = self.frame()? else { return Ok(None) };
            if !frame.is_empty() {
                return Ok(Some(frame));
            }
            self.stage = Stage::Checksum;
        }
        if self.stage == Stage::Checksum {
            let computed = self.crc.clone().finalize();
            let Some(sum) = self.take(CHECKSUM_BYTES) else { return Ok(None) };
            if read_u32(&sum) != computed {
                return Err(FrameError::Damaged("the checksum does not match".into()));
            }
            self.stage = Stage::End;
        }
        if self.buffer.is_empty() || self.may_have_more { Ok(None) } else { Err(after_end()) }
    }

    /// Whether the last record has been taken and the checksum verified.
    pub fn is_complete(&self) -> bool {
        self.stage == Stage::End
    }

    /// The next frame, which is empty at the end; `None` if more pieces are needed.
    fn frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.buffer.get(..LENGTH_BYTES).map(read_u32) else { return Ok(None) };
        if length > MAX_FRAME_BYTES {
            return Err(FrameError::Damaged("invalid record length".into()));
        }
        let mut frame = self.take(LENGTH_BYTES + length as usize);
        if let Some(frame) = &mut frame {
            frame.advance(LENGTH_BYTES);
        }
        Ok(frame)
    }

    /// The next bytes, which become part of the checksum.
    fn take(&mut self, length: usize) -> Option<Bytes> {
        let taken = (self.buffer.len() >= length).then(|| self.buffer.split_to(length).freeze())?;
        self.crc.update(&taken);
        Some(taken)
    }
}

fn sized_record(frame: &Bytes) -> Result<(Record, usize), FrameError> {
    let record = decode_record(frame).map_err(|error| FrameError::Damaged(error.to_string()))?;
    Ok((record, frame.len()))
}

fn after_end() -> FrameError {
    FrameError::Damaged("data after the end".into())
}

/// An integer from its first four bytes.
fn read_u32(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes))
}
