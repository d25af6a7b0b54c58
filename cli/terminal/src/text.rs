//! Makes text of users safe to print: it must not move the cursor, or pass for another line.

/// Escapes control characters, including line feeds.
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() { line.extend(character.escape_default()) } else { line.push(character) }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line("é \"a\"\n\u{1b}[2J"), "é \"a\"\\n\\u{1b}[2J");
    }
}
