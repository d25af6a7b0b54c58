//! The regular expressions of filters.
//!
//! A few characters can compile to hundreds of kilobytes, and thousands of filters wait in blocking queries. So a
//! filter owns only the text. The process keeps the expressions that it has compiled last, and compiles another one
//! again when a row is tested.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};

use super::{MAX_DEPTH, MAX_PATTERN_BYTES, MAX_PATTERNS};

/// The number of compiled expressions in the cache.
const CACHE_CAPACITY: usize = 8 * MAX_PATTERNS;

static COMPILED: Mutex<VecDeque<Arc<Regex>>> = Mutex::new(VecDeque::new());

/// A valid regular expression, with the syntax of `matches`.
#[derive(Debug)]
pub struct Pattern {
    text: Box<str>,
    compiled: Mutex<Weak<Regex>>,
}

/// Why a text is no regular expression, or too large a one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPattern(String);

impl Pattern {
    pub fn new(text: &str) -> Result<Self, InvalidPattern> {
        let compiled = compile(text).map_err(|error| {
            // The message of a syntax error spans several lines; the last one has the reason.
            let message = error.to_string();
            InvalidPattern(message.lines().last().unwrap_or_default().trim_start_matches("error: ").into())
        })?;
        Ok(Self { text: text.into(), compiled: Mutex::new(Arc::downgrade(&compiled)) })
    }

    pub fn is_match(&self, text: &str) -> bool {
        let cached = self.compiled.lock().upgrade();
        let compiled = cached.unwrap_or_else(|| {
            let compiled = compile(&self.text).expect("it has compiled before");
            *self.compiled.lock() = Arc::downgrade(&compiled);
            compiled
        });
        compiled.is_match(text)
    }
}

fn compile(text: &str) -> Result<Arc<Regex>, regex::Error> {
    let text = with_ascii_classes(text);
    if let Some(cached) = COMPILED.lock().iter().find(|cached| cached.as_str() == text) {
        return Ok(cached.clone());
    }

    let compiled = RegexBuilder::new(&text)
        .size_limit(MAX_PATTERN_BYTES)
        .dfa_size_limit(MAX_PATTERN_BYTES)
        .nest_limit(u32::try_from(MAX_DEPTH).unwrap_or(u32::MAX))
        .build()
        .map(Arc::new)?;
    let mut cache = COMPILED.lock();
    cache.push_front(compiled.clone());
    cache.truncate(CACHE_CAPACITY);
    Ok(compiled)
}

/// Replaces `\d`, `\s`, `\w` and their opposites by the ASCII classes that they are in Go's regular
/// expressions (RE2 syntax, "Perl character classes"). A class inside brackets adds its characters to them, so
/// this works there too. The compiled expressions are also several times smaller than with Unicode classes.
pub(super) fn with_ascii_classes(pattern: &str) -> String {
    let mut expanded = String::with_capacity(pattern.len());
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            expanded.push(character);
            continue;
        }
        match characters.next() {
            Some('d') => expanded.push_str("[0-9]"),
            Some('D') => expanded.push_str("[^0-9]"),
            Some('s') => expanded.push_str(r"[\t\n\f\r ]"),
            Some('S') => expanded.push_str(r"[^\t\n\f\r ]"),
            Some('w') => expanded.push_str("[0-9A-Za-z_]"),
            Some('W') => expanded.push_str("[^0-9A-Za-z_]"),
            other => {
                expanded.push('\\');
                expanded.extend(other);
            }
        }
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_works_after_its_compiled_form_was_dropped() {
        let patterns: Vec<_> =
            (0..=CACHE_CAPACITY).map(|number| Pattern::new(&format!("^kept-{number}$")).unwrap()).collect();
        assert_eq!(patterns[0].compiled.lock().strong_count(), 0);
        assert!(patterns[0].is_match("kept-0") && !patterns[0].is_match("kept-1"));
    }
}
