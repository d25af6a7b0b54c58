//! The on-disk log: append-only segments and an in-memory index of the entries in them.
//!
//! A commit appends one frame (see `frame`) to the newest segment and syncs it. It rewrites no pages and reads
//! nothing. The metadata (vote, commit index, last purged entry) and the removal of entries are records like the
//! entries themselves and apply in order. Every segment begins with a frame that repeats the metadata, so an old
//! segment can be deleted once its entries are purged. A segment grows by [`GROWTH`] zero bytes at a time, so most
//! syncs do not have to update the file size.
//!
//! The log does not use redb, which read pages, rewrote ten of them with two checksums each, and took 0.37 ms of CPU
//! time for each commit. Appending one frame with one sync takes 0.15 ms.
//!
//! Opening reads all segments. An incomplete frame at the end was never acknowledged and is cut off. Any
//! other damage, a missing segment or a gap is an error that names the file. The last segment is synced,
//! because a killed process may have left complete but unsynced frames; new frames go to a new segment.
//!
//! The index takes 16 bytes of memory per entry. One thread writes. Readers look up positions
//! and read the files themselves.

use std::{collections::VecDeque, io, ops::Range, sync::Arc};

use openraft::entry::RaftEntry;
use parking_lot::Mutex;
use serde::Serialize;

use super::{
    LogId, LogOperation, Vote, decode,
    disk::{Disk, Segment},
    frame::{self, Frames, Record, RecordKind},
};
use crate::raft::{Entry, data_dir::DAMAGE_REMEDY, format};

/// A segment of at least this many bytes is followed by a new one.
pub(super) const SEGMENT_BYTES: u64 = 8 << 20;
/// The unit in which segments are preallocated with zeros, in bytes.
const GROWTH: u64 = 256 << 10;
/// The write buffer shrinks to this size after a commit.
const RETAINED_BUFFER_BYTES: usize = 1 << 20;
/// A purge leaves the index room for this many entries.
const RETAINED_LOCATIONS: usize = 1 << 16;

#[derive(Clone, Debug, Default)]
pub(super) struct LogMetadata {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
}

/// The journal's write handle.
#[derive(Debug)]
pub(super) struct Journal {
    disk: Arc<dyn Disk>,
    entry_index: Arc<Mutex<EntryIndex>>,
    metadata: LogMetadata,
    /// The sequence number of the next frame.
    sequence: u64,
    newest: ActiveSegment,
    buffer: Vec<u8>,
}

/// The segment that is being written.
#[derive(Debug)]
struct ActiveSegment {
    number: u64,
    salt: u64,
    /// The offset of the next frame.
    end: u64,
    /// The size of the file, including preallocated zeros.
    size: u64,
}

/// Finds and reads entries. Clones share the same index.
#[derive(Clone, Debug)]
pub(super) struct JournalReader(Arc<Mutex<EntryIndex>>);

#[derive(Debug, Default)]
struct EntryIndex {
    segments: VecDeque<SegmentInfo>,
    first: u64,
    entries: VecDeque<EntryLocation>,
    /// The sum of their lengths.
    bytes: u64,
}

/// A segment and the highest entry index ever written to it.
#[derive(Debug)]
struct SegmentInfo {
    number: u64,
    segment: Arc<dyn Segment>,
    highest: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct EntryLocation {
    segment: u64,
    offset: u32,
    length: u32,
}

/// A change to the index, applied once its frame is durable.
enum IndexChange {
    Entry { index: u64, offset: usize, length: usize },
    Truncated(u64),
    Purged(u64),
}

impl Journal {
    /// Opens the journal and recovers the metadata and the index.
    ///
    /// # Errors
    /// If it cannot be read or written, or is damaged.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Self> {
        let mut recovery =
            Recovery { entry_index: EntryIndex::default(), metadata: LogMetadata::default(), sequence: None };
        let numbers = disk.numbers()?;
        for (position, number) in numbers.iter().enumerate() {
            if position > 0 && numbers[position - 1] + 1 != *number {
                return Err(damaged(&*disk, *number - 1, "missing"));
            }
            recovery.read(&*disk, *number, position + 1 == numbers.len())?;
        }

        let Recovery { entry_index, metadata, sequence } = recovery;
        let number = entry_index.segments.back().map_or(0, |last| last.number + 1);
        let due = metadata.purged.map_or(0, |id| id.index() + 1);
        if !entry_index.entries.is_empty() && entry_index.first > due {
            let oldest = entry_index.segments.front().map_or(0, |oldest| oldest.number);
            return Err(damaged(&*disk, oldest, format!("the entries before {} are missing", entry_index.first)));
        }

        let mut journal = Self {
            newest: ActiveSegment { number, salt: 0, end: 0, size: 0 },
            entry_index: Arc::new(Mutex::new(entry_index)),
            disk,
            metadata,
            sequence: sequence.map_or(0, |last| last + 1),
            buffer: Vec::new(),
        };
        journal.begin_segment(number)?;
        journal.flush(Vec::new())?;
        Ok(journal)
    }

    /// The durable metadata.
    pub fn metadata(&self) -> &LogMetadata {
        &self.metadata
    }

    /// The ID of the last entry. If there are no entries, the last purged ID.
    pub fn last(&self) -> io::Result<Option<LogId>> {
        let entry_index = self.entry_index.lock();
        match entry_index.entries.back() {
            Some(location) => Ok(Some(entry_index.read_entry(*location)?.log_id())),
            None => Ok(self.metadata.purged),
        }
    }

    pub fn reader(&self) -> JournalReader {
        JournalReader(self.entry_index.clone())
    }

    /// Writes one commit, durable on return. After an error the journal must not be used for writing again.
    pub fn commit<'a>(
        &mut self,
        operations: impl Iterator<Item = &'a LogOperation>,
        committed: Option<LogId>,
    ) -> io::Result<()> {
        if self.newest.end >= SEGMENT_BYTES {
            self.begin_segment(self.newest.number + 1)?;
        }

        let start = frame::open(&mut self.buffer);
        let mut changes = Vec::new();
        for operation in operations {
            self.record(operation, &mut changes)?;
        }
        if committed.is_some() {
            self.metadata.committed = committed;
            encode(&mut self.buffer, RecordKind::Committed, &committed.map(format::LogId::from))?;
        }
        frame::close(&mut self.buffer, start, self.newest.salt, self.sequence);
        self.sequence += 1;

        self.flush(changes)?;
        self.remove_purged_segment().map(drop)
    }

    fn record(&mut self, operation: &LogOperation, changes: &mut Vec<IndexChange>) -> io::Result<()> {
        let buffer = &mut self.buffer;
        match operation {
            LogOperation::Append(entries) => {
                for entry in entries {
                    let index = entry.index();
                    let offset = frame::record(buffer, RecordKind::Entry, |buffer| {
                        buffer.extend_from_slice(&index.to_le_bytes());
                        serialize(buffer, &format::Entry::from(entry.clone()))
                    })?;
                    changes.push(IndexChange::Entry { index, offset, length: buffer.len() - offset });
                }
            }
            LogOperation::Vote(vote) => {
                self.metadata.vote = Some(*vote);
                encode(buffer, RecordKind::Vote, &self.metadata.vote.map(format::Vote::from))?;
            }
            LogOperation::Truncate(from) => {
                frame::record(buffer, RecordKind::Truncated, |buffer| {
                    buffer.extend_from_slice(&from.to_le_bytes());
                    Ok::<_, io::Error>(())
                })?;
                changes.push(IndexChange::Truncated(*from));
            }
            LogOperation::Purge(upto) => {
                self.metadata.purged = self.metadata.purged.max(Some(*upto));
                encode(buffer, RecordKind::Purged, &self.metadata.purged.map(format::LogId::from))?;
                changes.push(IndexChange::Purged(upto.index()));
            }
            LogOperation::Nothing => {}
        }
        Ok(())
    }

    /// Starts a new segment: puts its header and a frame with all metadata into the buffer, which must be empty.
    fn begin_segment(&mut self, number: u64) -> io::Result<()> {
        let segment = self.disk.create(number)?;
        let salt = rand::random();
        self.newest = ActiveSegment { number, salt, end: 0, size: 0 };
        self.entry_index.lock().segments.push_back(SegmentInfo { number, segment, highest: None });

        self.buffer.extend_from_slice(&frame::segment_head(salt));
        let start = frame::open(&mut self.buffer);
        encode(&mut self.buffer, RecordKind::Vote, &self.metadata.vote.map(format::Vote::from))?;
        encode(&mut self.buffer, RecordKind::Committed, &self.metadata.committed.map(format::LogId::from))?;
        encode(&mut self.buffer, RecordKind::Purged, &self.metadata.purged.map(format::LogId::from))?;
        frame::close(&mut self.buffer, start, salt, self.sequence);
        self.sequence += 1;
        Ok(())
    }

    /// Writes and syncs the buffer, then makes its entries visible to readers.
    fn flush(&mut self, changes: Vec<IndexChange>) -> io::Result<()> {
        let written = self.buffer.len();
        let is_new = self.newest.size == 0;
        let end = self.newest.end + written as u64;
        if end > self.newest.size {
            self.newest.size = end.next_multiple_of(GROWTH);
            let missing = usize::try_from(self.newest.size - self.newest.end).map_err(io::Error::other)?;
            self.buffer.resize(missing, 0);
        }

        let segment = self.entry_index.lock().newest()?;
        segment.write_at(self.newest.end, &self.buffer)?;
        segment.sync()?;
        if is_new {
            self.disk.sync_names()?;
        }

        let base = std::mem::replace(&mut self.newest.end, end);
        self.buffer.clear();
        self.buffer.shrink_to(RETAINED_BUFFER_BYTES);
        self.entry_index.lock().apply(self.newest.number, base, changes)
    }

    /// Deletes the oldest segment if all its entries are purged, which is durable by now. Each
    /// commit deletes one segment at most: after a snapshot there may be many, and the callers
    /// of this commit would wait for all deletions. Returns whether there was one.
    pub fn remove_purged_segment(&mut self) -> io::Result<bool> {
        let upto = self.metadata.purged.map(|id| id.index());
        let purged = self
            .entry_index
            .lock()
            .segments
            .pop_front_if(|info| info.number != self.newest.number && info.highest <= upto);
        let Some(purged) = purged else { return Ok(false) };
        self.disk.remove(purged.number)?;
        // Sync after each deletion, so that a power loss cannot bring back segments with a gap between them.
        self.disk.sync_names()?;
        Ok(true)
    }
}

/// The state recovered so far.
struct Recovery {
    entry_index: EntryIndex,
    metadata: LogMetadata,
    /// The sequence number of the last frame.
    sequence: Option<u64>,
}

impl Recovery {
    fn read(&mut self, disk: &dyn Disk, number: u64, is_last: bool) -> io::Result<()> {
        let segment = disk.open(number)?;
        let mut bytes = vec![0; usize::try_from(segment.size()?).map_err(io::Error::other)?];
        segment.read_at(0, &mut bytes)?;
        let mut frames = match Frames::new(&bytes) {
            Ok(frames) => frames,
            // The header was never written, so the segment contains no acknowledged commit.
            Err(_) if is_last && bytes.iter().take(frame::SEGMENT_HEAD).all(|byte| *byte == 0) => {
                return disk.remove(number).and_then(|()| disk.sync_names());
            }
            Err(error) => return Err(damaged(disk, number, error)),
        };

        self.entry_index.segments.push_back(SegmentInfo { number, segment: segment.clone(), highest: None });
        let expected = |sequence: Option<u64>| sequence.map(|last| last + 1);
        while let Some(frame) = frames.next(expected(self.sequence)).map_err(|error| damaged(disk, number, error))? {
            self.sequence = Some(frame.sequence);
            let mut changes = Vec::new();
            for record in frame.records() {
                let record = record.map_err(|error| damaged(disk, number, error))?;
                self.replay(record, &mut changes).map_err(|error| damaged(disk, number, error))?;
            }
            self.entry_index.apply(number, 0, changes).map_err(|error| damaged(disk, number, error))?;
        }

        let end = frames.at().min(bytes.len());
        if bytes[end..].iter().any(|byte| *byte != 0) {
            if !is_last {
                return Err(damaged(disk, number, "damaged end, although another segment follows"));
            }
            segment.resize(end as u64)?;
        }
        if is_last {
            // From here on, the recovered frames count as durable.
            segment.sync()?;
        }
        Ok(())
    }

    fn replay(&mut self, record: Record<'_>, changes: &mut Vec<IndexChange>) -> io::Result<()> {
        let Record { kind, offset, content } = record;
        match kind {
            RecordKind::Entry => {
                changes.push(IndexChange::Entry { index: number(content)?, offset, length: content.len() })
            }
            RecordKind::Vote => self.metadata.vote = decode::<Option<format::Vote>>(content)?.map(Into::into),
            RecordKind::Committed => {
                self.metadata.committed = decode::<Option<format::LogId>>(content)?.map(Into::into)
            }
            RecordKind::Truncated => changes.push(IndexChange::Truncated(number(content)?)),
            RecordKind::Purged => {
                self.metadata.purged = decode::<Option<format::LogId>>(content)?.map(Into::into);
                changes.extend(self.metadata.purged.map(|id| IndexChange::Purged(id.index())));
            }
        }
        Ok(())
    }
}

impl EntryIndex {
    fn newest(&self) -> io::Result<Arc<dyn Segment>> {
        let newest = self.segments.back().map(|info| info.segment.clone());
        newest.ok_or_else(|| io::Error::other("the log has no segment"))
    }

    /// Applies the changes of a frame in the newest segment. Offsets are relative to `base`.
    fn apply(&mut self, segment: u64, base: u64, changes: Vec<IndexChange>) -> io::Result<()> {
        for effect in changes {
            match effect {
                IndexChange::Entry { index, offset, length } => {
                    let offset = u32::try_from(base + offset as u64).map_err(io::Error::other)?;
                    let length = u32::try_from(length).map_err(io::Error::other)?;
                    self.push(index, EntryLocation { segment, offset, length })?;
                }
                IndexChange::Truncated(from) => self.truncate(from),
                IndexChange::Purged(upto) => self.purge(upto),
            }
        }
        Ok(())
    }

    fn push(&mut self, index: u64, location: EntryLocation) -> io::Result<()> {
        self.truncate(index);
        if self.entries.is_empty() {
            self.first = index;
        }
        let due = self.first + self.entries.len() as u64;
        if index != due {
            return Err(io::Error::other(format!("expected entry {due}, found {index}")));
        }
        self.entries.push_back(location);
        self.bytes += u64::from(location.length);
        if let Some(info) = self.segments.back_mut() {
            info.highest = info.highest.max(Some(index));
        }
        Ok(())
    }

    fn truncate(&mut self, from: u64) {
        let length = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        for removed in self.entries.drain(length.min(self.entries.len())..) {
            self.bytes -= u64::from(removed.length);
        }
    }

    fn purge(&mut self, upto: u64) {
        while self.first <= upto
            && let Some(removed) = self.entries.pop_front()
        {
            self.first += 1;
            self.bytes -= u64::from(removed.length);
        }
        // The log may have had millions of entries while a server caught up.
        self.entries.shrink_to(RETAINED_LOCATIONS.max(2 * self.entries.len()).next_power_of_two());
    }

    fn segment(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let oldest = self.segments.front().map_or(0, |info| info.number);
        let position = number.checked_sub(oldest).and_then(|position| usize::try_from(position).ok());
        let info = position.and_then(|position| self.segments.get(position));
        info.map(|info| info.segment.clone())
            .ok_or_else(|| io::Error::other(format!("the log has no segment {number}")))
    }

    fn read_entry(&self, location: EntryLocation) -> io::Result<Entry> {
        read(&*self.segment(location.segment)?, location)
    }
}

impl JournalReader {
    /// The newest entry that does not fit into this many bytes together with all later ones.
    pub fn last_beyond(&self, bytes: u64) -> Option<u64> {
        let entry_index = self.0.lock();
        let mut sum = 0;
        let position = entry_index.entries.iter().rposition(|entry| {
            sum += u64::from(entry.length);
            sum > bytes
        })?;
        Some(entry_index.first + position as u64)
    }

    /// The size of the entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        let entry_index = self.0.lock();
        let skipped = usize::try_from((index + 1).saturating_sub(entry_index.first)).unwrap_or(usize::MAX);
        entry_index.entries.iter().skip(skipped).map(|entry| u64::from(entry.length)).sum()
    }

    /// The size of all entries.
    pub fn bytes(&self) -> u64 {
        self.0.lock().bytes
    }

    /// Reads the entries of `range` from the disk, in order, one per iteration. Entries that
    /// are purged during the iteration remain readable.
    ///
    /// # Errors
    /// If the index refers to a missing segment.
    pub fn entries(&self, range: Range<u64>) -> io::Result<impl Iterator<Item = io::Result<Entry>> + use<>> {
        let entry_index = self.0.lock();
        let position = |index: u64| usize::try_from(index.saturating_sub(entry_index.first)).unwrap_or(usize::MAX);
        let end = position(range.end).min(entry_index.entries.len());
        let mut found = Vec::new();
        for location in entry_index.entries.range(position(range.start).min(end)..end) {
            match found.last_mut() {
                Some((number, _, run)) if *number == location.segment => Vec::push(run, *location),
                _ => found.push((location.segment, entry_index.segment(location.segment)?, vec![*location])),
            }
        }
        drop(entry_index);
        Ok(found
            .into_iter()
            .flat_map(|(_, segment, run)| run.into_iter().map(move |location| read(&*segment, location))))
    }
}

fn read(segment: &dyn Segment, location: EntryLocation) -> io::Result<Entry> {
    let mut bytes = vec![0; location.length as usize];
    segment.read_at(u64::from(location.offset), &mut bytes)?;
    decode::<format::Entry>(bytes.get(size_of::<u64>()..).unwrap_or_default()).map(Into::into)
}

fn encode<T: Serialize>(buffer: &mut Vec<u8>, kind: RecordKind, value: &T) -> io::Result<()> {
    frame::record(buffer, kind, |buffer| serialize(buffer, value)).map(drop)
}

fn serialize<T: Serialize>(buffer: &mut Vec<u8>, value: &T) -> io::Result<()> {
    postcard::to_extend(value, buffer).map_err(io::Error::other)
}

fn number(content: &[u8]) -> io::Result<u64> {
    let bytes = content.first_chunk().ok_or_else(|| io::Error::other("truncated record"))?;
    Ok(u64::from_le_bytes(*bytes))
}

fn damaged(disk: &dyn Disk, number: u64, reason: impl std::fmt::Display) -> io::Error {
    let reason = format!("{} is damaged: {reason}; {DAMAGE_REMEDY}", disk.name(number));
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
