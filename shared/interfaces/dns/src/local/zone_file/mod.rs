//! Reads a zone file as BIND does (RFC 1035, section 5), with `$ORIGIN`, `$TTL`, `$INCLUDE` and `$GENERATE`.
//!
//! `words` splits the text, and `values` reads one word. `types` lists the `fields` of each type of record; `location` and `parameters`
//! are the two complex ones. `budget` limits the size.
//! The parser of `hickory-proto` names no line, lacks most types, and decodes escapes wrongly.

mod budget;
mod fields;
mod generate;
mod location;
mod parameters;
mod types;
mod values;
mod words;

use std::{
    path::{Path, PathBuf},
    rc::Rc,
};

use hickory_proto::rr::{Name, RData, RecordType};
use lictor_base::reason::system_reason;
use lictor_net::resolve::read_text_bytes;
use lictor_sys::{file_stamp::FileStamps, timed_files};

use self::{
    budget::Budget,
    words::{Entries, Entry, Word, Words},
};
use super::record_sets::SIGNATURE_TYPES;
use crate::files::FileError;

/// The TTL of a record that neither has one nor follows one.
const DEFAULT_TTL: u32 = 3600;
/// Limit on nested files. It ends a loop.
const MAX_DEPTH: usize = 16;
/// Limit on the text that a zone includes or generates, in bytes.
const MAX_ADDED_BYTES: usize = 64 << 20;
/// What an included file counts for in addition to its text.
const FILE_BYTES: usize = 1024;
/// The longest data of a record has 65,535 bytes. Each may be written as an escape, or as two words.
const MAX_ENTRY_BYTES: usize = 8 << 16;
const MAX_ENTRY_WORDS: usize = 4 << 16;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("{word:?} is not {expected}")]
    Invalid { word: String, expected: &'static str },
    #[error("the line ends too early (write a record as NAME [TTL] [IN] TYPE DATA)")]
    Incomplete,
    #[error("too many words, from {0:?} on (begin a comment with ;)")]
    Surplus(String),
    #[error("the data does not fit the type {0}, or exceeds 65,535 bytes")]
    Data(RecordType),
    #[error("{0} has no counterpart")]
    Unmatched(char),
    #[error("cannot read {}: {}", .0.display(), system_reason(.1))]
    Include(PathBuf, std::io::Error),
    #[error("more than {MAX_DEPTH} nested files (remove the loop of $INCLUDE)")]
    TooDeep,
    #[error("$INCLUDE and $GENERATE add more than {} MiB (split the zone)", MAX_ADDED_BYTES >> 20)]
    TooLarge,
    #[error("the zone would need more than {} MiB of memory (correct the range of $GENERATE, or use a name server)", budget::MAX_BYTES >> 20)]
    TooManyRecords,
    #[error("the record is longer than any can be (close its parentheses, or shorten it)")]
    TooLong,
    #[error("the zone has a second SOA record (remove one of them)")]
    SecondSoa,
    #[error("the zone has no SOA record (begin with `@ SOA ns hostmaster 1 3600 600 86400 60`)")]
    NoSoa,
    #[error("{0} is outside the zone (correct the name, or the key in dns_config.zone_files)")]
    Outside(String),
    #[error("{0} has a CNAME and another record (remove one of them)")]
    BesideAlias(String),
    #[error("this type of record is not served in this form (write its data as \\# LENGTH HEXADECIMAL)")]
    Unsupported,
}

/// A line of a file.
#[derive(Clone)]
pub(super) struct Place {
    pub path: Rc<Path>,
    pub line: usize,
}

impl Place {
    pub fn error(&self, problem: Problem) -> FileError {
        FileError::Invalid { path: self.path.to_path_buf(), line: self.line, problem: problem.into() }
    }
}

pub(super) struct ZoneRecord {
    pub place: Place,
    pub name: Name,
    pub ttl: u32,
    pub record_type: RecordType,
    /// `None` if the type has a syntax that this module does not read.
    pub data: Option<RData>,
}

/// Returns the records in the text of the file at `path`. Adds the included files to `stamps`, also after an error.
pub(super) fn parse(
    origin: &Name,
    path: &Path,
    text: &[u8],
    stamps: &mut FileStamps,
) -> Result<Vec<ZoneRecord>, FileError> {
    let mut reader = Reader {
        zone: origin,
        path,
        records: Vec::new(),
        default_ttl: None,
        added_bytes: 0,
        budget: Budget::default(),
        stamps,
    };
    let place = Place { path: path.into(), line: 0 };
    reader.read_file(text, Scope { place, origin: origin.clone(), owner: origin.clone(), depth: 0 })?;
    Ok(reader.records)
}

/// The state that all files of a zone share.
struct Reader<'a> {
    zone: &'a Name,
    /// The zone's main file.
    path: &'a Path,
    records: Vec<ZoneRecord>,
    default_ttl: Option<u32>,
    added_bytes: usize,
    budget: Budget,
    stamps: &'a mut FileStamps,
}

/// The state of one file. An included file does not change that of the including one.
struct Scope {
    place: Place,
    origin: Name,
    /// The name of the previous record.
    owner: Name,
    depth: usize,
}

/// The words between the name and the data of a record.
#[derive(Clone, Copy)]
struct Head {
    ttl: Option<u32>,
    record_type: RecordType,
}

impl Reader<'_> {
    fn read_file(&mut self, text: &[u8], mut scope: Scope) -> Result<(), FileError> {
        for (line, entry) in Entries::new(text) {
            scope.place.line = line;
            let included = entry.and_then(|entry| self.read_entry(&entry, &mut scope));
            if let Some((text, inner)) = included.map_err(|problem| scope.place.error(problem))? {
                self.read_file(&text, inner)?;
            }
        }
        Ok(())
    }

    /// Returns the file that the entry includes, if any.
    fn read_entry(&mut self, entry: &Entry<'_>, scope: &mut Scope) -> Result<Option<(Vec<u8>, Scope)>, Problem> {
        let mut words = Words(&entry.words);
        if words.is_empty() {
            return Ok(None);
        }
        let Some(directive) = words.take_if(|word| word.bytes.starts_with(b"$")) else {
            if !entry.is_indented {
                scope.owner = words.take()?.name(&scope.origin)?;
            }
            let head = read_head(&mut words)?;
            return self.add(scope.owner.clone(), head, words, scope).map(|()| None);
        };

        let mut included = None;
        match directive.text().to_ascii_uppercase().as_str() {
            "$ORIGIN" => scope.origin = words.take()?.name(&scope.origin)?,
            "$TTL" => self.default_ttl = Some(words.take()?.ttl()?),
            "$INCLUDE" => included = Some(self.include(&mut words, scope)?),
            "$GENERATE" => self.generate(&mut words, scope)?,
            // BIND writes this into dumps of its cache.
            "$DATE" => _ = words.take()?,
            _ => return Err(directive.invalid("$ORIGIN, $TTL, $INCLUDE or $GENERATE")),
        }
        words.finish().map(|()| included)
    }

    /// `$INCLUDE FILE [ORIGIN]`
    fn include(&mut self, words: &mut Words<'_>, scope: &Scope) -> Result<(Vec<u8>, Scope), Problem> {
        if scope.depth == MAX_DEPTH {
            return Err(Problem::TooDeep);
        }
        let written = PathBuf::from(&*words.take()?.text());
        let origin = if words.is_empty() { scope.origin.clone() } else { words.take()?.name(&scope.origin)? };

        // BIND looks in its working directory, which is usually that of the zones. An agent's seldom is.
        let candidates =
            [written.clone(), self.path.with_file_name(&written), scope.place.path.with_file_name(&written)];
        candidates.iter().for_each(|path| self.stamps.add(path.clone()));
        let path = candidates.into_iter().find(|path| !is_missing(path)).unwrap_or(written);
        let text = read_text_bytes(&path).map_err(|reason| Problem::Include(path.clone(), reason))?;
        self.count(text.len() + FILE_BYTES)?;

        let place = Place { path: path.into(), line: 0 };
        Ok((text, Scope { place, origin, owner: scope.owner.clone(), depth: scope.depth + 1 }))
    }

    /// `$GENERATE RANGE NAME [TTL] [IN] TYPE DATA`
    fn generate(&mut self, words: &mut Words<'_>, scope: &Scope) -> Result<(), Problem> {
        let range = generate::range(words.take()?)?;
        let name = words.take()?;
        let head = read_head(words)?;
        let data = words.take()?;

        self.budget.check_room(range.len())?;
        for number in range {
            let name = generate::expand(name, number)?;
            let data = generate::expand(data, number)?;
            self.count(name.len() + data.len())?;

            let (_, entry) = Entries::new(&data).next().ok_or(Problem::Incomplete)?;
            self.add(Word::plain(&name).name(&scope.origin)?, head, Words(&entry?.words), scope)?;
        }
        Ok(())
    }

    fn count(&mut self, bytes: usize) -> Result<(), Problem> {
        self.added_bytes = self.added_bytes.saturating_add(bytes);
        if self.added_bytes > MAX_ADDED_BYTES { Err(Problem::TooLarge) } else { Ok(()) }
    }

    fn add(&mut self, name: Name, head: Head, words: Words<'_>, scope: &Scope) -> Result<(), Problem> {
        let Head { ttl, record_type } = head;
        let data = types::read_data(record_type, words, &scope.origin)?;
        if data.is_some() && !SIGNATURE_TYPES.contains(&record_type) && self.zone.zone_of(&name) {
            self.budget.add(&name, record_type)?;
        } else {
            self.budget.add_skipped()?;
        }

        // Without `$TTL`, the previous record's counts (RFC 1035), or for the whole zone the minimum of a first SOA without one.
        let ttl = match (ttl.or(self.default_ttl), self.records.last(), &data) {
            (Some(ttl), ..) => ttl,
            (None, Some(previous), _) => previous.ttl,
            (None, None, Some(RData::SOA(soa))) => *self.default_ttl.insert(soa.minimum),
            (None, None, _) => DEFAULT_TTL,
        };
        self.records.push(ZoneRecord { place: scope.place.clone(), name, ttl, record_type, data });
        Ok(())
    }
}

/// A file that hangs may exist, so no other one takes its place.
fn is_missing(path: &Path) -> bool {
    timed_files::metadata(path).is_err_and(|error| error.kind() != std::io::ErrorKind::TimedOut)
}

fn read_head(words: &mut Words<'_>) -> Result<Head, Problem> {
    let mut ttl = None;
    loop {
        let word = words.take()?;
        if ttl.is_none() && word.begins_with_digit() {
            ttl = Some(word.ttl()?);
        } else if word.bytes.starts_with(b"[AGE:") {
            // Windows DNS exports the time of a record's last refresh.
        } else if !word.is("IN") && !word.is("CLASS1") {
            return Ok(Head { ttl, record_type: types::by_name(word)? });
        }
    }
}
