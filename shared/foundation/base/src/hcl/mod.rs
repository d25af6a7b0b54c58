//! HCL version 1, the language of Consul's configuration files. Parsed into the same tree as equivalent JSON.
//!
//! ```text
//! body  := { item [","] }
//! item  := key { key } ( "=" value | object )          keys may be quoted; more keys than one are labels
//! value := string | heredoc | number | bool | list | object
//! ```
//!
//! `lexer` creates tokens, `text` parses quoted strings and heredocs, `parser` builds the tree, `repeats` combines
//! repeated keys, and `print` writes a tree. `lenient_json` reads the invalid JSON that HCL 1 accepts.
//!
//! As in HCL 1's own decoder, several objects with the same key become a list, a label becomes
//! an object around its block, and `${...}` in a string stays as it is. A body that starts with `{` is JSON.
//!
//! HCL 2 (expressions, functions, `for`) is not supported. This
//! module does not interpret settings: `lictor-config` does.

mod lenient_json;
mod lexer;
mod parser;
mod print;
mod repeats;
#[cfg(test)]
mod tests;
mod text;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub use self::print::Printed;
use self::repeats::Repeats;

/// Maximum nesting depth of objects and lists.
pub const DEPTH_MAX: usize = 64;

/// A syntax error and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}:{column}: {problem}")]
pub struct SyntaxError {
    /// The line, from 1.
    pub line: usize,
    /// The character in the line, from 1.
    pub column: usize,
    /// The problem and the remedy.
    pub problem: String,
}

/// Parses a body: the settings of one file.
///
/// # Errors
/// The first syntax error, or nesting deeper than [`DEPTH_MAX`].
pub fn parse(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    parser::Parser::new(text, Repeats::KeepLast).body()
}

/// As [`parse`], but no value replaces another: the values of a repeated key become one list, also in JSON.
pub fn parse_with_repeats(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    parser::Parser::new(text, Repeats::KeepAll).body()
}

/// As [`parse_with_repeats`], and accepts the common mistakes that HCL 1's own parser overlooks, unless that parser loses a value by them.
pub fn parse_leniently(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    match text.trim_start().starts_with('{') {
        true => lenient_json::body(text),
        false => parser::Parser::lenient(text).body(),
    }
}

/// Parses JSON as people write it: with comments, and with commas after last items.
pub fn parse_commented_json(text: &str) -> Result<Value, SyntaxError> {
    // Comments and trailing commas become spaces, so positions stay the same. If a comment or a string has no end, the
    // parser reports it.
    let mut plain = text.to_owned();
    parse_json(if json_strip_comments::strip(&mut plain).is_ok() { &plain } else { text })
}

/// Parses JSON, with the same type of errors.
pub fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
    serde_json::from_str(text.trim_prefix('\u{feff}')).map_err(|error| {
        let message = error.to_string();
        // The message ends in the position, which `SyntaxError` has already.
        let problem = message.rsplit_once(" at line ").map_or(message.as_str(), |(problem, _)| problem);
        let remedy = if problem == "invalid escape" { r#" (write "\\" for a backslash)"# } else { "" };
        SyntaxError { line: error.line(), column: error.column(), problem: format!("not JSON: {problem}{remedy}") }
    })
}
