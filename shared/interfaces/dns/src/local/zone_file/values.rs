//! Reads one word of a zone as a name, a time or a text.

use std::str::FromStr;

use hickory_proto::rr::{Name, domain::Label};

use super::{Problem, words::Word};

impl Word<'_> {
    pub fn parse<T: FromStr>(self, expected: &'static str) -> Result<T, Problem> {
        self.text().parse().map_err(|_| self.invalid(expected))
    }

    /// Seconds, or a sum such as `1h30m`.
    pub fn seconds(self) -> Result<u32, Problem> {
        let add = |sum: u32, part: &str| {
            let digits = part.trim_end_matches(char::is_alphabetic);
            let unit = match &part[digits.len()..] {
                "" | "s" => 1,
                "m" => 60,
                "h" => 3600,
                "d" => 86_400,
                "w" => 604_800,
                _ => return None,
            };
            sum.checked_add(digits.parse::<u32>().ok()?.checked_mul(unit)?)
        };
        let sum = self.text().to_ascii_lowercase().split_inclusive(char::is_alphabetic).try_fold(0, add);
        sum.ok_or_else(|| self.invalid("a time, such as 300 or 1h30m"))
    }

    /// A TTL with the highest bit set counts as 0 (RFC 2181, section 8).
    pub fn ttl(self) -> Result<u32, Problem> {
        self.seconds().map(|seconds| if i32::try_from(seconds).is_ok() { seconds } else { 0 })
    }

    /// `\X` stands for `X`, and `\DDD` for the byte with that decimal value.
    pub fn unescaped(self) -> Result<Vec<u8>, Problem> {
        unescape(self.bytes)
            .ok_or_else(|| self.invalid("valid: a backslash needs a character, or three digits up to 255"))
    }

    /// Completes a name without a final dot with `origin`.
    pub fn name(self, origin: &Name) -> Result<Name, Problem> {
        let invalid = || self.invalid("a name with labels of 1 to 63 bytes, and at most 255 in all");
        match self.bytes {
            b"@" => return Ok(origin.clone()),
            b"." => return Ok(Name::root()),
            _ => {}
        }

        let mut parts = split_unescaped(self.bytes, b'.');
        let is_absolute = parts.pop_if(|last| last.is_empty()).is_some();
        let labels: Vec<Label> = parts.into_iter().map(label).collect::<Option<_>>().ok_or_else(invalid)?;
        let name = Name::from_labels(labels).map_err(|_| invalid())?;
        if is_absolute { Ok(name) } else { name.append_domain(origin).map_err(|_| invalid()) }
    }
}

fn label(written: &[u8]) -> Option<Label> {
    // Clients ask for an international name in Punycode.
    if !written.is_ascii()
        && let Ok(Ok(label)) = str::from_utf8(written).map(Label::from_utf8)
    {
        return Some(label);
    }
    Label::from_raw_bytes(&unescape(written)?).ok()
}

/// Splits at each separator that is not escaped.
pub(super) fn split_unescaped(bytes: &[u8], separator: u8) -> Vec<&[u8]> {
    let mut is_escaped = false;
    let is_separator = |byte: &u8| {
        let counts = !is_escaped;
        is_escaped = counts && *byte == b'\\';
        counts && *byte == separator
    };
    bytes.split(is_separator).collect()
}

fn unescape(written: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = written.iter().copied();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        bytes.push(match rest.next()? {
            first @ b'0'..=b'9' => str::from_utf8(&[first, rest.next()?, rest.next()?]).ok()?.parse().ok()?,
            other => other,
        });
    }
    Some(bytes)
}
