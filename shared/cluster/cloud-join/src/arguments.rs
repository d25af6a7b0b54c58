//! Parses `key=value key="quoted value"`, the syntax of join targets with a provider.
//!
//! In double quotes, a backslash escapes the next character. Single quotes work as well. Without quotes, a value ends
//! at the next space. Messages contain keys, never values, because a value may be a secret.

use std::collections::BTreeMap;

use lictor_base::boolean;

/// Why the arguments of a provider are invalid. It contains keys, never values.
#[derive(Debug, thiserror::Error)]
pub enum ArgumentError {
    #[error("{0} has no value (write {0}=VALUE)")]
    NoValue(String),
    #[error("{0}: the closing quote is missing")]
    UnclosedQuote(String),
    #[error("{0} is given twice (remove one)")]
    Repeated(String),
    #[error("{0} is missing (add {0}=VALUE)")]
    Required(&'static str),
    /// Neither the key nor an alternative to it is set.
    #[error("{key} is missing ({remedy})")]
    Missing { key: &'static str, remedy: &'static str },
    #[error("{key} is not {expected} ({remedy})")]
    Invalid { key: &'static str, expected: &'static str, remedy: &'static str },
    #[error("{0} and {1} belong together (add the other, or remove both)")]
    Unpaired(&'static str, &'static str),
    #[error("set either {0}, or {1}")]
    ExactlyOneOf(&'static str, &'static str),
    #[error("auth_url is for version 2 of the Identity API (use the URL for version 3)")]
    OldIdentityApi,
}

/// The arguments of a provider.
pub struct Arguments<'a> {
    values: BTreeMap<String, String>,
    variable: &'a dyn Fn(&str) -> Option<String>,
    warnings: Vec<String>,
    secrets: Vec<String>,
}

impl<'a> Arguments<'a> {
    /// Parses the text. `variable` reads an environment variable.
    pub fn parse(text: &str, variable: &'a dyn Fn(&str) -> Option<String>) -> Result<Self, ArgumentError> {
        let mut values = BTreeMap::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let end = rest.find(|c: char| c == '=' || c.is_whitespace()).unwrap_or(rest.len());
            let (key, after) = rest.split_at(end);
            let key = key.trim_matches('"');
            let after =
                after.strip_prefix('=').filter(|after| !after.is_empty() && !after.starts_with(char::is_whitespace));
            let after = after.ok_or_else(|| ArgumentError::NoValue(key.into()))?;
            let (value, after) = value(after).ok_or_else(|| ArgumentError::UnclosedQuote(key.into()))?;

            if values.insert(key.to_owned(), value).is_some() {
                return Err(ArgumentError::Repeated(key.into()));
            }
            rest = after.trim_start();
        }
        Ok(Self { values, variable, warnings: Vec::new(), secrets: Vec::new() })
    }

    /// Arguments from the values that are given.
    pub fn of(values: &[(&str, Option<&str>)], variable: &'a dyn Fn(&str) -> Option<String>) -> Self {
        let values = values.iter().filter_map(|(key, value)| Some(((*key).to_owned(), (*value)?.to_owned()))).collect();
        Self { values, variable, warnings: Vec::new(), secrets: Vec::new() }
    }

    /// The keys, in alphabetical order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// A value; `None` if it is missing or empty.
    pub fn get(&self, key: &str) -> Option<String> {
        self.values.get(key).filter(|value| !value.is_empty()).cloned()
    }

    /// An environment variable; `None` if it is missing or empty.
    pub fn variable(&self, name: &str) -> Option<String> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    pub fn required(&self, key: &'static str) -> Result<String, ArgumentError> {
        self.get(key).ok_or(ArgumentError::Required(key))
    }

    /// A boolean value in the format of Go's `strconv.ParseBool`.
    pub fn flag(&self, key: &'static str, default: bool) -> Result<bool, ArgumentError> {
        let Some(text) = self.get(key) else { return Ok(default) };
        boolean::parse(&text).ok_or(ArgumentError::Invalid {
            key,
            expected: "a boolean",
            remedy: "write true or false",
        })
    }

    /// Hides a value in all messages about this provider.
    pub fn hide(&mut self, secret: Option<&String>) {
        self.secrets.extend(secret.cloned());
    }

    /// Adds a warning about a key or value that is not used.
    pub fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    pub fn into_warnings_and_secrets(self) -> (Vec<String>, Vec<String>) {
        (self.warnings, self.secrets)
    }
}

/// Splits the text after its first value, which may be quoted; `None`: the closing quote is missing.
fn value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|c| ['"', '\''].contains(c)) else {
        let end = text.find(char::is_whitespace).unwrap_or(text.len());
        return Some((text[..end].into(), &text[end..]));
    };

    let mut value = String::new();
    let mut characters = text[1..].char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' if quote == '"' => value.push(match characters.next()?.1 {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            end if end == quote => return Some((value, &text[at + 2..])),
            other => value.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_errors() {
        for (text, expected) in [
            ("provider=a", Ok("provider=a")),
            ("  b=2   a=1 ", Ok("a=1|b=2")),
            (r#"a="b c" d="e=\"f\\" g=h"#, Ok(r#"a=b c|d=e="f\|g=h"#)),
            ("secret=abc+d== a='x y=' b=''", Ok("a=x y=|b=|secret=abc+d==")),
            (r#""a"=1"#, Ok("a=1")),
            ("ä=ö b=\"ü\"", Ok("b=ü|ä=ö")),
            ("", Ok("")),
            ("a b=1", Err("a has no value (write a=VALUE)")),
            ("a= b=1", Err("a has no value (write a=VALUE)")),
            ("a=1 b=", Err("b has no value (write b=VALUE)")),
            ("a=\"5ecre7", Err("a: the closing quote is missing")),
            ("a=\"5ecre7\\", Err("a: the closing quote is missing")),
            ("a=1 a=2", Err("a is given twice (remove one)")),
        ] {
            let parsed = Arguments::parse(text, &|_| None).map(|arguments| {
                let pairs = arguments.values.iter().map(|(key, value)| format!("{key}={value}"));
                pairs.collect::<Vec<_>>().join("|")
            });
            let parsed = parsed.map_err(|error| error.to_string());
            assert_eq!(parsed.as_deref().map_err(String::as_str), expected, "{text}");
        }
    }
}
