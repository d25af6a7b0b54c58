//! Makes text of users safe to print: it must not move the cursor, or pass for another line.

use std::{
    borrow::Cow,
    io::{self, IsTerminal},
    sync::LazyLock,
};

/// Cached, because the check is a system call and a table has many fields.
static STDOUT_IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// A field of a table or list on standard output: [`one_line`] on a terminal, and unchanged in a pipe.
pub fn field(text: &str) -> Cow<'_, str> {
    if *STDOUT_IS_TERMINAL { Cow::Owned(one_line(text)) } else { Cow::Borrowed(text) }
}

/// Like [`field`], but keeps line feeds and tabs.
pub fn paragraph(text: &str) -> Cow<'_, str> {
    if *STDOUT_IS_TERMINAL { Cow::Owned(multiline(text)) } else { Cow::Borrowed(text) }
}

/// Applies [`field`] or [`paragraph`] to bytes. Invalid UTF-8 is replaced only on a terminal.
pub fn bytes(value: &[u8], escape: fn(&str) -> Cow<'_, str>) -> Cow<'_, [u8]> {
    if !*STDOUT_IS_TERMINAL {
        return Cow::Borrowed(value);
    }
    let text = String::from_utf8_lossy(value);
    Cow::Owned(escape(&text).into_owned().into_bytes())
}

/// Escapes control characters, including line feeds.
pub fn one_line(text: &str) -> String {
    escape_except(text, &[])
}

/// Escapes control characters other than line feeds and tabs.
pub(crate) fn multiline(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

fn escape_except(text: &str, allowed: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !allowed.contains(&character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line("é \"a\"\n\u{1b}[2J"), "é \"a\"\\n\\u{1b}[2J");
        assert_eq!(multiline("a\n\tb\r\u{9b}"), "a\n\tb\\r\\u{9b}");
    }
}
