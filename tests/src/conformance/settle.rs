//! Removes values that depend on the machine or on chance from a response, recorded or new.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value, json};

/// The fields of `DebugConfig` that clients are known to use. The others are "subject to change".
const DEBUG_READ: [&str; 6] = ["ConnectEnabled", "GRPCPort", "GRPCAddrs", "NodeName", "Datacenter", "ServerMode"];

static INDEX: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?i)\b(index[ =:]+)[0-9]+"));
static REFUSED: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(connect: )?[Cc]onnection refused( \(os error [0-9]+\))?"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a constant pattern")
}

/// Returns the response to the request `head` (such as `GET
/// /v1/agent/self`) without values that differ between agents. Idempotent.
pub fn settled(head: &str, mut answer: Value) -> Value {
    let path = head.split(' ').nth(1).unwrap_or_default();
    for name in ["json", "text"] {
        answer.get_mut(name).into_iter().for_each(settle_texts);
    }
    if answer["type"] == "text/html" {
        answer.get_mut("text").into_iter().for_each(|text| *text = "<page>".into());
    }
    let Some(body) = answer.get_mut("json") else { return answer };
    if path.starts_with("/v1/agent/host") {
        *body = shape(body);
    } else if path.starts_with("/v1/agent/self") && body.is_object() {
        settle_self(body);
    } else if path.starts_with("/v1/agent/health/service/name/") {
        // The agent has these in a map, so their order is undefined.
        let rows = body.as_array_mut().into_iter();
        rows.for_each(|rows| rows.sort_by_key(|row| row["Service"]["ID"].to_string()));
    }
    answer
}

fn settle_texts(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(settle_texts),
        Value::Array(rows) => rows.iter_mut().for_each(settle_texts),
        Value::String(text) => {
            let without_index = INDEX.replace_all(text, "${1}<index>");
            *text = REFUSED.replace_all(&without_index, "connection refused").into_owned();
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Reduces statistics to their types, and settings to those that clients use.
fn settle_self(body: &mut Value) {
    body["Stats"] = shape(&body["Stats"]);
    let debug = body["DebugConfig"].as_object().into_iter().flatten();
    let read = debug.filter(|(name, _)| DEBUG_READ.contains(&name.as_str()));
    body["DebugConfig"] = read.map(|(name, value)| (name.clone(), shape(value))).collect::<Map<_, _>>().into();
    if let Some(config) = body["Config"].as_object_mut() {
        config.remove("LictorVersion");
        config.get_mut("Revision").into_iter().for_each(|revision| *revision = shape(revision));
    }
}

/// Replaces a value by its type. For a list, only the first item counts.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields.iter().map(|(name, field)| (name.clone(), shape(field))).collect(),
        Value::Array(rows) => rows.iter().take(1).map(shape).collect(),
        Value::String(text) if text == "<number>" || text == "<bool>" => value.clone(),
        Value::String(_) => json!("<text>"),
        Value::Number(_) => json!("<number>"),
        Value::Bool(_) => json!("<bool>"),
        Value::Null => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers() {
        for (head, answer, expected) in [
            ("GET /v1/kv/a", json!({"text": "modify index 3 != 1"}), json!({"text": "modify index <index> != 1"})),
            (
                "GET /v1/agent/checks",
                json!({"json": ["a: connect: connection refused", "a: Connection refused (os error 111)"]}),
                json!({"json": ["a: connection refused", "a: connection refused"]}),
            ),
            (
                "GET /ui/",
                json!({"type": "text/html", "text": "<html>"}),
                json!({"type": "text/html", "text": "<page>"}),
            ),
            (
                "GET /v1/agent/host",
                json!({"json": {"CPU": [{"cores": 2}, {"cores": 2}], "Up": true}}),
                json!({"json": {"CPU": [{"cores": "<number>"}], "Up": "<bool>"}}),
            ),
            (
                "GET /v1/agent/self",
                json!({"json": {
                    "Config": {"Revision": "ab12", "LictorVersion": "1", "NodeName": "a"},
                    "DebugConfig": {"GRPCPort": 8502, "RaftLogStore": 1},
                    "Stats": {"raft": {"term": "2"}},
                }}),
                json!({"json": {
                    "Config": {"Revision": "<text>", "NodeName": "a"},
                    "DebugConfig": {"GRPCPort": "<number>"},
                    "Stats": {"raft": {"term": "<text>"}},
                }}),
            ),
            (
                "GET /v1/agent/health/service/name/web",
                json!({"json": [{"Service": {"ID": "b"}}, {"Service": {"ID": "a"}}]}),
                json!({"json": [{"Service": {"ID": "a"}}, {"Service": {"ID": "b"}}]}),
            ),
        ] {
            let once = settled(head, answer.clone());
            assert_eq!(once, expected, "{head}");
            assert_eq!(settled(head, once.clone()), once, "{head}");
        }
    }
}
