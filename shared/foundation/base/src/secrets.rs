//! Keeps secrets out of messages that quote a file. A typing error can put a secret anywhere, so these functions go by appearance.

use crate::text::beginning;

/// Parts of the names of secrets, in lower case.
const NAMES: [&str; 13] = [
    "token",
    "secret",
    "passw",
    "passphrase",
    "pwd",
    "credential",
    "encrypt",
    "private",
    "key",
    "auth",
    "cookie",
    "dsn",
    "invitation",
];
const OMITTED: &str = "...";
/// Tokens and keys are at least this long, and few other words with digits and letters are.
const MIN_RANDOM_BYTES: usize = 20;
const MAX_EXCERPT_BYTES: usize = 80;

/// Whether a field of this name may hold secrets.
pub fn is_secret_name(name: &str) -> bool {
    let name = name.to_lowercase();
    NAMES.iter().any(|part| name.contains(part))
}

/// The text without the words that look like a token or a key.
pub fn without_random_words(text: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"+/=_-".contains(c);
    let mut kept = String::new();
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let is_random = word.len() >= MIN_RANDOM_BYTES && (1..word.len()).contains(&digits);
        kept += if is_random { OMITTED } else { word };
        kept += &piece[word.len()..];
    }
    kept
}

/// The beginning of a word of any length, for a message.
pub fn excerpt(word: &str) -> String {
    // A secret that the cut has shortened must still be recognized.
    let kept = without_random_words(beginning(word, 2 * MAX_EXCERPT_BYTES));
    beginning(&kept, MAX_EXCERPT_BYTES).into()
}

/// A message without the texts in its double quotes, except for single characters and those that are `public`.
pub fn without_quoted(message: &str, is_public: impl Fn(&str) -> bool) -> String {
    let message = message.replace(r"\\", "/").replace("\\\"", "'");
    let mut pieces = Vec::from_iter(message.split('"'));
    for quoted in pieces.iter_mut().skip(1).step_by(2) {
        if quoted.len() > 1 && !is_public(quoted) {
            *quoted = OMITTED;
        }
    }
    pieces.join("\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpts_have_no_tokens_and_keys() {
        for (word, expected) in [
            ("web-1.rack-22.example.com", "web-1.rack-22.example.com"),
            ("a_very_long_name_of_a_setting", "a_very_long_name_of_a_setting"),
            ("CONSUL_HTTP_TOKEN='3c9e770f-aaaa-4bbb-8ccc-0123456789ab'", "CONSUL_HTTP_TOKEN='...'"),
            ("MDEyMzQ1Njc4OWFiY2RlZg==", "..."),
            (&"ä".repeat(1000), &"ä".repeat(40)),
        ] {
            assert_eq!(excerpt(word), expected);
        }
    }
}
