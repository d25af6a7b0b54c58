//! `/v1/openapi.json`: the description of all endpoints in OpenAPI 3.1, generated from the
//! table of endpoints at the first request.
//!
//! Each endpoint is described where it is defined (`endpoints`). Schemas are derived from the types of the responses;
//! `objects` has those without a type. `tests` validates every response in the tests of the HTTP interface against this
//! description.
//!
//! OpenAPI does not support path parameters with slashes. The last parameter of most paths may contain some,
//! and may be empty (`x-lictor-rest`).

pub(crate) mod media;
pub(crate) mod objects;
mod operations;
mod parameters;
#[cfg(test)]
pub(super) mod tests;

use std::{collections::BTreeMap, sync::OnceLock};

use lictor_acl::Level;
use schemars::{Schema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Map, Value, json};

use self::media::{Empty, Text};
pub(crate) use self::operations::{Body, EndpointKind, Operation};
use super::{
    Context, Failure,
    admission::Guard,
    answer::{Answer, StaticAnswer, encode},
    route::{Request, guard_of},
};
use crate::endpoints::OPERATIONS;

const JSON: &str = "application/json";

/// The meaning of statuses whose body is more than an error message.
const RESULTS: [(u16, &str); 3] = [(200, "Success."), (301, "Moved to another path."), (409, "Not executed.")];
/// The meaning of statuses whose body is an error message.
const REFUSALS: [(u16, &str); 11] = [
    (400, "The request is invalid."),
    (401, "Access control is disabled."),
    (403, "The token is invalid or lacks the permission."),
    (404, "The requested object does not exist."),
    (409, "The feature is switched off or not available yet, the history lacks the point, or a drain is refused."),
    (410, "The endpoint was removed from Consul and has a replacement."),
    (413, "The request body is too large."),
    (429, "The client exceeds a limit on requests or blocking queries. Of health endpoints: the status is warning."),
    (500, "No server answered, or the servers refused the request. Also other requests with this status in Consul."),
    (501, "This program does not support the request."),
    (503, "Temporarily unavailable. Of health endpoints: the status is critical."),
];

/// The consistency headers of every response from the view.
const HEADERS: [(&str, &str, &str); 5] = [
    ("X-Consul-Index", "integer", "The index of the requested data, for the parameter `index`."),
    ("X-Consul-KnownLeader", "string", "Whether a leader is known: `true` or `false`."),
    ("X-Consul-LastContact", "integer", "The age of the data, in milliseconds: it has every write that is older."),
    ("X-Consul-Query-Backend", "string", "Always `blocking-query`."),
    (
        "X-Consul-Effective-Consistency",
        "string",
        "The consistency mode of the response: `leader`, `consistent` or `stale`.",
    ),
];

const ABOUT: &str = "The HTTP interface of a Lictor agent. It is Consul's interface of the version that \
    `/v1/agent/version` reports. In request bodies, keys are case-insensitive, null is the same as a missing field, \
    and unknown fields are refused, except in `acl/…` and `operator/keyring` with `consul_version = \"1.10\"`. \
    Paths are normalized: those with empty parts, `.` or `..` are redirected with 301. \
    A write gets 400 instead if its name has the part `.` or `..`, if it would lose an escaped slash other than the \
    first character of a key, or if it deletes a name that ends with `//`. \
    To deregister, drain or maintain a service with such a name, to deregister such a check, or to read `catalog/service`, \
    `catalog/node`, `catalog/node-services`, `health/service` or `health/node`, give it in the query instead: \
    `/v1/agent/service/deregister/?path-name=%2Fshop`. \
    Methods that a path does not support get status 405, and requests that are too long or too slow get 408, 414 or \
    431. A write that a browser marks as cross-site gets 403, unless the agent's response headers allow its origin.";

/// Returns the description. It is the same for every agent, so it requires no permission.
pub(super) async fn describe(_: &Context, request: &Request) -> Result<Answer, Failure> {
    /// Cached with its compressed form.
    static ANSWERS: [OnceLock<StaticAnswer>; 2] = [const { OnceLock::new() }; 2];
    let pretty = request.query.has("pretty");
    let answer = || StaticAnswer::new(Answer::json(encode(&document(), pretty)));
    ANSWERS[usize::from(pretty)].get_or_init(answer).try_clone()
}

/// The complete description.
fn document() -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut generator =
        settings.with(|settings| settings.definitions_path = "/components/schemas".into()).into_generator();
    let message = content(vec![generator.subschema_for::<Text>()]);
    let mut paths: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for operation in OPERATIONS.iter().copied() {
        // Every operation has a guard, which a test verifies.
        if let Some(guard) = guard_of(operation.method, &operation.endpoint()) {
            let described = operation.describe(guard, &mut generator);
            paths.entry(operation.path).or_default().insert(operation.method.to_lowercase(), described);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Lictor", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT},
        "servers": [{"url": "/"}],
        "security": [{}, {"header": []}, {"bearer": []}, {"query": []}],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "parameters": parameters::all(),
            "headers": HEADERS.map(|(name, kind, text)| (name, json!({"description": text, "schema": {"type": kind}})))
                .into_iter().collect::<Value>(),
            "responses": REFUSALS
                .map(|(status, text)| (status.to_string(), json!({"description": text, "content": message})))
                .into_iter()
                .collect::<Value>(),
            "securitySchemes": {
                "header": {"type": "apiKey", "in": "header", "name": "X-Consul-Token"},
                "bearer": {"type": "http", "scheme": "bearer"},
                "query": {"type": "apiKey", "in": "query", "name": "token"},
            },
        },
    })
}

fn reference(kind: &str, name: impl std::fmt::Display) -> Value {
    json!({"$ref": format!("#/components/{kind}/{name}")})
}

/// The content of a body with these alternative schemas, by media type.
fn content(schemas: Vec<Schema>) -> Value {
    let mut by_media: BTreeMap<String, Vec<Schema>> = BTreeMap::new();
    for schema in schemas {
        let media = schema.get("contentMediaType").and_then(Value::as_str).unwrap_or(JSON);
        by_media.entry(media.into()).or_default().push(schema);
    }
    let either = |schemas: Vec<Schema>| if let [only] = &schemas[..] { json!(only) } else { json!({"anyOf": schemas}) };
    by_media.into_iter().map(|(media, schemas)| (media, json!({"schema": either(schemas)}))).collect()
}

impl EndpointKind {
    /// The common query parameters of this kind of endpoint.
    fn query(self) -> &'static str {
        match self {
            Self::View => "dc index wait stale consistent cached max_stale pretty",
            Self::ServerRead => "dc stale consistent max_stale pretty",
            Self::Server => "dc pretty",
            Self::Local => "pretty",
            Self::Plain => "",
        }
    }

    /// The error statuses that are common to this kind of endpoint.
    fn refusals(self) -> &'static [u16] {
        match self {
            Self::View | Self::ServerRead => &[400, 403, 429, 500, 503],
            Self::Server => &[400, 403, 413, 429, 500, 503],
            Self::Local => &[400, 403, 413, 429],
            Self::Plain => &[400, 403, 429],
        }
    }
}

impl Operation {
    /// The path in the table of endpoints.
    fn endpoint(&self) -> String {
        match self.path.split_once('{') {
            Some((stem, _)) => format!("{stem}*"),
            None => self.path.into(),
        }
    }

    /// The name of the path parameter.
    fn parameter(&self) -> Option<&'static str> {
        Some(self.path.split_once('{')?.1.split_once('}')?.0)
    }

    fn describe(&self, guard: Guard, generator: &mut SchemaGenerator) -> Value {
        let in_path = self.parameter().map(|name| reference("parameters", format_args!("path.{name}")));
        let in_query = self.query.split_whitespace().chain(self.kind.query().split_whitespace());
        let in_query = in_query.map(|name| reference("parameters", format_args!("query.{name}")));
        let (right, whose) = self.right(guard);
        let mut described = json!({
            "operationId": self.id(),
            "tags": [self.path.trim_start_matches("/v1").split('/').nth(1).filter(|tag| !tag.is_empty()).unwrap_or("ui")],
            "summary": self.summary,
            "description": format!("Permission: {right}{whose}."),
            "x-lictor-right": right,
            "parameters": in_path.into_iter().chain(in_query).collect::<Vec<_>>(),
            "responses": self.responses(generator),
        });
        if self.path.ends_with('}') {
            described["x-lictor-rest"] = self.parameter().into();
        }
        if guard == Guard::Open {
            described["security"] = json!([{}]);
        }
        if let Some(Body { schema, is_required }) = self.body {
            described["requestBody"] = json!({"required": is_required, "content": content(vec![schema(generator)])});
        }
        described
    }

    /// The operation ID, from the method and the path.
    fn id(&self) -> String {
        let mut id = self.method.to_lowercase();
        for part in self.path.split(['/', '-', '.']).filter(|part| !part.is_empty() && *part != "v1") {
            let (by, part) = part.strip_prefix('{').map_or(("", part), |part| ("By", part));
            let (first, rest) = part.trim_end_matches('}').split_at(1);
            id += &format!("{by}{}{rest}", first.to_uppercase());
        }
        id
    }

    /// The required permission, with its scope or the place where it is decided.
    fn right(&self, guard: Guard) -> (String, &'static str) {
        let of = |resource: &dyn std::fmt::Display, level: Level| format!("{resource}:{level}");
        match guard {
            Guard::Open => ("none".into(), ""),
            Guard::Member => ("any token".into(), ", or the default policy `allow`"),
            Guard::Needs(resource, level) => (of(&resource, level), ""),
            Guard::OwnAgent(level) => (of(&"agent", level), " for this agent"),
            Guard::OwnNode(level) => (of(&"node", level), " for this agent's node"),
            Guard::Parameter(resource, level) => (of(&resource, level), " for the object in the path"),
            Guard::Filtered => (self.right.into(), ". Objects that the token may not read are omitted"),
            Guard::Written => (self.right.into(), " for the written objects"),
            // Any token is enough for requests about the token itself.
            Guard::CheckedByHandler if self.right == "any token" => (self.right.into(), ""),
            Guard::CheckedByHandler => (self.right.into(), " for the requested objects"),
        }
    }

    fn responses(&self, generator: &mut SchemaGenerator) -> Value {
        let message = generator.subschema_for::<Text>();
        let empty = generator.subschema_for::<Empty>();
        let common = self.kind.refusals().iter().map(|status| (*status, &[][..]));
        let mut bodies: BTreeMap<u16, Vec<Schema>> = BTreeMap::new();
        for (status, described) in common.chain(self.responses.iter().copied()) {
            let default = if status >= 400 { &message } else { &empty };
            let schema = described.first().map_or_else(|| default.clone(), |describe| describe(generator));
            let schemas = bodies.entry(status).or_default();
            if schema != empty && !schemas.contains(&schema) {
                schemas.push(schema);
            }
        }
        let response = |(status, schemas): (u16, Vec<Schema>)| match &schemas[..] {
            [only] if status >= 400 && *only == message => (status.to_string(), reference("responses", status)),
            _ => (status.to_string(), self.response(status, schemas)),
        };
        bodies.into_iter().map(response).collect()
    }

    fn response(&self, status: u16, schemas: Vec<Schema>) -> Value {
        let text = RESULTS.iter().chain(&REFUSALS).find(|(known, _)| *known == status).map_or("", |(_, text)| text);
        let mut response = json!({"description": text});
        if !schemas.is_empty() {
            response["content"] = content(schemas);
        }
        if status == 200 && self.kind == EndpointKind::View {
            let headers = HEADERS.map(|(name, ..)| (name, reference("headers", name)));
            response["headers"] = headers.into_iter().collect();
        }
        response
    }
}
