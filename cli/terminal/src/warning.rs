//! Warnings on standard error. Commands with JSON output print none, so that `2>&1 | jq` works.

use std::io::{self, Write};

/// Prints a line. Ignores a closed standard error.
pub fn warn(sentence: &str) {
    let _ = writeln!(io::stderr(), "{sentence}");
}
