//! Reads a zone file (RFC 1035, section 5).
//!
//! The parser of `hickory-proto` gets one record at a time. Given a whole file, it names no line, refuses `@` as a target, and splits
//! quoted text between parentheses. It also decodes escapes wrongly, and ignores surplus words.

use std::{iter::Peekable, mem, str::Chars};

use hickory_proto::{
    ProtoError,
    rr::{
        DNSClass, Name, RData, Record,
        rdata::{CNAME, MX, NS, PTR, SRV, TXT},
    },
    serialize::{
        binary::BinEncodable,
        txt::{ParseError, Parser},
    },
};

/// The TTL of records without one, until a `$TTL` line.
const DEFAULT_TTL: &str = "3600";

/// The first error of a zone file.
#[derive(Debug)]
pub(crate) struct InvalidZone {
    pub line: usize,
    pub problem: Problem,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("{0:?}: {1} (write NAME [TTL] [IN] TYPE DATA)")]
    Entry(String, Box<ParseError>),
    #[error("{0} has no counterpart")]
    Unmatched(char),
    #[error("{0:?} is not supported (use only $ORIGIN NAME and $TTL TIME)")]
    Directive(String),
    #[error("the zone has no SOA record (begin with `@ SOA ns hostmaster 1 3600 600 86400 60`)")]
    NoSoa,
    #[error("{0} is outside the zone (correct the name, or the key in dns_config.zone_files)")]
    Outside(String),
    #[error("{0} has a CNAME and another record (remove one of them)")]
    BesideAlias(String),
}

/// A directive or a record, without comments and parentheses.
#[derive(Default)]
struct Entry {
    line: usize,
    /// Whether it has the name of the previous record.
    is_indented: bool,
    words: Vec<String>,
}

/// What earlier entries have set.
struct Context {
    origin: Name,
    owner: Name,
    ttl: String,
}

/// The records with the numbers of their lines.
pub(super) fn parse(origin: &Name, text: &str) -> Result<Vec<(usize, Record)>, InvalidZone> {
    let mut context = Context { origin: origin.clone(), owner: origin.clone(), ttl: DEFAULT_TTL.into() };
    let mut records = Vec::new();
    for entry in entries(text)? {
        let record = context.read(&entry).map_err(|problem| InvalidZone { line: entry.line, problem })?;
        records.extend(record.map(|record| (entry.line, record)));
    }
    Ok(records)
}

impl Context {
    fn read(&mut self, entry: &Entry) -> Result<Option<Record>, Problem> {
        let invalid = |error: ParseError| Problem::Entry(entry.words.join(" "), Box::new(error));
        match &entry.words[..] {
            [] => {}
            [directive, name] if directive.eq_ignore_ascii_case("$ORIGIN") => {
                self.origin = self.name(name).map_err(|error| invalid(error.into()))?;
            }
            [directive, time] if directive.eq_ignore_ascii_case("$TTL") => {
                self.ttl.clone_from(time);
                self.parser("").parse().map_err(invalid)?;
            }
            [directive, ..] if directive.starts_with('$') => return Err(Problem::Directive(entry.words.join(" "))),
            words if entry.is_indented => return self.record(words).map(Some).map_err(invalid),
            [name, words @ ..] => {
                self.owner = self.name(name).map_err(|error| invalid(error.into()))?;
                return self.record(words).map(Some).map_err(invalid);
            }
        }
        Ok(None)
    }

    fn name(&self, text: &str) -> Result<Name, ProtoError> {
        let name = if text == "@" { self.origin.clone() } else { Name::from_str_relaxed(text)? };
        if name.is_fqdn() { Ok(name) } else { name.append_domain(&self.origin) }
    }

    fn parser(&self, line: &str) -> Parser<'static> {
        Parser::new(format!("$TTL {}\n{line}\n", self.ttl), None, Some(self.origin.clone()))
    }

    /// Parses the words after a record's name.
    fn record(&self, words: &[String]) -> Result<Record, ParseError> {
        let is_ttl_or_class =
            |word: &String| word.starts_with(|first: char| first.is_ascii_digit()) || word.eq_ignore_ascii_case("IN");
        let type_index = words.iter().position(|word| !is_ttl_or_class(word)).ok_or("no record")?;
        let (head, data) = words.split_at(type_index + 1);

        let record = match words[type_index].eq_ignore_ascii_case("TXT") && !data.is_empty() {
            true => self.text_record(head, data)?,
            false => self.other_record(words)?,
        };
        // Fails for a text of more than 255 bytes, for example.
        record.to_bytes()?;
        Ok(record)
    }

    fn text_record(&self, head: &[String], data: &[String]) -> Result<Record, ParseError> {
        let texts: Option<Vec<_>> = data.iter().map(|word| unescaped(word)).collect();
        let texts = texts.ok_or("a backslash needs a character, or three digits up to 255")?;
        let mut record = self.parse_record(&[head, &["@".into()]].concat())?;
        record.data = RData::TXT(TXT::from_bytes(texts.iter().map(Vec::as_slice).collect()));
        Ok(record)
    }

    fn other_record(&self, words: &[String]) -> Result<Record, ParseError> {
        if words.iter().any(|word| has_numeric_escape(word)) {
            return Err("only a TXT record may have a backslash with digits".into());
        }
        let record = self.parse_record(words).or_else(|error| self.with_relaxed_target(words).ok_or(error))?;
        if self.ignores_last_word(words, &record) { Err("too many words".into()) } else { Ok(record) }
    }

    /// The library does not report surplus words. Only a second parse without the last word reveals them.
    fn ignores_last_word(&self, words: &[String], record: &Record) -> bool {
        self.parse_record(&words[..words.len() - 1]).is_ok_and(|shorter| shorter.data == record.data)
    }

    /// The library refuses an underscore within a target, as in `my_db.service.consul.`.
    fn with_relaxed_target(&self, words: &[String]) -> Option<Record> {
        let (last, before) = words.split_last()?;
        let mut record = self.parse_record(&[before, &["@".into()]].concat()).ok()?;
        match &mut record.data {
            RData::CNAME(CNAME(target))
            | RData::NS(NS(target))
            | RData::PTR(PTR(target))
            | RData::MX(MX { exchange: target, .. })
            | RData::SRV(SRV { target, .. }) => *target = self.name(last).ok()?,
            _ => return None,
        }
        Some(record)
    }

    fn parse_record(&self, words: &[String]) -> Result<Record, ParseError> {
        let origin = self.origin.to_ascii();
        let words: Vec<&str> = words.iter().map(|word| if word == "@" { origin.as_str() } else { word }).collect();
        let (_, sets) = self.parser(&format!("@ {}", words.join(" "))).parse()?;
        let parsed =
            sets.values().flat_map(|set| set.records_without_rrsigs()).find(|record| record.dns_class == DNSClass::IN);
        let parsed = parsed.ok_or("no record of the class IN")?;
        Ok(Record::from_rdata(self.owner.clone(), parsed.ttl, parsed.data.clone()))
    }
}

fn entries(text: &str) -> Result<Vec<Entry>, InvalidZone> {
    let mut entries = Vec::new();
    let mut entry = Entry::default();
    let mut is_open = false;
    for (content, line) in text.lines().zip(1..) {
        let unmatched = |line, character| InvalidZone { line, problem: Problem::Unmatched(character) };
        if !is_open {
            entry.line = line;
            entry.is_indented = content.starts_with(char::is_whitespace);
        }
        let mut rest = content.chars().peekable();
        while let Some(first) = rest.next_if(|character| *character != ';') {
            match first {
                '(' if !is_open => is_open = true,
                ')' if is_open => is_open = false,
                '(' | ')' => return Err(unmatched(entry.line, first)),
                _ if first.is_whitespace() => {}
                _ => entry.words.push(word(first, &mut rest).ok_or_else(|| unmatched(line, '"'))?),
            }
        }
        if !is_open {
            entries.push(mem::take(&mut entry));
        }
    }
    if is_open { Err(InvalidZone { line: entry.line, problem: Problem::Unmatched('(') }) } else { Ok(entries) }
}

/// Reads the rest of a word, with its quotes and escapes. Returns `None` if a quote stays open.
fn word(first: char, rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut word = String::from(first);
    let mut is_quoted = first == '"';
    while let Some(character) =
        rest.next_if(|character| is_quoted || !(character.is_whitespace() || "();".contains(*character)))
    {
        word.push(character);
        match character {
            '\\' => word.extend(rest.next()),
            '"' => is_quoted = !is_quoted,
            _ => {}
        }
    }
    (!is_quoted).then_some(word)
}

fn has_numeric_escape(word: &str) -> bool {
    word.replace(r"\\", "").split('\\').skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
}

/// The bytes of a word without its quotes. `\X` stands for `X`, and `\DDD` for the byte with that decimal value.
fn unescaped(word: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = word.bytes();
    while let Some(byte) = rest.next() {
        match byte {
            b'"' => {}
            b'\\' => bytes.push(match rest.next()? {
                first @ b'0'..=b'9' => std::str::from_utf8(&[first, rest.next()?, rest.next()?]).ok()?.parse().ok()?,
                other => other,
            }),
            _ => bytes.push(byte),
        }
    }
    Some(bytes)
}
