//! Warnings on standard error. Commands with JSON output print none, so that `2>&1 | jq` works.

use std::io::{self, IsTerminal, Write};

use crate::text::{multiline, one_line};

/// Prints a message. On a terminal, escapes control characters other than line feeds and tabs. Ignores a closed
/// standard error.
pub fn warn(message: &str) {
    print(message, multiline);
}

/// Like [`warn`], but also escapes line feeds and tabs on a terminal.
pub fn warn_line(line: &str) {
    print(line, one_line);
}

fn print(text: &str, escape: fn(&str) -> String) {
    let text = if io::stderr().is_terminal() { escape(text) } else { text.to_owned() };
    let _ = writeln!(io::stderr(), "{text}");
}
