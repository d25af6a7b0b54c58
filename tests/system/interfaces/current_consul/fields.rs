//! Nothing is accepted and then dropped: every field of every body comes back, and an unknown one is refused by name.
//!
//! `fields.json` has the bodies. The test fails if the agent's OpenAPI description has a body or a field that they lack.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::secured_with;

/// Maps whose keys are the user's, or are checked elsewhere.
const FREE: [&str; 6] = ["Meta", "NodeMeta", "ServiceMeta", "TaggedAddresses", "Header", "Config"];
/// Only agents send these bodies, and one of a later release may add fields.
const BETWEEN_AGENTS: [&str; 2] = ["/v1/lictor/usage/report", "/v1/lictor/doctor/checkup"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    /// The method, and the path as in the description.
    endpoint: String,
    /// What replaces the path's parameter, or follows the path. `$ID` is the ID in the last response that had one.
    #[serde(default)]
    parameter: String,
    body: Value,
    /// The path whose response has the fields; without one, the response to the write has them.
    read: Option<String>,
    /// The fields that direct the write, or that the response has in another form.
    #[serde(default)]
    not_shown: Vec<String>,
    /// The status, if the request is decoded and then refused.
    refused: Option<u16>,
}

/// Each value that is no object or list, with the name of its field.
fn leaves<'a>(name: &'a str, value: &'a Value) -> Vec<(&'a str, &'a Value)> {
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, value)| leaves(name, value)).collect(),
        Value::Array(items) => items.iter().flat_map(|item| leaves(name, item)).collect(),
        leaf => vec![(name, leaf)],
    }
}

/// The JSON pointers of the objects with fixed fields.
fn objects(pointer: String, value: &Value) -> Vec<String> {
    let within = |name: &dyn std::fmt::Display, value| objects(format!("{pointer}/{name}"), value);
    match value {
        Value::Object(fields) => {
            let fixed = fields.iter().filter(|(name, _)| !FREE.contains(&name.as_str()));
            fixed.flat_map(|(name, value)| within(name, value)).chain([pointer.clone()]).collect()
        }
        Value::Array(items) => items.iter().enumerate().flat_map(|(place, item)| within(&place, item)).collect(),
        _ => Vec::new(),
    }
}

/// The names of the fields in a schema, at any depth.
fn described(schema: &Value, description: &Value) -> Vec<String> {
    let referred = schema["$ref"].as_str().and_then(|target| description.pointer(&target[1..]));
    let fields = schema["properties"].as_object().into_iter().flatten();
    let parts = fields.clone().map(|(_, part)| part).chain(referred).chain(schema.get("items"));
    parts.flat_map(|part| described(part, description)).chain(fields.map(|(name, _)| name.clone())).collect()
}

fn check_completeness(rows: &[Row], description: &Value) {
    let written = rows.iter().map(|row| row.body.to_string()).collect::<String>();
    let mut missing = BTreeSet::new();
    for (path, operations) in
        description["paths"].as_object().unwrap().iter().filter(|(path, _)| !BETWEEN_AGENTS.contains(&path.as_str()))
    {
        for (method, operation) in operations.as_object().unwrap() {
            let Some(schema) = operation.pointer("/requestBody/content/application~1json/schema") else { continue };
            let endpoint = format!("{} {path}", method.to_uppercase());
            missing.extend(
                described(schema, description).into_iter().filter(|name| !written.contains(&format!("\"{name}\":"))),
            );
            missing.extend(rows.iter().all(|row| row.endpoint != endpoint).then_some(endpoint));
        }
    }
    assert!(missing.is_empty(), "fields.json lacks {missing:?}");
}

#[test]
fn known_fields_come_back_and_unknown_ones_are_refused() {
    let rows: Vec<Row> = serde_json::from_str(include_str!("fields.json")).unwrap();
    let agent = secured_with("1.21", "mesh { enabled = true }");
    check_completeness(&rows, &agent.http().json("/v1/openapi.json").unwrap());
    let mut id = String::new();
    let mut wrong = Vec::new();
    for row in &rows {
        let (method, path) = row.endpoint.split_once(' ').unwrap();
        let path = format!("{}{}", path.split('{').next().unwrap(), row.parameter);
        let body: Value = serde_json::from_str(&row.body.to_string().replace("$ID", &id)).unwrap();
        let send = |body: &Value| {
            agent.http().send(method, &path.replace("$ID", &id), &[], body.to_string().as_bytes()).unwrap()
        };
        for pointer in objects(String::new(), &body) {
            let mut misspelt = body.clone();
            misspelt.pointer_mut(&pointer).unwrap()["Misspelt"] = 1.into();
            let answer = send(&misspelt);
            if answer.status != 400 || !answer.text().contains("Misspelt") {
                wrong.push(format!(
                    "{}, unknown field in {pointer:?}: {} {:.200}",
                    row.endpoint,
                    answer.status,
                    answer.text()
                ));
            }
        }
        let answer = send(&body);
        if answer.status != row.refused.unwrap_or(200) {
            wrong.push(format!("{}: {} {}", row.endpoint, answer.status, answer.text()));
        }
        let mut shown: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        id = shown["ID"].as_str().or(shown["AccessorID"].as_str()).map_or(id, str::to_owned);
        if let Some(read) = &row.read {
            shown = agent.http().json(&read.replace("$ID", &id)).unwrap();
        }
        let shown = leaves("", &shown);
        let is_lost = |(name, value): &(&str, &Value)| {
            row.refused.is_none()
                && !row.not_shown.iter().any(|listed| listed == name)
                && !shown.contains(&(name, value))
        };
        wrong.extend(
            leaves("", &body).into_iter().filter(is_lost).map(|lost| format!("{}: lost {lost:?}", row.endpoint)),
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
