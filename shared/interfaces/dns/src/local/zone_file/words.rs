//! Splits the text of a zone into entries, and those into words. It works on bytes, because a text record may have any encoding.

use std::borrow::Cow;

use lictor_base::secrets::excerpt;

use super::{MAX_ENTRY_WORDS, Problem};

/// Text that was copied from a web page has it in place of spaces.
const NO_BREAK_SPACE: &[u8] = "\u{a0}".as_bytes();

/// A directive or a record, without comments and parentheses.
pub(super) struct Entry<'a> {
    /// Whether it has the name of the previous record.
    pub is_indented: bool,
    pub words: Vec<Word<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Word<'a> {
    /// Without the quotes, but with all escapes.
    pub bytes: &'a [u8],
    pub is_quoted: bool,
}

impl<'a> Word<'a> {
    pub fn plain(bytes: &'a [u8]) -> Self {
        Self { bytes, is_quoted: false }
    }

    pub fn text(self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.bytes)
    }

    /// Whether it is this keyword, in any letter case.
    pub fn is(self, keyword: &str) -> bool {
        self.bytes.eq_ignore_ascii_case(keyword.as_bytes())
    }

    pub fn begins_with_digit(self) -> bool {
        self.bytes.first().is_some_and(u8::is_ascii_digit)
    }

    pub fn invalid(self, expected: &'static str) -> Problem {
        Problem::Invalid { word: self.excerpt(), expected }
    }

    fn excerpt(self) -> String {
        excerpt(&self.text())
    }
}

/// The words of an entry that have not been read yet.
pub(super) struct Words<'a>(pub &'a [Word<'a>]);

impl<'a> Words<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn take(&mut self) -> Result<Word<'a>, Problem> {
        self.0.split_off_first().copied().ok_or(Problem::Incomplete)
    }

    pub fn take_if(&mut self, is_wanted: impl FnOnce(Word<'a>) -> bool) -> Option<Word<'a>> {
        if is_wanted(*self.0.first()?) { self.take().ok() } else { None }
    }

    pub fn take_all(&mut self) -> &'a [Word<'a>] {
        std::mem::take(&mut self.0)
    }

    /// Fails if words are left.
    pub fn finish(self) -> Result<(), Problem> {
        self.0.first().map_or(Ok(()), |word| Err(Problem::Surplus(word.excerpt())))
    }
}

/// Yields each entry with the number of its first line.
pub(super) struct Entries<'a> {
    rest: &'a [u8],
    line: usize,
}

impl<'a> Iterator for Entries<'a> {
    type Item = (usize, Result<Entry<'a>, Problem>);

    fn next(&mut self) -> Option<Self::Item> {
        (!self.rest.is_empty()).then(|| (self.line, self.entry()))
    }
}

impl<'a> Entries<'a> {
    pub fn new(text: &'a [u8]) -> Self {
        Self { rest: text, line: 1 }
    }

    fn entry(&mut self) -> Result<Entry<'a>, Problem> {
        let mut entry = Entry { is_indented: space_length(self.rest) > 0, words: Vec::new() };
        let mut depth = 0_usize;
        while let Some(&first) = self.rest.first() {
            if entry.words.len() > MAX_ENTRY_WORDS {
                return Err(Problem::TooLong);
            } else if !ends_word(self.rest) {
                entry.words.push(Word::plain(self.advance_to(ends_word)));
                continue;
            }

            self.advance(space_length(self.rest).max(1));
            match first {
                b'\n' if depth == 0 => break,
                b'(' => depth += 1,
                b')' => depth = depth.checked_sub(1).ok_or(Problem::Unmatched(')'))?,
                b'"' => entry.words.push(self.quoted_word()?),
                b';' => _ = self.advance(self.rest.iter().take_while(|byte| **byte != b'\n').count()),
                _ => {}
            }
        }
        if depth == 0 { Ok(entry) } else { Err(Problem::Unmatched('(')) }
    }

    /// Reads what follows an opening quote.
    fn quoted_word(&mut self) -> Result<Word<'a>, Problem> {
        let bytes = self.advance_to(|rest| b"\n\"".contains(&rest[0]));
        if self.advance(1) == b"\"" { Ok(Word { bytes, is_quoted: true }) } else { Err(Problem::Unmatched('"')) }
    }

    /// Takes the bytes before the first end that is not escaped.
    fn advance_to(&mut self, is_end: impl Fn(&[u8]) -> bool) -> &'a [u8] {
        let mut length = 0;
        while length < self.rest.len() && !is_end(&self.rest[length..]) {
            length += if self.rest[length] == b'\\' { 2 } else { 1 };
        }
        self.advance(length)
    }

    fn advance(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.line += taken.iter().filter(|byte| **byte == b'\n').count();
        self.rest = rest;
        taken
    }
}

fn ends_word(rest: &[u8]) -> bool {
    matches!(rest, [b'\n' | b'(' | b')' | b';' | b'"', ..]) || space_length(rest) > 0
}

/// The length of the space with which the text begins, or 0.
fn space_length(text: &[u8]) -> usize {
    match text {
        [b' ' | b'\t' | b'\x0b' | b'\x0c', ..] => 1,
        _ if text.starts_with(NO_BREAK_SPACE) => NO_BREAK_SPACE.len(),
        _ => 0,
    }
}
