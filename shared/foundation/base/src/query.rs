//! Parses query strings and percent-encoding.
//!
//! All pairs are kept in order, because some parameters can be repeated and others are flags without a
//! value. Parsing never fails: an invalid escape sequence stays as it is, and invalid UTF-8 becomes U+FFFD.
//! `params` interprets the parameters.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The decoded pairs of a query string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    pairs: Vec<(String, String)>,
}

impl Query {
    /// Parses the text after the `?` (form encoding: `+` is a space).
    pub fn parse(text: &str) -> Self {
        Self { pairs: form_urlencoded::parse(text.as_bytes()).into_owned().collect() }
    }

    /// All pairs, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether the parameter is present, with or without a value.
    pub fn has(&self, name: &str) -> bool {
        self.pairs.iter().any(|(n, _)| n == name)
    }

    /// The first value of the parameter: empty if it has no value, `None` if it is missing.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs.iter().find(|(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    /// The first value of the parameter, unless it is empty.
    pub fn filled(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// All values of the parameter, in order.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.pairs.iter().filter(move |(n, _)| n == name).map(|(_, value)| value.as_str())
    }
}

/// The encoded characters: all except the unreserved ones (RFC 3986, 2.3) and colons.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b':');

/// Percent-encodes a path segment or a parameter.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Decodes percent-encoding in a path segment. A `+` is not changed.
pub fn decode_path(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// As [`decode_path`], for data that may not be UTF-8.
pub fn decode_bytes(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes() {
        let decode_form = |text: &str| Query::parse(&format!("a={text}")).get("a").unwrap().to_owned();
        for (text, form, path) in [
            ("", "", ""),
            ("a%2Fb", "a/b", "a/b"),
            ("a+b%20c", "a b c", "a+b c"),
            ("100%", "100%", "100%"),
            ("%zz%4", "%zz%4", "%zz%4"),
            ("%C3%A4%ff", "ä\u{fffd}", "ä\u{fffd}"),
            ("%25%32%46", "%2F", "%2F"),
        ] {
            assert_eq!((decode_form(text).as_str(), decode_path(text).as_str()), (form, path), "{text}");
            assert_eq!(decode_form(&encode(form)), form);
        }
    }

    #[test]
    fn presence_and_value_are_told_apart() {
        let query = Query::parse("stale&passing=&tag=a&tag=b&&x=1=2");
        assert!(query.has("stale") && query.has("passing") && !query.has("recurse"));
        assert_eq!(query.get("stale"), Some(""));
        assert_eq!(query.filled("passing"), None);
        assert_eq!(query.all("tag").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(query.get("x"), Some("1=2"));
    }
}
