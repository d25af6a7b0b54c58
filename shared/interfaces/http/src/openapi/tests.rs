//! Checks the description for consistency, and compares it with the table of endpoints, the recorded responses and
//! every response in the tests of this interface.

use std::{collections::BTreeSet, sync::LazyLock, time::Duration};

use lictor_consul_json::rows::CheckRow;
use lictor_registry::{
    fields::fold,
    model::{Check, CheckDefinition},
};
use regex::Regex;

use super::*;
use crate::{listener::path_redirect::redirect, route};

static DOCUMENT: LazyLock<Value> = LazyLock::new(document);

/// Returns the difference between a response and the description. Unknown endpoints have no difference.
pub fn problem(method: &str, target: &str, status: u16, kind: &str, body: &[u8]) -> Option<String> {
    let path = target.split('?').next().unwrap_or_default();
    let operation = described(method, path)?;
    if redirect(&method.parse().unwrap(), path, None).is_some_and(|answer| answer.status() == status) {
        // The request was redirected or refused before it reached an endpoint.
        return None;
    }
    let answer = resolve(&operation["responses"][status.to_string()]);
    if answer.is_null() {
        return Some(format!("status {status} is not described"));
    }
    let Some(content) = answer["content"].as_object() else {
        return (!body.is_empty()).then(|| format!("status {status} is described without a body"));
    };
    let kind = kind.split(';').next().unwrap_or_default();
    match content.get(kind) {
        // Some errors have no body.
        None if body.is_empty() && status >= 400 => None,
        None => Some(format!("status {status} is not described as {kind:?}")),
        Some(form) if kind == JSON => match serde_json::from_slice(body) {
            Ok(value) => mismatch(&form["schema"], &value, true).map(|problem| format!("status {status}: {problem}")),
            Err(error) => Some(error.to_string()),
        },
        Some(_) => None,
    }
}

/// The description of the endpoint for this path: the longest match.
fn described(method: &str, path: &str) -> Option<&'static Value> {
    let fits = |(template, _): &(&String, &Value)| match template.split_once('{') {
        None => *template == path,
        Some((stem, name)) => {
            let rest = name.split_once('}').map_or("", |(_, rest)| rest);
            path.len() >= stem.len() + rest.len() && path.starts_with(stem) && path.ends_with(rest)
        }
    };
    let paths = DOCUMENT["paths"].as_object()?.iter().filter(fits);
    let found = paths.max_by_key(|(template, _)| (!template.contains('{'), template.len()))?.1;
    found.get(method.to_lowercase())
}

fn resolve(value: &'static Value) -> &'static Value {
    match value.get("$ref").and_then(Value::as_str) {
        Some(place) => {
            DOCUMENT.pointer(place.trim_start_matches('#')).unwrap_or_else(|| panic!("{place} leads nowhere"))
        }
        None => value,
    }
}

/// Returns the difference between a value and its schema. With `is_whole`, fields missing in the schema are
/// differences.
fn mismatch(schema: &'static Value, value: &Value, is_whole: bool) -> Option<String> {
    let schema = resolve(schema);
    if let Some(any) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        let problems: Vec<_> = any.iter().map(|one| mismatch(one, value, is_whole)).collect();
        let fits = problems.iter().any(Option::is_none);
        return if fits { None } else { problems.into_iter().flatten().max_by_key(String::len) };
    }
    let kind = match value {
        // Values that differ in each recording are masked.
        Value::String(text) if text.starts_with('<') && text.ends_with('>') => return None,
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_u64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let is_wanted = |wanted: &Value| wanted == kind || wanted == "number" && value.is_number();
    let fits = match &schema["type"] {
        Value::Null => schema.get("const").is_none_or(|only| only == value),
        Value::Array(any) => any.iter().any(is_wanted),
        wanted => is_wanted(wanted),
    };
    if !fits || schema["enum"].as_array().is_some_and(|known| !known.contains(value)) {
        return Some(format!("{value} is not {schema}"));
    }
    match value {
        Value::Array(items) if schema.get("items").is_some() => items
            .iter()
            .find_map(|item| mismatch(&schema["items"], item, is_whole).map(|problem| format!("[]: {problem}"))),
        Value::Object(fields) => mismatch_of_fields(schema, fields, is_whole),
        _ => None,
    }
}

fn mismatch_of_fields(schema: &'static Value, fields: &Map<String, Value>, is_whole: bool) -> Option<String> {
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(missing) = required.into_iter().find(|name| !fields.contains_key(*name)) {
        return Some(format!("{missing} is missing"));
    }
    fields.iter().find_map(|(name, value)| {
        let known =
            schema["properties"].get(name).or_else(|| schema.get("additionalProperties").filter(|any| **any != false));
        let problem = match known {
            Some(known) => mismatch(known, value, is_whole),
            None => (is_whole && schema.get("properties").is_some()).then(|| "is not described".into()),
        };
        problem.map(|problem| format!("{name}: {problem}"))
    })
}

#[test]
fn every_endpoint_is_described_and_nothing_else() {
    let described: BTreeSet<_> =
        OPERATIONS.iter().copied().map(|operation| (operation.method, operation.endpoint())).collect();
    let table: Vec<_> = route::table().map(|(method, path)| (method.to_string(), path.to_string())).collect();
    let there: BTreeSet<_> = table.iter().map(|(method, path)| (method.as_str(), path.clone())).collect();
    assert_eq!(there.difference(&described).collect::<Vec<_>>(), Vec::<&(&str, String)>::new(), "not described");
    assert_eq!(described.difference(&there).collect::<Vec<_>>(), Vec::<&(&str, String)>::new(), "no endpoints");
    let shown =
        DOCUMENT["paths"].as_object().unwrap().values().map(|path| path.as_object().unwrap().len()).sum::<usize>();
    assert_eq!(shown, OPERATIONS.iter().copied().count(), "no endpoint is described twice");
}

#[test]
fn an_endpoint_that_offers_dc_has_a_route_to_other_datacenters() {
    // An invitation has the files of the agent's datacenter, and a leaf its name. The others have the same answer everywhere.
    let local = [
        "/v1/lictor/invitations",
        "/v1/coordinate/datacenters",
        "/v1/peerings",
        "/v1/exported-services",
        "/v1/agent/connect/",
    ];
    for Operation { path, .. } in OPERATIONS.iter().filter(|operation| operation.kind.query().starts_with("dc ")) {
        let is_local = local.iter().any(|prefix| path.starts_with(prefix));
        assert_eq!(lictor_backend::routes::Route::of(path).crosses_datacenters, !is_local, "{path}: see `routes.rs`");
    }
}

#[test]
fn handler_checked_permissions_are_documented() {
    for operation in OPERATIONS.iter().copied() {
        let guard = guard_of(operation.method, &operation.endpoint()).unwrap();
        let left_open = matches!(guard, Guard::Filtered | Guard::Written | Guard::CheckedByHandler);
        assert_eq!(operation.right.is_empty(), !left_open, "{} {}: {guard:?}", operation.method, operation.path);
    }
}

#[test]
fn every_reference_leads_somewhere_and_everything_is_referred_to() {
    let text = DOCUMENT.to_string();
    let reference = Regex::new(r##""\$ref":"#(/components/[^"]+)""##).unwrap();
    let used: BTreeSet<&str> = reference.captures_iter(&text).map(|found| found.get(1).unwrap().as_str()).collect();
    for place in &used {
        assert!(DOCUMENT.pointer(place).is_some(), "{place}");
    }
    for kind in ["schemas", "parameters", "responses", "headers"] {
        for name in DOCUMENT["components"][kind].as_object().unwrap().keys() {
            assert!(used.contains(&*format!("/components/{kind}/{name}")), "{kind}/{name} is for nothing");
        }
    }
}

#[test]
fn ids_and_forms_are_as_openapi_wants_them() {
    let mut ids = BTreeSet::new();
    for path in DOCUMENT["paths"].as_object().unwrap().values() {
        for operation in path.as_object().unwrap().values() {
            assert!(ids.insert(operation["operationId"].as_str().unwrap()), "{operation}");
            assert!(operation["summary"].as_str().unwrap().ends_with('.'), "{operation}");
        }
    }
    assert_eq!(described("GET", "/v1/query/a/execute").unwrap()["operationId"], "getQueryByQueryNameExecute");
    assert_eq!(described("PUT", "/v1/agent/service/register").unwrap()["x-lictor-right"], "service:write");
}

#[test]
fn recorded_responses_match_the_schemas() {
    macro_rules! recordings {
        ($($name:literal),*) => {
            [$(($name, include_str!(concat!("../../../../../tests/conformance/recorded/", $name, ".json")))),*]
        };
    }
    let mut problems = Vec::new();
    let mut held = 0;
    for (name, recorded) in recordings!(
        "acl",
        "agent-service",
        "catalog",
        "health",
        "kv",
        "query",
        "session-lock",
        "status-event-operator",
        "txn"
    ) {
        for step in serde_json::from_str::<Vec<Value>>(recorded).unwrap() {
            let request = step["step"].as_str().unwrap_or_default();
            let mut words = request.split_whitespace();
            let (Some(method), Some(target)) = (words.next(), words.next()) else { continue };
            let body =
                step.get("json").map_or_else(|| step["text"].as_str().unwrap_or_default().into(), Value::to_string);
            let status = u16::try_from(step["status"].as_u64().unwrap_or_default()).unwrap();
            let kind = step["type"].as_str().unwrap_or_default();
            held += usize::from(described(method, target.split('?').next().unwrap()).is_some());
            problems.extend(
                problem(method, target, status, kind, body.as_bytes()).map(|why| format!("{name}: {request}: {why}")),
            );
        }
    }
    assert!(held > 150, "{held} answers");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn bodies_that_consul_took_are_described() {
    let mut problems = Vec::new();
    let recorded = include_str!("../../../../../tests/conformance/recorded/catalog.json");
    for step in serde_json::from_str::<Vec<Value>>(recorded).unwrap() {
        let mut words = step["step"].as_str().unwrap().splitn(3, ' ');
        let method = words.next().unwrap();
        let target = words.next().unwrap();
        let body = words.next().unwrap_or_default();
        let (Some(operation), Ok(body)) = (described(method, target), serde_json::from_str(body)) else { continue };
        if step["status"] == 200 {
            let schema = &operation["requestBody"]["content"][JSON]["schema"];
            problems.extend(mismatch(schema, &body, false).map(|why| format!("{target} {body}: {why}")));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// A definition in which every field has a value.
fn full_definition() -> CheckDefinition {
    let mut fields = serde_json::to_value(CheckDefinition::default()).unwrap();
    for value in fields.as_object_mut().unwrap().values_mut() {
        *value = match value {
            Value::String(_) => json!("x"),
            Value::Bool(_) => json!(true),
            Value::Number(_) => json!(1),
            Value::Array(_) => json!(["x"]),
            Value::Object(header) if header.is_empty() => json!({"x": ["x"]}),
            _ => json!(Duration::from_secs(1)),
        };
    }
    let [session_name, expect_body, tag] = ["x"; 3].map(Into::into);
    CheckDefinition {
        session_name,
        expect_status: vec![200],
        expect_body,
        tag,
        ..serde_json::from_value(fields).unwrap()
    }
}

#[test]
fn every_field_of_a_check_definition_is_shown_and_described() {
    let names =
        |object: &Value| -> BTreeSet<String> { object.as_object().unwrap().keys().map(|key| fold(key)).collect() };
    let described = |schema: &str| names(&DOCUMENT["components"]["schemas"][schema]["properties"]);
    let definition = full_definition();
    let fields = names(&serde_json::to_value(&definition).unwrap());
    let check = Check { definition: definition.into(), ..Check::default() };
    let shown = names(&serde_json::to_value(CheckRow::new(&check, &[])).unwrap()["Definition"]);
    assert!(shown.is_superset(&fields), "{shown:?} lacks some of {fields:?}");
    assert_eq!(shown, described("CheckRun"));
    let settings = described("RegisteredCheckSettings");
    assert_eq!(settings.symmetric_difference(&fields).collect::<Vec<_>>(), ["args"]);
}
