//! Describes JSON schemas: as a phrase for a type, and as a table of fields.

use serde_json::Value;

use super::markdown::{anchor, elements, entries, join_filled, paragraphs, prose, table, text};

/// The page with the named schemas.
pub const OBJECTS: &str = "objects.md";

/// The section about a named schema.
pub fn section(name: &str, schema: &Value) -> String {
    let field = |(name, field): (&String, &Value)| {
        let is_required = elements(&schema["required"]).any(|required| required == name);
        let name = if is_required { format!("**`{name}`**") } else { format!("`{name}`") };
        [name, type_of(field), prose(&field["description"])]
    };
    let variant = |variant: &Value| [type_of(variant), prose(&variant["description"])];
    let tables = paragraphs([
        table(["field", "type", "description"], entries(&schema["properties"]).map(field)),
        table(["one of", "description"], alternatives(schema).map(variant)),
    ]);
    let content = if tables.is_empty() { format!("Type: {}.", type_of(schema)) } else { tables };
    paragraphs([format!("## {name}"), prose(&schema["description"]), content])
}

/// A phrase such as "list of string", with links to named schemas.
pub fn type_of(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return format!("[{name}]({OBJECTS}#{})", anchor(name));
    }

    let values = elements(&schema["enum"]).chain(schema.get("const")).map(|value| format!("`{value}`"));
    let choices = join_filled(values.chain(alternatives(schema).map(type_of)), " or ");
    match &schema["type"] {
        _ if !choices.is_empty() => choices,
        Value::String(kind) => single_type(kind, schema),
        Value::Array(kinds) => join_filled(kinds.iter().map(|kind| single_type(text(kind), schema)), " or "),
        _ => "any".into(),
    }
}

fn alternatives(schema: &Value) -> impl Iterator<Item = &Value> {
    elements(&schema["anyOf"]).chain(elements(&schema["oneOf"]))
}

fn single_type(kind: &str, schema: &Value) -> String {
    match kind {
        "array" => format!("list of {}", type_of(&schema["items"])),
        "object" if schema["properties"].is_object() => {
            let fields = entries(&schema["properties"]).map(|(name, field)| format!("`{name}`: {}", type_of(field)));
            format!("{{{}}}", join_filled(fields, ", "))
        }
        "object" if schema["additionalProperties"].is_object() => {
            format!("map of {}", type_of(&schema["additionalProperties"]))
        }
        "string" => match (schema.get("contentMediaType"), schema.get("contentEncoding").or(schema.get("format"))) {
            (Some(media), _) => format!("`{}`", text(media)),
            (None, Some(format)) => format!("string ({})", text(format)),
            (None, None) => kind.into(),
        },
        _ => kind.into(),
    }
}
