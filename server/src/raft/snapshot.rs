//! Snapshots of the state, as servers send them to each other.
//!
//! The format is that of `lictor_proto::frames` with the magic `LICTSNAP`. The header is the log ID and the membership.
//! The sender reads the records from its database (`store`). The receiver decodes them as they arrive, and writes keys and the
//! timeline straight to its database, since there may be millions. All of it takes effect together, once the checksum
//! at the end has been verified.

use std::io::{self, Read, Write};

use lictor_proto::frames::{Format, FrameDecoder, FrameError, FrameWriter};
use lictor_registry::state::{Loader, Record};

use super::{
    SnapshotMeta, TypeConfig, format,
    store::{IncomingKeys, Stored, StoredSnapshot},
};

const FORMAT: Format = Format { magic: *b"LICTSNAP", version: 1 };
/// The largest snapshot that a server accepts from a leader, in bytes.
const MAX_SNAPSHOT_BYTES: u64 = 8 << 30;
/// The size of the pieces in which a file is read.
const PIECE_BYTES: usize = 256 << 10;

/// A snapshot as openraft passes it around.
pub(super) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// The content of a snapshot.
pub(super) enum SnapshotData {
    /// In this server's database, to be sent.
    Stored(StoredSnapshot),
    /// Received from the leader, to be installed.
    Received(Box<Received>),
}

/// A received snapshot.
pub(super) struct Received {
    /// The state, without its keys if those are in `keys`.
    pub stored: Stored,
    /// The keys, written to the database but not committed.
    pub keys: Option<IncomingKeys>,
}

impl SnapshotData {
    pub fn load(self) -> Result<Received, SnapshotError> {
        match self {
            Self::Stored(snapshot) => Ok(Received { stored: read(snapshot.read())?, keys: None }),
            Self::Received(received) => Ok(*received),
        }
    }
}

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotError {
    /// Its contents have been damaged.
    #[error("the snapshot is damaged ({0})")]
    Damaged(String),
    /// It exceeds the size limit.
    #[error("the snapshot exceeds the limit of {MAX_SNAPSHOT_BYTES} bytes")]
    TooLarge,
    /// It cannot be read.
    #[error(transparent)]
    Io(io::Error),
}

impl From<FrameError> for SnapshotError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Io(error),
            error => Self::Damaged(error.to_string()),
        }
    }
}

/// Writes the beginning of a snapshot. The records follow.
pub(super) fn begin<W: Write>(output: W, meta: &SnapshotMeta) -> io::Result<FrameWriter<W>> {
    let header = postcard::to_vec(&format::SnapshotMeta::from(meta)).map_err(io::Error::other)?;
    FrameWriter::begin(output, FORMAT, &header)
}

/// Reads a complete snapshot.
pub(super) fn read(mut input: impl Read) -> Result<Stored, SnapshotError> {
    let mut receiver = SnapshotReceiver::new(None);
    let mut piece = Vec::new();
    while input.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece).map_err(SnapshotError::Io)? > 0 {
        receiver.push(&piece)?;
        piece.clear();
    }
    Ok(receiver.finish()?.stored)
}

/// Decodes a snapshot that arrives in pieces.
pub(super) struct SnapshotReceiver {
    decoder: FrameDecoder,
    loader: Loader,
    keys: Option<IncomingKeys>,
    bytes: u64,
}

impl SnapshotReceiver {
    /// Expects the beginning of a snapshot. Without `keys`, all keys are loaded into memory.
    pub fn new(keys: Option<IncomingKeys>) -> Self {
        Self { decoder: FrameDecoder::new(FORMAT), loader: Loader::default(), keys, bytes: 0 }
    }

    /// Decodes the next piece.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), SnapshotError> {
        self.bytes += piece.len() as u64;
        if self.bytes > MAX_SNAPSHOT_BYTES {
            return Err(SnapshotError::TooLarge);
        }
        self.decoder.push(piece);
        let mut keys = Vec::new();
        while let Some((record, _)) = self.decoder.next_sized()? {
            match (record, &mut self.keys) {
                (Record::Key(row), Some(_)) => keys.push(row),
                (Record::Timeline(block), Some(incoming)) => {
                    incoming.write_block(block).map_err(|error| SnapshotError::Io(error.into()))?;
                }
                (record, _) => self.loader.push(record),
            }
        }
        let written = self.keys.as_mut().map_or(Ok(()), |incoming| incoming.write(keys));
        written.map_err(|error| SnapshotError::Io(error.into()))
    }

    /// Returns the state, if the snapshot is complete.
    pub fn finish(mut self) -> Result<Received, SnapshotError> {
        if !self.decoder.is_complete() {
            return Err(FrameError::Truncated.into());
        }
        let header = self.decoder.header()?.unwrap_or_default();
        let header: format::SnapshotMeta =
            postcard::from_bytes(header).map_err(|error| SnapshotError::Damaged(format!("invalid header: {error}")))?;
        let meta = SnapshotMeta::from(header);
        let state = self.loader.finish_at(meta.last_log_id.map_or(0, |id| id.index));
        Ok(Received { stored: Stored { meta, state }, keys: self.keys })
    }
}
