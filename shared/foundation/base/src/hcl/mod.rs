//! HCL version 1, the language of Consul's configuration files. Parsed into the same tree as equivalent JSON.
//!
//! ```text
//! body  := { item [","] }
//! item  := key { key } ( "=" value | object )          keys may be quoted; more keys than one are labels
//! value := string | heredoc | number | bool | list | object
//! ```
//!
//! `lexer` creates tokens, `text` parses quoted strings and heredocs, and `parser` builds a `document`. So do `json`, and
//! `lenient_json` for the invalid JSON that HCL 1 accepts. `repeats` turns a document into a tree, and `print` writes one.
//!
//! As in HCL 1's own decoder, several objects with the same key become a list, a label becomes
//! an object around its block, and `${...}` in a string stays as it is. A body that starts with `{` is JSON.
//! Any other key that is repeated with another value is an error, in all spellings that `keys` takes for the same.
//!
//! HCL 2 (expressions, functions, `for`) is not supported. This
//! module does not interpret settings: `lictor-config` does.

mod document;
mod json;
mod keys;
mod lenient_json;
mod lexer;
mod parser;
mod print;
mod repeats;
#[cfg(test)]
mod tests;
mod text;

use serde::de::Error;
use serde_json::{Map, Value};

pub use self::{
    document::{Document, Member, Node},
    keys::{fold, is_map},
    print::Printed,
    repeats::Repeats,
};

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
/// The first syntax error, nesting deeper than [`DEPTH_MAX`], or a key that is repeated with another value.
pub fn parse(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    object(Document::parse(text)?)
}

/// Parses a JSON object, with the same errors.
pub fn parse_json(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    object(Document::parse_json(text)?)
}

/// Parses JSON as people write it: with comments, and with commas after last items.
pub fn parse_commented_json(text: &str) -> Result<Value, SyntaxError> {
    Document::parse_commented_json(text)?.into_value()
}

/// Parses the body of a request as `serde_json` does, but refuses a key that is repeated with another value.
pub fn parse_request(text: &[u8]) -> serde_json::Result<Value> {
    let document = Document { root: json::bytes(text)?, text, has_blocks: false };
    document.into_value().map_err(|SyntaxError { line, column, problem }| {
        serde_json::Error::custom(format!("{problem} at line {line} column {column}"))
    })
}

fn object(document: Document<'_>) -> Result<Map<String, Value>, SyntaxError> {
    match document.into_value()? {
        Value::Object(members) => Ok(members),
        _ => Err(SyntaxError { line: 1, column: 1, problem: "expected a JSON object".into() }),
    }
}
