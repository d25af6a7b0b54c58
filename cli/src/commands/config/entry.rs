//! The name of a config entry, and an entry in a file.

use std::fmt;

use anyhow::{Context, ensure};
use lictor_api_client::query::Query;
use lictor_base::{
    hcl::{self, SyntaxError},
    query::encode,
};
use serde_json::{Map, Value};

use crate::commands::documents;

/// The kind and the name, which identify an entry. `Display` writes `KIND/NAME`.
pub struct EntryName {
    pub kind: String,
    pub name: String,
}

impl EntryName {
    pub fn query(&self) -> Query {
        Query::of(&format!("/v1/config/{}", encode(&self.kind)), &self.name)
    }
}

impl fmt::Display for EntryName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.kind, self.name)
    }
}

/// Reads an entry in HCL or JSON. `-` is standard input.
pub fn from_file(path: &str) -> anyhow::Result<(EntryName, Map<String, Value>)> {
    let entry = documents::read(path, parse).context("Failed to load the config entry")?;
    Ok((name_of(&entry)?, entry))
}

fn parse(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    match hcl::parse_commented_json(text) {
        Ok(Value::Object(entry)) => Ok(entry),
        Err(error) if text.trim_start().starts_with('{') => Err(error),
        _ => hcl::parse(text),
    }
}

fn name_of(entry: &Map<String, Value>) -> anyhow::Result<EntryName> {
    let kind = documents::text(entry, "Kind");
    ensure!(!kind.is_empty(), "The config entry has no Kind (example: Kind = \"service-intentions\")");

    // Two kinds have only one entry, whose name may be omitted.
    let name = match (kind, documents::text(entry, "Name")) {
        ("mesh", "") => "mesh",
        ("proxy-defaults", "") => "global",
        (_, name) => name,
    };
    ensure!(!name.is_empty(), "The config entry has no Name (example: Name = \"web\")");
    Ok(EntryName { kind: kind.into(), name: name.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_named_in_each_syntax() {
        for (text, expected) in [
            (r#"Kind = "service-defaults" Name = "web""#, Ok("service-defaults/web")),
            ("# All\nkind = \"service-intentions\"\nname = \"*\"", Ok("service-intentions/*")),
            (r#"{"Kind": "service-defaults", /* why */ "Name": "web",}"#, Ok("service-defaults/web")),
            (r#"Kind = "mesh""#, Ok("mesh/mesh")),
            (r#"Kind = "proxy-defaults""#, Ok("proxy-defaults/global")),
            (r#"Kind = "service-defaults""#, Err("has no Name")),
            (r#"Kind = 1 Name = "web""#, Err("has no Kind")),
            ("", Err("has no Kind")),
            (r#"{"Kind": "mesh""#, Err("not JSON")),
            ("Kind = ", Err("1:")),
            ("[]", Err("1:1")),
        ] {
            let name = parse(text).map_err(anyhow::Error::from).and_then(|entry| name_of(&entry));
            match (name, expected) {
                (Ok(name), Ok(expected)) => assert_eq!(name.to_string(), expected),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{text}: {error}"),
                _ => panic!("{text}: expected {expected:?}"),
            }
        }
    }
}
