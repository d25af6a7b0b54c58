//! Shortens and quotes texts.

/// The longest beginning of a text that has at most this many bytes and ends with a whole character.
#[must_use]
pub fn beginning(text: &str, bytes: usize) -> &str {
    (0..=bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// The text as one word of a shell.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_words_stay_unquoted() {
        for (text, expected) in [("a/b-1.c:2", "a/b-1.c:2"), ("", "''"), ("$a b", "'$a b'"), ("it's", r"'it'\''s'")] {
            assert_eq!(shell_word(text), expected);
        }
    }

    #[test]
    fn no_character_is_cut() {
        for (bytes, expected) in [(0, ""), (1, "a"), (2, "a"), (3, "aé"), (4, "aéb"), (9, "aéb")] {
            assert_eq!(beginning("aéb", bytes), expected);
        }
    }
}
