//! Finds the differences between a response and the recorded one, field by field.

use std::{
    collections::{BTreeMap, HashMap},
    sync::LazyLock,
};

use regex::Regex;
use serde_json::{Map, Value};

/// Maximum number of characters of a value that a difference shows.
const SHOWN: usize = 160;

static UUID: LazyLock<Regex> = LazyLock::new(|| Regex::new("<uuid-[0-9]+>").expect("a constant pattern"));

/// The differences in one request: each field (`json[0].Port`)
/// and a description. Ordered, so that the output is stable.
pub type Differences = BTreeMap<String, String>;

/// Compares the responses of one scenario. It remembers which masked UUIDs of the recording and of
/// this run correspond. For example, if a later response has another token, that is a difference.
#[derive(Debug, Default)]
pub struct Comparison {
    /// Masks in the recording, and the corresponding ones in this run.
    here: HashMap<String, String>,
    /// Masks in this run, and the corresponding ones in the recording.
    there: HashMap<String, String>,
}

impl Comparison {
    /// Returns the differences between two responses. If the recorded
    /// one is an error in plain text, only the status counts.
    pub fn answers(&mut self, wanted: &Value, got: &Value) -> Differences {
        let is_text_error = wanted.get("text").is_some() && wanted["status"].as_u64() >= Some(400);
        let left_out: &[&str] = if is_text_error { &["step", "text", "json", "type", "headers"] } else { &["step"] };
        let mut found = Differences::new();
        self.compare(&without(wanted, left_out), &without(got, left_out), "", &mut found);
        found
    }

    fn compare(&mut self, wanted: &Value, got: &Value, place: &str, found: &mut Differences) {
        match (wanted, got) {
            (Value::Object(wanted), Value::Object(got)) => self.objects(wanted, got, place, found),
            (Value::Array(rows), Value::Array(others)) if rows.len() == others.len() => {
                for (number, (row, other)) in rows.iter().zip(others).enumerate() {
                    self.compare(row, other, &format!("{place}[{number}]"), found);
                }
            }
            (Value::Array(rows), Value::Array(others)) => {
                let counts = format!("{} entries, wanted {}", others.len(), rows.len());
                found.insert(place.into(), format!("{counts}: {} / {}", shown(got), shown(wanted)));
            }
            _ if wanted == got => {}
            (Value::String(text), Value::String(other)) if self.is_same(text, other) => {}
            _ => {
                found.insert(place.into(), format!("{}, wanted {}", shown(got), shown(wanted)));
            }
        }
    }

    fn objects(&mut self, wanted: &Map<String, Value>, got: &Map<String, Value>, place: &str, found: &mut Differences) {
        let field = |name: &str| if place.is_empty() { name.to_owned() } else { format!("{place}.{name}") };
        let mut others = got.clone();
        for (name, value) in wanted {
            // A key may be a UUID, which has another mask in this run.
            let same = others.contains_key(name).then(|| name.clone());
            let same = same.or_else(|| {
                let mut unknown = others.keys().filter(|other| !wanted.contains_key(*other));
                unknown.find(|other| UUID.is_match(other) && self.is_same(name, other)).cloned()
            });
            match same.and_then(|same| others.remove(&same)) {
                Some(other) => self.compare(value, &other, &field(name), found),
                None => {
                    found.insert(field(name), format!("missing, wanted {}", shown(value)));
                }
            }
        }
        for (name, value) in others {
            found.insert(field(&name), format!("not in the recording: {}", shown(&value)));
        }
    }

    /// Whether two texts are equal except for masked UUIDs, which must correspond.
    fn is_same(&mut self, wanted: &str, got: &str) -> bool {
        if UUID.replace_all(wanted, "<uuid>") != UUID.replace_all(got, "<uuid>") {
            return false;
        }
        UUID.find_iter(wanted).zip(UUID.find_iter(got)).all(|(wanted, got)| {
            let wanted = wanted.as_str();
            let got = got.as_str();
            self.here.entry(wanted.into()).or_insert_with(|| got.into()) == got
                && self.there.entry(got.into()).or_insert_with(|| wanted.into()) == wanted
        })
    }
}

fn without(answer: &Value, names: &[&str]) -> Value {
    let fields = answer.as_object().into_iter().flatten();
    let kept = fields.filter(|(name, _)| !names.contains(&name.as_str()));
    kept.map(|(name, field)| (name.clone(), field.clone())).collect()
}

fn shown(value: &Value) -> String {
    value.to_string().chars().take(SHOWN).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences() {
        for (wanted, got, fields) in [
            (json!({"status": 200, "step": "a"}), json!({"status": 200, "step": "b"}), vec![]),
            (json!({"status": 200, "json": [1]}), json!({"status": 200, "json": [1, 2]}), vec!["json"]),
            (json!({"json": {"a": [1]}}), json!({"json": {"a": [2], "b": 1}}), vec!["json.a[0]", "json.b"]),
            (json!({"json": []}), json!({"json": null}), vec!["json"]),
            (json!({"json": 1}), json!({"json": 1.0}), vec!["json"]),
            (json!({"status": 400, "text": "x", "type": "t"}), json!({"status": 400, "json": 1}), vec![]),
            (json!({"status": 400, "text": "x"}), json!({"status": 404, "text": "x"}), vec!["status"]),
        ] {
            let found = Comparison::default().answers(&wanted, &got);
            assert_eq!(found.into_keys().collect::<Vec<_>>(), fields, "{wanted} {got}");
        }
    }

    #[test]
    fn each_uuid_has_one_mask() {
        let mut comparison = Comparison::default();
        for (wanted, got, count) in [
            (json!({"json": ["<uuid-1>", "<uuid-2>"]}), json!({"json": ["<uuid-7>", "<uuid-2>"]}), 0),
            (json!({"json": "a <uuid-1>"}), json!({"json": "a <uuid-7>"}), 0),
            (json!({"json": "<uuid-1>"}), json!({"json": "<uuid-2>"}), 1),
            (json!({"json": "<uuid-3>"}), json!({"json": "<uuid-7>"}), 1),
            (json!({"json": {"<uuid-1>": 1}}), json!({"json": {"<uuid-7>": 1}}), 0),
            (json!({"json": {"<uuid-1>": 1}}), json!({"json": {"<uuid-2>": 1}}), 2),
        ] {
            assert_eq!(comparison.answers(&wanted, &got).len(), count, "{wanted} {got}");
        }
    }
}
