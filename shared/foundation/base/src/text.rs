//! Shortens and quotes texts, and formats bytes.

/// The longest beginning of a text that has at most this many bytes and ends with a whole character.
pub fn beginning(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// The text as one word of a shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// The text as one word of PowerShell, which also takes typographic quotes for quotes.
pub fn powershell_word(text: &str) -> String {
    let doubled = "'‘’‚‛".chars().fold(text.to_owned(), |text, quote| text.replace(quote, &format!("{quote}{quote}")));
    format!("'{doubled}'")
}

/// Two lowercase hexadecimal digits for each byte.
pub fn hex(bytes: impl AsRef<[u8]>) -> String {
    data_encoding::HEXLOWER.encode(bytes.as_ref())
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
    fn each_byte_has_two_digits() {
        assert_eq!(hex([0, 0x0a, 0xf1]), "000af1");
    }

    #[test]
    fn no_character_is_cut() {
        for (bytes, expected) in [(0, ""), (1, "a"), (2, "a"), (3, "aé"), (4, "aéb"), (9, "aéb")] {
            assert_eq!(beginning("aéb", bytes), expected);
        }
    }

    #[test]
    fn powershell_gets_quotes_twice() {
        assert_eq!(powershell_word(r"C:\O'Neil’s $files"), r"'C:\O''Neil’’s $files'");
    }
}
