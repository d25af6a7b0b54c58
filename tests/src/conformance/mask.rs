//! Masks values that differ between runs: indexes, UUIDs, times, versions, ports.
//!
//! Within a scenario, equal UUIDs get the same mask. [`super::compare`] finds out which masks of two runs correspond.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

const INDEX: [&str; 6] = ["CreateIndex", "ModifyIndex", "LastIndex", "Index", "LTime", "LastTerm"];
const TIMES: [&str; 8] =
    ["CreateTime", "ExpirationTime", "Elapsed", "Timestamp", "LastContact", "StableSince", "Hash", "ContentHash"];
const VERSIONS: [&str; 4] = ["build", "version", "Version", "Build"];

static UUID: LazyLock<Regex> = LazyLock::new(|| pattern("[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"));
static NUMBER: LazyLock<Regex> = LazyLock::new(|| pattern("[0-9]+"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a constant pattern")
}

/// The masks assigned so far.
#[derive(Debug)]
pub struct Mask {
    seen: Vec<String>,
    ports: Vec<(String, &'static str)>,
}

impl Mask {
    /// Creates a mask for an agent with these ports.
    pub fn new(ports: impl IntoIterator<Item = (&'static str, u16)>) -> Self {
        Self { seen: Vec::new(), ports: ports.into_iter().map(|(name, port)| (port.to_string(), name)).collect() }
    }

    /// Masks UUIDs and ports in a text.
    pub fn text(&mut self, text: &str) -> String {
        // Most texts have neither, and this check is faster than the patterns.
        if !text.contains(|letter: char| letter == '-' || letter.is_ascii_digit()) {
            return text.into();
        }
        let seen = &mut self.seen;
        let marked = UUID.replace_all(text, |uuid: &Captures<'_>| {
            let place = seen.iter().position(|seen| seen == &uuid[0]).unwrap_or_else(|| {
                seen.push(uuid[0].into());
                seen.len() - 1
            });
            format!("<uuid-{}>", place + 1)
        });
        let ported = NUMBER.replace_all(&marked, |number: &Captures<'_>| match self.port(&number[0]) {
            Some(name) => format!("<port-{name}>"),
            None => number[0].to_owned(),
        });
        ported.into_owned()
    }

    fn port(&self, number: &str) -> Option<&'static str> {
        self.ports.iter().find(|(port, _)| port == number).map(|(_, name)| *name)
    }

    /// Masks a JSON value. `key` is the name of its field.
    pub fn value(&mut self, value: &Value, key: &str) -> Value {
        match value {
            Value::Object(fields) => {
                fields.iter().map(|(name, field)| (self.text(name), self.value(field, name))).collect()
            }
            Value::Array(rows) => {
                let mut rows: Vec<Value> = rows.iter().map(|row| self.value(row, key)).collect();
                if !rows.is_empty() && rows.iter().all(|row| row.get("CheckID").is_some()) {
                    // The agent has these in a map, so their order is undefined.
                    rows.sort_by(|row, other| row["CheckID"].as_str().cmp(&other["CheckID"].as_str()));
                }
                rows.into()
            }
            Value::String(text) if VERSIONS.contains(&key) && !text.is_empty() => "<version>".into(),
            Value::String(text) if TIMES.contains(&key) && !text.is_empty() => "<time>".into(),
            Value::String(text) => self.text(text).into(),
            Value::Number(number) if number.as_f64() != Some(0.0) && INDEX.contains(&key) => "<index>".into(),
            Value::Number(number) if number.as_f64() != Some(0.0) && TIMES.contains(&key) => "<time>".into(),
            Value::Number(number) => match self.port(&number.to_string()) {
                Some(name) => format!("<port-{name}>").into(),
                None => value.clone(),
            },
            Value::Bool(_) | Value::Null => value.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn masks() {
        let mut mask = Mask::new([("server", 8300), ("serf_lan", 8301)]);
        let first = "aaaaaaaa-0000-0000-0000-000000000000";
        let second = "bbbbbbbb-0000-0000-0000-000000000000";
        assert_eq!(mask.text(&format!("{second} {first}")), "<uuid-1> <uuid-2>");
        for (value, expected) in [
            (json!({"ID": first, "Other": format!("x{second}")}), json!({"ID": "<uuid-2>", "Other": "x<uuid-1>"})),
            (json!({"ModifyIndex": 7, "CreateIndex": 0}), json!({"ModifyIndex": "<index>", "CreateIndex": 0})),
            (json!({"Version": "1.10", "Build": ""}), json!({"Version": "<version>", "Build": ""})),
            (json!({"Hash": "x", "LastContact": "5ms"}), json!({"Hash": "<time>", "LastContact": "<time>"})),
            (
                json!([8300, 83000, "a:8301", true, null]),
                json!(["<port-server>", 83000, "a:<port-serf_lan>", true, null]),
            ),
            (json!([{"CheckID": "b"}, {"CheckID": "a"}]), json!([{"CheckID": "a"}, {"CheckID": "b"}])),
        ] {
            assert_eq!(mask.value(&value, ""), expected);
        }
    }
}
