//! The pages of the reference: what all endpoints share, a page for each subject, and the objects.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    markdown::{anchor, elements, entries, join_filled, paragraphs, prose, table, text},
    schemas::{self, OBJECTS, type_of},
};

/// The file and the title of a page with endpoints.
type Subject = (&'static str, &'static str);

const OVERVIEW: &str = "overview.md";
/// The parameters that only the overview explains.
const COMMON: [&str; 8] = ["dc", "index", "wait", "stale", "consistent", "cached", "max_stale", "pretty"];
const INTRODUCTION: &str = "These pages are generated from the [OpenAPI description](openapi.json) that every agent \
    serves at `/v1/openapi.json`. For examples, begin with [Register a service](../../applications/register.md).\n\n\
    Send a token as `X-Consul-Token: SECRET` or `Authorization: Bearer SECRET`.";
const ABOUT_OBJECTS: &str = "The JSON of requests and responses, generated from the [OpenAPI description](openapi.json). \
    A **bold** field is required in a request, and always present in a response.";

struct Endpoint<'d> {
    /// The method and the path.
    name: String,
    operation: &'d Value,
}

/// The text of each page, by its file.
pub fn all(description: &Value) -> BTreeMap<&'static str, String> {
    let mut subjects: BTreeMap<Subject, Vec<Endpoint>> = BTreeMap::new();
    for (path, methods) in entries(&description["paths"]) {
        for (method, operation) in entries(methods) {
            let name = format!("{} {path}", method.to_uppercase());
            subjects.entry(subject(text(&operation["tags"][0]))).or_default().push(Endpoint { name, operation });
        }
    }

    let mut pages = vec![(OVERVIEW, overview(description, &subjects)), (OBJECTS, objects(description))];
    for ((file, title), endpoints) in &subjects {
        pages.push((file, subject_page(description, title, endpoints)));
    }
    pages.into_iter().map(|(file, page)| (file, page + "\n")).collect()
}

fn subject(tag: &str) -> Subject {
    match tag {
        "acl" => ("acl.md", "Access control (ACL)"),
        "agent" => ("agent.md", "Agent, services and checks"),
        "catalog" | "health" | "query" => ("catalog.md", "Catalog, health and prepared queries"),
        "coordinate" | "event" | "operator" | "snapshot" | "status" => ("cluster.md", "Cluster, snapshots and events"),
        "kv" | "session" | "txn" => ("keys.md", "Keys, sessions and transactions"),
        "lictor" => ("lictor.md", "Endpoints that Consul lacks"),
        _ => ("other.md", "Web UI and other endpoints"),
    }
}

fn overview(description: &Value, subjects: &BTreeMap<Subject, Vec<Endpoint>>) -> String {
    let components = &description["components"];
    let links = subjects.keys().map(|(file, title)| format!("- [{title}]({file})"));
    let common = COMMON.map(|name| &components["parameters"][format!("query.{name}")]);
    let row = |(name, item): (&String, &Value)| [format!("`{name}`"), prose(&item["description"])];
    paragraphs([
        "# HTTP API".into(),
        INTRODUCTION.into(),
        join_filled(links.chain([format!("- [Objects]({OBJECTS})")]), "\n"),
        prose(&description["info"]["description"]),
        "## Common parameters".into(),
        "Each endpoint names those that it takes. A flag needs no value: `?stale`.".into(),
        parameter_table(&common),
        "## Response headers".into(),
        table(["header of a read", "description"], entries(&components["headers"]).map(row)),
        "## Errors".into(),
        "The body of an error is a message in plain text.".into(),
        table(["status", "meaning"], entries(&components["responses"]).map(row)),
    ])
}

fn objects(description: &Value) -> String {
    let sections = entries(&description["components"]["schemas"]).map(|(name, schema)| schemas::section(name, schema));
    paragraphs(["# Objects".into(), ABOUT_OBJECTS.into(), paragraphs(sections)])
}

fn subject_page(description: &Value, title: &str, endpoints: &[Endpoint]) -> String {
    let row = |Endpoint { name, operation }: &Endpoint| {
        let summary = prose(&operation["summary"]);
        let first_sentence = summary.split(". ").next().unwrap_or_default().trim_end_matches('.');
        [format!("[`{name}`](#{})", anchor(name)), first_sentence.to_owned()]
    };
    paragraphs([
        format!("# {title}"),
        format!(
            "Generated from the OpenAPI description. [HTTP API]({OVERVIEW}) explains common parameters and errors."
        ),
        table(["endpoint", "purpose"], endpoints.iter().map(row)),
        paragraphs(endpoints.iter().map(|endpoint| section(description, endpoint))),
    ])
}

fn section(description: &Value, Endpoint { name, operation }: &Endpoint) -> String {
    let mut common = Vec::new();
    let mut own = Vec::new();
    for parameter in elements(&operation["parameters"]) {
        let pointer = text(&parameter["$ref"]).trim_start_matches('#');
        match pointer.strip_prefix("/components/parameters/query.").filter(|name| COMMON.contains(name)) {
            Some(name) => common.push(format!("`{name}`")),
            None => own.push(description.pointer(pointer).unwrap()),
        }
    }

    let mut facts = vec![prose(&operation["description"])];
    if !common.is_empty() {
        facts.push(format!("Common parameters: {}.", common.join(", ")));
    }
    if let Some(body) = operation.get("requestBody") {
        facts.push(format!("{}: {}.", if body["required"] == true { "Body" } else { "Optional body" }, content(body)));
    }
    facts.extend(responses(operation));

    let facts = join_filled(facts.iter().map(|fact| format!("- {fact}")), "\n");
    paragraphs([format!("## `{name}`"), prose(&operation["summary"]), facts, parameter_table(&own)])
}

/// A line for each response with its own body, and one for those with an error message.
fn responses(operation: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    let mut errors = Vec::new();
    for (status, response) in entries(&operation["responses"]) {
        match response.get("$ref") {
            Some(_) => errors.push(status.as_str()),
            None => lines.push(format!("Response {status}: {}.", content(response))),
        }
    }
    lines.push(format!("Errors: {}.", errors.join(", ")));
    lines
}

fn content(message: &Value) -> String {
    let Some(content) = message.get("content") else { return "no body".into() };
    join_filled(entries(content).map(|(_, media)| type_of(&media["schema"])), " or ")
}

fn parameter_table(parameters: &[&Value]) -> String {
    let row = |parameter: &&Value| {
        let name = text(&parameter["name"]);
        let name = if parameter["in"] == "path" { format!("`{{{name}}}`") } else { format!("`{name}`") };
        let kind = match parameter["schema"].get("items") {
            Some(item) => format!("{}, repeatable", type_of(item)),
            None if parameter["allowEmptyValue"] == true => "flag".into(),
            None => type_of(&parameter["schema"]),
        };
        [name, kind, prose(&parameter["description"])]
    };
    table(["parameter", "type", "description"], parameters.iter().map(row))
}
