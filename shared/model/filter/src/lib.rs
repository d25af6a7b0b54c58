//! Consul's filter expressions (`?filter=`): `Service.Meta.version == "1" and Checks.Status != critical`.
//!
//! [`Filter::parse`] parses the text (`parse.rs`) into an [`Expression`] and validates it against the
//! [`Schema`] of the row type (`schema.rs` has the tables). [`Filter::matches`] then evaluates it for
//! each row, in the form of Consul's JSON (`projection.rs`, `evaluate.rs`). The language is documented by Consul (HTTP
//! API, "Filtering"). Here, selectors may also be JSON pointers (`"/Meta/a.b"`). Three rules are deliberate:
//!
//! - Below a list of structs, a comparison holds if it holds for **any** element; this includes `!=`. An empty list
//!   never matches.
//! - A field that the row omits has its type's empty value. A key that a map lacks equals nothing, contains nothing,
//!   and is empty.
//! - `matches` uses the syntax of the `regex` crate, but `\d`, `\w`, `\s` are ASCII classes, as in Consul. Go's
//!   `\Q...\E` is not supported.
//!
//! This crate does not depend on the catalog, HTTP or status codes. All sizes are
//! limited: [`MAX_TEXT_BYTES`], [`MAX_DEPTH`], [`MAX_PATTERNS`], [`MAX_PATTERN_BYTES`].

mod error;
mod evaluate;
mod expression;
mod parse;
mod pattern;
mod projection;
pub mod schema;
mod search;
#[cfg(test)]
mod tests;

pub use self::{
    error::{FilterError, Position},
    expression::{Expression, Match, Selector, Test},
    pattern::{InvalidPattern, Pattern},
    schema::Schema,
    search::{Automaton, Search},
};

/// Maximum length of an expression, in bytes.
pub const MAX_TEXT_BYTES: usize = 8 * 1024;
/// Maximum nesting depth of parentheses and `not`s.
pub const MAX_DEPTH: usize = 64;
/// Maximum number of regular expressions in one filter.
pub const MAX_PATTERNS: usize = 16;
/// Maximum size of a compiled regular expression, in bytes.
pub const MAX_PATTERN_BYTES: usize = 256 * 1024;

/// An expression validated against a row type. Creating one is
/// expensive and using it is cheap, so create it once per request.
#[derive(Debug)]
pub struct Filter {
    condition: evaluate::Condition,
    /// The fields of a row that the condition tests.
    fields: Vec<&'static str>,
}

impl Filter {
    /// Parses `text` and validates it against the row type. An empty text matches every row.
    ///
    /// # Errors
    /// `text` is invalid. The error is the complete message that Consul sends (with status 500).
    pub fn parse(text: &str, schema: &Schema) -> Result<Self, FilterError> {
        if text.is_empty() {
            return Ok(Self { condition: evaluate::Condition::All(Vec::new()), fields: Vec::new() });
        }
        Self::of(&text.parse()?, schema)
    }

    /// Validates a parsed expression against the row type.
    pub fn of(expression: &Expression, schema: &Schema) -> Result<Self, FilterError> {
        let condition = evaluate::bind(expression, schema)?;
        Ok(Self { fields: condition.fields(), condition })
    }

    /// Whether a row matches. `row` is one element of the response.
    pub fn matches(&self, row: &impl serde::Serialize) -> bool {
        projection::project(row, &self.fields).is_ok_and(|row| self.condition.holds(&row))
    }

    /// The text that this field has in every matching row, if the filter requires one. Callers can then use an index.
    pub fn required_text(&self, field: &str) -> Option<&str> {
        self.condition.required_text(field)
    }
}
