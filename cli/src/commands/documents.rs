//! Reads the documents that commands of the mesh pass to the agent, which validates their fields.

use anyhow::Context;
use lictor_base::hcl::SyntaxError;
use lictor_registry::fields::fold;
use lictor_terminal::input;
use serde_json::{Map, Value};

/// Parses a file, or standard input for `-`.
pub fn read<T>(path: &str, parse: impl FnOnce(&str) -> Result<T, SyntaxError>) -> anyhow::Result<T> {
    let (argument, origin) = if path == "-" { (path.to_owned(), "stdin") } else { (format!("@{path}"), path) };
    parse(&input::text(&argument)?).with_context(|| origin.to_owned())
}

/// The text of a field whose key is in CamelCase or snake_case. Empty if there is none.
pub fn text<'a>(document: &'a Map<String, Value>, field: &str) -> &'a str {
    let found = document.iter().find(|(key, _)| fold(key) == fold(field));
    found.and_then(|(_, value)| value.as_str()).unwrap_or_default()
}
