//! The on-disk log: append-only segments and an in-memory index of the entries in them.
//!
//! A commit appends one frame (see `frame`) to the newest segment and syncs it. It rewrites no pages and reads
//! nothing. The vote, the marks and the removal of entries are records like the entries themselves and apply in
//! order. Every segment begins with a frame that repeats all marks, so an old segment can be deleted once its entries
//! are purged. A segment grows by [`GROWTH`] zero bytes at a time, so most syncs do not have to update the file size.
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
    disk::{Disk, Segment, locked},
    frame::{self, Frames, Kind},
};
use crate::raft::{Entry, data_dir::DAMAGE_REMEDY, format};

/// A segment of at least this many bytes is followed by a new one.
pub(super) const SEGMENT_BYTES: u64 = 8 << 20;
/// The unit in which segments are preallocated with zeros, in bytes.
const GROWTH: u64 = 256 << 10;
/// The write buffer shrinks to this size after a commit.
const KEPT_BUFFER_BYTES: usize = 1 << 20;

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
    places: Arc<Mutex<EntryIndex>>,
    marks: LogMetadata,
    /// The sequence number of the next frame.
    sequence: u64,
    newest: Newest,
    buffer: Vec<u8>,
}

/// The segment that is being written.
#[derive(Debug)]
struct Newest {
    number: u64,
    salt: u64,
    /// The offset of the next frame.
    end: u64,
    /// The size of the file, including preallocated zeros.
    size: u64,
}

/// Finds and reads entries. Clones share the same index.
#[derive(Clone, Debug)]
pub(super) struct Lookup(Arc<Mutex<EntryIndex>>);

#[derive(Debug, Default)]
struct EntryIndex {
    segments: VecDeque<SegmentInfo>,
    first: u64,
    entries: VecDeque<EntryPosition>,
}

/// A segment and the highest entry index ever written to it.
#[derive(Debug)]
struct SegmentInfo {
    number: u64,
    segment: Arc<dyn Segment>,
    highest: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct EntryPosition {
    segment: u64,
    offset: u32,
    length: u32,
}

/// A change to the index, applied once its frame is durable.
enum Effect {
    Entry { index: u64, offset: usize, length: usize },
    Truncated(u64),
    Purged(u64),
}

impl Journal {
    /// Opens the journal and recovers the marks and the index.
    ///
    /// # Errors
    /// If it cannot be read or written, or is damaged.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Self> {
        let mut recovery = Recovery { places: EntryIndex::default(), marks: LogMetadata::default(), sequence: None };
        let numbers = disk.numbers()?;
        for (position, number) in numbers.iter().enumerate() {
            if position > 0 && numbers[position - 1] + 1 != *number {
                return Err(damaged(&*disk, *number - 1, "missing"));
            }
            recovery.read(&*disk, *number, position + 1 == numbers.len())?;
        }
        let Recovery { places, marks, sequence } = recovery;
        let number = places.segments.back().map_or(0, |last| last.number + 1);
        let due = marks.purged.map_or(0, |id| id.index() + 1);
        if !places.entries.is_empty() && places.first > due {
            let oldest = places.segments.front().map_or(0, |oldest| oldest.number);
            return Err(damaged(&*disk, oldest, format!("the entries before {} are missing", places.first)));
        }
        let mut journal = Self {
            newest: Newest { number, salt: 0, end: 0, size: 0 },
            places: Arc::new(Mutex::new(places)),
            disk,
            marks,
            sequence: sequence.map_or(0, |last| last + 1),
            buffer: Vec::new(),
        };
        journal.begin_segment(number)?;
        journal.flush(Vec::new())?;
        Ok(journal)
    }

    /// The durable marks.
    pub fn marks(&self) -> &LogMetadata {
        &self.marks
    }

    /// The ID of the last entry. If there are no entries, the last purged ID.
    ///
    /// # Errors
    /// If the last entry cannot be read.
    pub fn last(&self) -> io::Result<Option<LogId>> {
        let places = locked(&self.places);
        match places.entries.back() {
            Some(place) => Ok(Some(places.read_entry(*place)?.log_id())),
            None => Ok(self.marks.purged),
        }
    }

    /// A read handle.
    pub fn lookup(&self) -> Lookup {
        Lookup(self.places.clone())
    }

    /// Writes one commit, durable on return. After an error the journal must not be used for writing again.
    ///
    /// # Errors
    /// If the write or the sync fails.
    pub fn commit<'a>(
        &mut self,
        works: impl Iterator<Item = &'a LogOperation>,
        committed: Option<LogId>,
    ) -> io::Result<()> {
        if self.newest.end >= SEGMENT_BYTES {
            self.begin_segment(self.newest.number + 1)?;
        }
        let start = frame::open(&mut self.buffer);
        let mut effects = Vec::new();
        for work in works {
            self.record(work, &mut effects)?;
        }
        if committed.is_some() {
            self.marks.committed = committed;
            encode(&mut self.buffer, Kind::Committed, &committed.map(format::LogId::from))?;
        }
        frame::close(&mut self.buffer, start, self.newest.salt, self.sequence);
        self.sequence += 1;
        self.flush(effects)?;
        self.remove_dead()
    }

    fn record(&mut self, work: &LogOperation, effects: &mut Vec<Effect>) -> io::Result<()> {
        let buffer = &mut self.buffer;
        match work {
            LogOperation::Append(entries) => {
                for entry in entries {
                    let index = entry.index();
                    let offset = frame::record(buffer, Kind::Entry, |buffer| {
                        buffer.extend_from_slice(&index.to_le_bytes());
                        serialize(buffer, &format::Entry::from(entry.clone()))
                    })?;
                    effects.push(Effect::Entry { index, offset, length: buffer.len() - offset });
                }
            }
            LogOperation::Vote(vote) => {
                self.marks.vote = Some(*vote);
                encode(buffer, Kind::Vote, &self.marks.vote.map(format::Vote::from))?;
            }
            LogOperation::Truncate(from) => {
                frame::record(buffer, Kind::Truncated, |buffer| {
                    buffer.extend_from_slice(&from.to_le_bytes());
                    Ok::<_, io::Error>(())
                })?;
                effects.push(Effect::Truncated(*from));
            }
            LogOperation::Purge(upto) => {
                self.marks.purged = self.marks.purged.max(Some(*upto));
                encode(buffer, Kind::Purged, &self.marks.purged.map(format::LogId::from))?;
                effects.push(Effect::Purged(upto.index()));
            }
        }
        Ok(())
    }

    /// Starts a new segment: puts its header and a frame with all marks into the buffer, which must be empty.
    fn begin_segment(&mut self, number: u64) -> io::Result<()> {
        let segment = self.disk.create(number)?;
        let salt = rand::random();
        self.newest = Newest { number, salt, end: 0, size: 0 };
        locked(&self.places).segments.push_back(SegmentInfo { number, segment, highest: None });
        self.buffer.extend_from_slice(&frame::segment_head(salt));
        let start = frame::open(&mut self.buffer);
        encode(&mut self.buffer, Kind::Vote, &self.marks.vote.map(format::Vote::from))?;
        encode(&mut self.buffer, Kind::Committed, &self.marks.committed.map(format::LogId::from))?;
        encode(&mut self.buffer, Kind::Purged, &self.marks.purged.map(format::LogId::from))?;
        frame::close(&mut self.buffer, start, salt, self.sequence);
        self.sequence += 1;
        Ok(())
    }

    /// Writes and syncs the buffer, then makes its entries visible to readers.
    fn flush(&mut self, effects: Vec<Effect>) -> io::Result<()> {
        let written = self.buffer.len();
        let is_new = self.newest.size == 0;
        let end = self.newest.end + written as u64;
        if end > self.newest.size {
            self.newest.size = end.next_multiple_of(GROWTH);
            let missing = usize::try_from(self.newest.size - self.newest.end).map_err(io::Error::other)?;
            self.buffer.resize(missing, 0);
        }
        let segment = locked(&self.places).newest()?;
        segment.write_at(self.newest.end, &self.buffer)?;
        segment.sync()?;
        if is_new {
            self.disk.sync_names()?;
        }
        let base = std::mem::replace(&mut self.newest.end, end);
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BUFFER_BYTES);
        locked(&self.places).take_all(self.newest.number, base, effects)
    }

    /// Deletes the oldest segment if all its entries are purged, which is durable by now. Each
    /// commit deletes one segment at most: after a snapshot there may be many, and the callers
    /// of this commit would wait for all deletions.
    fn remove_dead(&mut self) -> io::Result<()> {
        let upto = self.marks.purged.map(|id| id.index());
        let dead = {
            let mut places = locked(&self.places);
            let oldest = places.segments.front();
            let dead = oldest.is_some_and(|kept| kept.number != self.newest.number && kept.highest <= upto);
            if dead { places.segments.pop_front() } else { None }
        };
        match dead {
            // Sync after each deletion, so that a power loss cannot bring back segments with a gap between them.
            Some(dead) => self.disk.remove(dead.number).and_then(|()| self.disk.sync_names()),
            None => Ok(()),
        }
    }
}

/// The state recovered so far.
struct Recovery {
    places: EntryIndex,
    marks: LogMetadata,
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
        self.places.segments.push_back(SegmentInfo { number, segment: segment.clone(), highest: None });
        let expected = |sequence: Option<u64>| sequence.map(|last| last + 1);
        while let Some(frame) = frames.next(expected(self.sequence)).map_err(|error| damaged(disk, number, error))? {
            self.sequence = Some(frame.sequence);
            let mut effects = Vec::new();
            for record in frame.records() {
                let (kind, offset, content) = record.map_err(|error| damaged(disk, number, error))?;
                self.take(kind, offset, content, &mut effects).map_err(|error| damaged(disk, number, error))?;
            }
            self.places.take_all(number, 0, effects).map_err(|error| damaged(disk, number, error))?;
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

    fn take(&mut self, kind: Kind, offset: usize, content: &[u8], effects: &mut Vec<Effect>) -> io::Result<()> {
        match kind {
            Kind::Entry => effects.push(Effect::Entry { index: number(content)?, offset, length: content.len() }),
            Kind::Vote => self.marks.vote = decode::<Option<format::Vote>>(content)?.map(Into::into),
            Kind::Committed => self.marks.committed = decode::<Option<format::LogId>>(content)?.map(Into::into),
            Kind::Truncated => effects.push(Effect::Truncated(number(content)?)),
            Kind::Purged => {
                self.marks.purged = decode::<Option<format::LogId>>(content)?.map(Into::into);
                effects.extend(self.marks.purged.map(|id| Effect::Purged(id.index())));
            }
        }
        Ok(())
    }
}

impl EntryIndex {
    fn newest(&self) -> io::Result<Arc<dyn Segment>> {
        let newest = self.segments.back().map(|kept| kept.segment.clone());
        newest.ok_or_else(|| io::Error::other("the log has no segment"))
    }

    /// Applies the effects of a frame in the newest segment. Offsets are relative to `base`.
    fn take_all(&mut self, segment: u64, base: u64, effects: Vec<Effect>) -> io::Result<()> {
        for effect in effects {
            match effect {
                Effect::Entry { index, offset, length } => {
                    let offset = u32::try_from(base + offset as u64).map_err(io::Error::other)?;
                    let length = u32::try_from(length).map_err(io::Error::other)?;
                    self.push(index, EntryPosition { segment, offset, length })?;
                }
                Effect::Truncated(from) => self.truncate(from),
                Effect::Purged(upto) => self.purge(upto),
            }
        }
        Ok(())
    }

    fn push(&mut self, index: u64, place: EntryPosition) -> io::Result<()> {
        self.truncate(index);
        if self.entries.is_empty() {
            self.first = index;
        }
        let due = self.first + self.entries.len() as u64;
        if index != due {
            return Err(io::Error::other(format!("expected entry {due}, found {index}")));
        }
        self.entries.push_back(place);
        if let Some(kept) = self.segments.back_mut() {
            kept.highest = kept.highest.max(Some(index));
        }
        Ok(())
    }

    fn truncate(&mut self, from: u64) {
        let kept = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.entries.truncate(kept);
    }

    fn purge(&mut self, upto: u64) {
        while self.first <= upto && self.entries.pop_front().is_some() {
            self.first += 1;
        }
    }

    fn segment(&self, number: u64) -> io::Result<Arc<dyn Segment>> {
        let oldest = self.segments.front().map_or(0, |kept| kept.number);
        let position = number.checked_sub(oldest).and_then(|position| usize::try_from(position).ok());
        let kept = position.and_then(|position| self.segments.get(position));
        kept.map(|kept| kept.segment.clone())
            .ok_or_else(|| io::Error::other(format!("the log has no segment {number}")))
    }

    fn read_entry(&self, place: EntryPosition) -> io::Result<Entry> {
        read(&*self.segment(place.segment)?, place)
    }
}

impl Lookup {
    /// The newest entry that does not fit into this many bytes together with all later ones.
    pub fn last_beyond(&self, bytes: u64) -> Option<u64> {
        let places = locked(&self.0);
        // This spares the usual, short log a pass over its entries.
        if places.segments.len() <= 2 {
            return None;
        }

        let mut sum = 0;
        let position = places.entries.iter().rposition(|entry| {
            sum += u64::from(entry.length);
            sum > bytes
        })?;
        Some(places.first + position as u64)
    }

    /// Reads the entries of `range` from the disk, in order, one per iteration. Entries that
    /// are purged during the iteration remain readable.
    ///
    /// # Errors
    /// If the index refers to a missing segment.
    pub fn entries(&self, range: Range<u64>) -> io::Result<impl Iterator<Item = io::Result<Entry>> + use<>> {
        let places = locked(&self.0);
        let position = |index: u64| usize::try_from(index.saturating_sub(places.first)).unwrap_or(usize::MAX);
        let end = position(range.end).min(places.entries.len());
        let mut found = Vec::new();
        for place in places.entries.range(position(range.start).min(end)..end) {
            match found.last_mut() {
                Some((number, _, run)) if *number == place.segment => Vec::push(run, *place),
                _ => found.push((place.segment, places.segment(place.segment)?, vec![*place])),
            }
        }
        drop(places);
        Ok(found.into_iter().flat_map(|(_, segment, run)| run.into_iter().map(move |place| read(&*segment, place))))
    }
}

fn read(segment: &dyn Segment, place: EntryPosition) -> io::Result<Entry> {
    let mut bytes = vec![0; place.length as usize];
    segment.read_at(u64::from(place.offset), &mut bytes)?;
    decode::<format::Entry>(bytes.get(size_of::<u64>()..).unwrap_or_default()).map(Into::into)
}

fn encode<T: Serialize>(buffer: &mut Vec<u8>, kind: Kind, value: &T) -> io::Result<()> {
    frame::record(buffer, kind, |buffer| serialize(buffer, value)).map(drop)
}

fn serialize<T: Serialize>(buffer: &mut Vec<u8>, value: &T) -> io::Result<()> {
    postcard::to_io(value, buffer).map(drop).map_err(io::Error::other)
}

fn number(content: &[u8]) -> io::Result<u64> {
    let bytes = content.first_chunk().ok_or_else(|| io::Error::other("truncated record"))?;
    Ok(u64::from_le_bytes(*bytes))
}

fn damaged(disk: &dyn Disk, number: u64, reason: impl std::fmt::Display) -> io::Error {
    let reason = format!("{} is damaged: {reason}; {DAMAGE_REMEDY}", disk.name(number));
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
