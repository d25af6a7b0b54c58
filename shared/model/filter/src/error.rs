//! Errors in a filter, with the messages that clients receive.
//! The code that sends the response selects the status code.

use std::fmt;

use thiserror::Error;

use super::{MAX_DEPTH, MAX_PATTERNS, MAX_TEXT_BYTES};

/// The start of all of Consul's messages about filters.
const PREFIX: &str = "Failed to create boolean expression evaluator";

/// Why a filter was rejected. `Display` is the complete message for the client, as Consul words it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FilterError {
    /// A syntax error at `position`.
    #[error("{}: {position}: no match found, expected: {expected}", PREFIX)]
    Syntax {
        /// The furthest position that the parser reached.
        position: Position,
        /// The possible tokens at this position, as a list in words.
        expected: String,
    },
    /// A syntax error with a specific message, such as an unterminated string.
    #[error("{}: {position}: rule {rule:?}: {message}", PREFIX)]
    Rule {
        position: Position,
        /// The grammar rule.
        rule: &'static str,
        message: &'static str,
    },
    /// The row type has no such field.
    #[error("{}: Selector {selector:?} is not valid", PREFIX)]
    Selector {
        /// The selector, its parts joined by dots.
        selector: String,
    },
    /// The field's type does not support the operator.
    #[error("{}: Invalid match operator {operator:?} for selector {selector:?}", PREFIX)]
    Operator {
        /// The operator's name, such as `Not Equal`.
        operator: &'static str,
        /// The selector, its parts joined by dots.
        selector: String,
    },
    /// The value does not have the field's type.
    #[error("{}: Failed to coerce value {value:?} for selector {selector:?}: it is not {wanted}", PREFIX)]
    Value {
        /// The value as written, without quotes.
        value: String,
        /// The selector, its parts joined by dots.
        selector: String,
        /// The type, with its article.
        wanted: &'static str,
    },
    /// The value of `matches` is not a regular expression, or is too large when compiled.
    #[error("{}: Failed to compile regular expression {pattern:?}: {reason}", PREFIX)]
    Pattern {
        /// The regular expression as written.
        pattern: String,
        /// The regex compiler's message.
        reason: String,
    },
    /// The text is longer than [`MAX_TEXT_BYTES`].
    #[error("{}: the expression has {bytes} bytes, at most {} are allowed", PREFIX, MAX_TEXT_BYTES)]
    TooLong { bytes: usize },
    /// Parentheses and `not`s are nested more than [`MAX_DEPTH`] levels deep.
    #[error("{}: {position}: more than {} levels of parentheses and \"not\"", PREFIX, MAX_DEPTH)]
    TooDeep {
        /// The position of the first excess level.
        position: Position,
    },
    /// There are more than [`MAX_PATTERNS`] regular expressions.
    #[error("{}: more than {} regular expressions", PREFIX, MAX_PATTERNS)]
    TooManyPatterns,
}

/// A position in the text. `Display` prints `line:column (offset)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// From 1.
    pub line: usize,
    /// In characters, from 1; 0 at a line feed, which counts as the start of the next line.
    pub column: usize,
    /// In bytes, from 0.
    pub offset: usize,
}

impl Position {
    pub(super) fn of(text: &str, offset: usize) -> Self {
        let mut line = 1;
        let mut column = 0;
        for (_, character) in text.char_indices().take_while(|&(start, _)| start <= offset) {
            column += 1;
            if character == '\n' {
                line += 1;
                column = 0;
            }
        }
        if offset >= text.len() {
            column += 1;
        }
        Self { line, column, offset }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} ({})", self.line, self.column, self.offset)
    }
}
