//! Error texts in the wording of Go, which people search for.

use std::io;

/// Formats a system error like Go: without its number and in lower case.
pub fn system_reason(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or_default(|first| first.to_lowercase().chain(letters).collect())
}
