//! Prints policies, roles, tokens, auth methods and binding rules as text, with Consul's labels.
//!
//! Missing fields are omitted, and times are printed as in the JSON response.

use std::{fmt::Write, io};

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use lictor_base::text::hex;
use lictor_terminal::{
    format::{FormatFlags, indented},
    text::{field, paragraph},
};
use serde_json::Value;

/// How to print.
#[derive(Args, Debug, Default)]
pub struct ShowFlags {
    /// Also print hashes and indexes
    #[arg(long)]
    meta: bool,
    #[command(flatten)]
    format: FormatFlags,
}

/// Formats an object as text. The flag adds its hash and indexes.
pub type TextFormatter = fn(&Value, bool) -> String;

impl ShowFlags {
    pub fn is_json(&self) -> bool {
        self.format.is_json()
    }

    /// Prints one object.
    ///
    /// # Errors
    /// The document is not JSON, or `out` cannot be written to.
    pub fn print(&self, out: &mut impl io::Write, document: &[u8], text: TextFormatter) -> anyhow::Result<()> {
        if self.format.is_json() {
            return Ok(write!(out, "{}", indented(document)?)?);
        }
        Ok(write!(out, "{}", text(&serde_json::from_slice(document)?, self.meta))?)
    }

    /// Prints a list of objects.
    ///
    /// # Errors
    /// As [`ShowFlags::print`].
    pub fn print_list(
        &self,
        out: &mut impl io::Write,
        document: &[u8],
        separator: &str,
        text: TextFormatter,
    ) -> anyhow::Result<()> {
        if self.format.is_json() {
            return Ok(write!(out, "{}", indented(document)?)?);
        }
        let rows: Option<Vec<Value>> = serde_json::from_slice(document)?;
        let texts: Vec<String> = rows.unwrap_or_default().iter().map(|row| text(row, self.meta)).collect();
        Ok(write!(out, "{}", texts.join(separator))?)
    }
}

/// Lines with labels padded to the same width.
struct Lines {
    text: String,
    indent: &'static str,
    width: usize,
}

impl Lines {
    /// Creates lines for labels of `width` characters, including the gap before the value.
    fn new(indent: &'static str, width: usize) -> Self {
        Self { text: String::new(), indent, width }
    }

    fn line(mut self, label: &str, value: &str) -> Self {
        let label = format!("{label}:");
        let width = self.width;
        // Writing to a `String` does not fail.
        let _ = writeln!(self.text, "{}", format!("{}{label:width$}{value}", self.indent).trim_end());
        self
    }

    /// Adds a line with the value of a field.
    fn of(self, label: &str, row: &Value, key: &str) -> Self {
        self.line(label, &field(&plain(&row[key])))
    }

    /// Adds a line with the value of a field, unless it is empty.
    fn maybe(self, label: &str, row: &Value, key: &str) -> Self {
        if plain(&row[key]).is_empty() { self } else { self.of(label, row, key) }
    }

    fn meta(self, row: &Value, wanted: bool) -> Self {
        if !wanted {
            return self;
        }
        let lines = match hash(&row["Hash"]) {
            Some(hash) => self.line("Hash", &hash),
            None => self,
        };
        lines.of("Create Index", row, "CreateIndex").of("Modify Index", row, "ModifyIndex")
    }

    /// Adds the permissions, one per line.
    fn grants(mut self, row: &Value) -> Self {
        let link = |link: &Value| format!("{} - {}", plain(&link["ID"]), plain(&link["Name"]));
        let service = |identity: &Value| {
            let datacenters = plain(&identity["Datacenters"]);
            let datacenters = if datacenters.is_empty() { "all".into() } else { datacenters };
            format!("{} (Datacenters: {datacenters})", plain(&identity["ServiceName"]))
        };
        let node = |identity: &Value| {
            format!("{} (Datacenter: {})", plain(&identity["NodeName"]), plain(&identity["Datacenter"]))
        };
        let templated = |policy: &Value| {
            let name = plain(&policy["TemplateVariables"]["Name"]);
            let datacenters = plain(&policy["Datacenters"]);
            let name = if name.is_empty() { name } else { format!("Name: {name}, ") };
            let datacenters = if datacenters.is_empty() { "all".into() } else { datacenters };
            format!("{} ({name}Datacenters: {datacenters})", plain(&policy["TemplateName"]))
        };

        self.section("Policies", &row["Policies"], link);
        self.section("Roles", &row["Roles"], link);
        self.section("Service Identities", &row["ServiceIdentities"], service);
        self.section("Node Identities", &row["NodeIdentities"], node);
        self.section("Templated Policies", &row["TemplatedPolicies"], templated);
        self
    }

    fn section(&mut self, title: &str, items: &Value, text: impl Fn(&Value) -> String) {
        let items = list(items);
        if items.is_empty() {
            return;
        }
        let _ = writeln!(self.text, "{}{title}:", self.indent);
        for item in items {
            let _ = writeln!(self.text, "{}   {}", self.indent, field(&text(item)));
        }
    }

    fn block(mut self, label: &str, text: &str) -> Self {
        let _ = writeln!(self.text, "{}{label}:", self.indent);
        for line in text.lines() {
            let _ = writeln!(self.text, "{}{}", self.indent, paragraph(line));
        }
        self
    }
}

/// A policy with its rules.
pub fn policy(row: &Value, meta: bool) -> String {
    let lines = Lines::new("", 14).of("ID", row, "ID").of("Name", row, "Name").of("Description", row, "Description");
    let lines = lines.of("Datacenters", row, "Datacenters").meta(row, meta);
    lines.block("Rules", &plain(&row["Rules"])).text
}

/// A policy template. The flag adds the schema of its variables.
pub fn template(row: &Value, meta: bool) -> String {
    let lines = Lines::new("", 18).of("Name", row, "TemplateName").of("Description", row, "Description");
    let schema = plain(&row["Schema"]);
    let lines = lines.line("Input variables", if schema.is_empty() { "none" } else { "name" });
    let lines = if meta && !schema.is_empty() { lines.line("Schema", &paragraph(&schema)) } else { lines };
    lines.block("Rules", &plain(&row["Template"])).text
}

pub fn policy_in_list(row: &Value, meta: bool) -> String {
    let lines = Lines::new("   ", 14).of("ID", row, "ID").of("Description", row, "Description");
    entry(row, lines.of("Datacenters", row, "Datacenters").meta(row, meta))
}

pub fn role(row: &Value, meta: bool) -> String {
    let lines = Lines::new("", 14).of("ID", row, "ID").of("Name", row, "Name").of("Description", row, "Description");
    lines.meta(row, meta).grants(row).text
}

pub fn role_in_list(row: &Value, meta: bool) -> String {
    let lines = Lines::new("   ", 14).of("ID", row, "ID").of("Description", row, "Description");
    entry(row, lines.meta(row, meta).grants(row))
}

pub fn token(row: &Value, meta: bool) -> String {
    let lines = Lines::new("", 18).of("AccessorID", row, "AccessorID").maybe("SecretID", row, "SecretID");
    let lines = lines.of("Description", row, "Description").of("Local", row, "Local");
    let lines = lines.maybe("Auth Method", row, "AuthMethod").of("Create Time", row, "CreateTime");
    lines.maybe("Expiration Time", row, "ExpirationTime").meta(row, meta).grants(row).text
}

/// A token with the rules of all its policies, and the default policy.
pub fn expanded_token(row: &Value, meta: bool) -> String {
    let mut text = token(row, meta);
    for role in list(&row["ExpandedRoles"]) {
        let lines = Lines::new("      ", 14).of("ID", role, "ID").of("Description", role, "Description");
        let _ = write!(text, "Role {}:\n{}", field(&plain(&role["Name"])), lines.grants(role).text);
    }
    for policy in list(&row["ExpandedPolicies"]) {
        let lines = Lines::new("      ", 14).of("ID", policy, "ID").of("Description", policy, "Description");
        let lines = lines.maybe("Datacenters", policy, "Datacenters").block("Rules", &plain(&policy["Rules"]));
        let _ = write!(text, "Policy {}:\n{}", field(&plain(&policy["Name"])), lines.text);
    }
    let lines = Lines::new("", 18).of("Default Policy", row, "AgentACLDefaultPolicy");
    let lines = lines.of("Down Policy", row, "AgentACLDownPolicy").of("Resolved By", row, "ResolvedByAgent");
    text + &lines.text
}

pub fn auth_method(row: &Value, meta: bool) -> String {
    let lines = Lines::new("", 18).of("Name", row, "Name").of("Type", row, "Type");
    let lines = lines.maybe("Display Name", row, "DisplayName").of("Description", row, "Description");
    let lines = lines.maybe("Max Token TTL", row, "MaxTokenTTL").maybe("Token Locality", row, "TokenLocality");
    let configuration = indented(row["Config"].to_string().as_bytes()).unwrap_or_default();
    lines.meta(row, meta).block("Config", &configuration).text
}

pub fn auth_method_in_list(row: &Value, meta: bool) -> String {
    let lines = Lines::new("   ", 16).of("Type", row, "Type").maybe("Display Name", row, "DisplayName");
    entry(row, lines.of("Description", row, "Description").meta(row, meta))
}

pub fn binding_rule(row: &Value, meta: bool) -> String {
    rule_lines(Lines::new("", 14).of("ID", row, "ID"), row, meta).text
}

pub fn binding_rule_in_list(row: &Value, meta: bool) -> String {
    format!("{}:\n{}", plain(&row["ID"]), rule_lines(Lines::new("   ", 14), row, meta).text)
}

fn rule_lines(lines: Lines, row: &Value, meta: bool) -> Lines {
    let lines = lines.of("AuthMethod", row, "AuthMethod").of("Description", row, "Description");
    let lines =
        lines.of("BindType", row, "BindType").of("BindName", row, "BindName").maybe("BindVars", row, "BindVars");
    lines.of("Selector", row, "Selector").meta(row, meta)
}

fn entry(row: &Value, lines: Lines) -> String {
    format!("{}:\n{}", field(&plain(&row["Name"])), lines.text)
}

/// A value without quotes. List items are separated by commas.
fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// Converts a hash from Base64, as in JSON, to hexadecimal, as Consul prints it.
fn hash(value: &Value) -> Option<String> {
    BASE64_STANDARD.decode(value.as_str()?).ok().map(hex)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_token_has_consuls_labels() {
        let row = json!({
            "AccessorID": "a-1", "SecretID": "s-1", "Description": "for web", "Local": true, "AuthMethod": "jwt",
            "ExpirationTime": "2030-01-01T00:00:00Z", "CreateTime": "2026-01-01T00:00:00Z", "Hash": "AAEC",
            "Policies": [{"ID": "p-1", "Name": "web"}], "ServiceIdentities": [
                {"ServiceName": "web"}, {"ServiceName": "db", "Datacenters": ["dc1", "dc2"]}],
            "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}], "CreateIndex": 7, "ModifyIndex": 9,
        });
        let expected = "\
AccessorID:       a-1
SecretID:         s-1
Description:      for web
Local:            true
Auth Method:      jwt
Create Time:      2026-01-01T00:00:00Z
Expiration Time:  2030-01-01T00:00:00Z
Hash:             000102
Create Index:     7
Modify Index:     9
Policies:
   p-1 - web
Service Identities:
   web (Datacenters: all)
   db (Datacenters: dc1, dc2)
Node Identities:
   n1 (Datacenter: dc1)
";
        assert_eq!(token(&row, true), expected);
        assert!(!token(&row, false).contains("Index"));
        let bare = json!({"AccessorID": "a", "Description": "", "Local": false, "CreateTime": "t"});
        assert_eq!(token(&bare, true).lines().nth(1), Some("Description:"), "no secret in a list, no space at the end");
    }

    #[test]
    fn an_expanded_token_has_its_rules() {
        let row = json!({
            "AccessorID": "a", "Description": "", "Local": false, "CreateTime": "t",
            "ExpandedRoles": [{"ID": "r", "Name": "ops", "Description": "", "Policies": [{"ID": "p", "Name": "web"}]}],
            "ExpandedPolicies": [{"ID": "p", "Name": "web", "Description": "d", "Rules": "key \"a\" {\n}"}],
            "AgentACLDefaultPolicy": "deny", "AgentACLDownPolicy": "extend-cache", "ResolvedByAgent": "n1",
        });
        let expected = "\
Role ops:
      ID:           r
      Description:
      Policies:
         p - web
Policy web:
      ID:           p
      Description:  d
      Rules:
      key \"a\" {
      }
Default Policy:   deny
Down Policy:      extend-cache
Resolved By:      n1
";
        let text = expanded_token(&row, false);
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn policies_methods_and_rules_have_consuls_labels() {
        let policy_row = json!({"ID": "p", "Name": "web", "Description": "d", "Datacenters": ["a", "b"], "Rules": "x"});
        assert_eq!(
            policy(&policy_row, false),
            "ID:           p\nName:         web\nDescription:  d\nDatacenters:  a, b\nRules:\nx\n"
        );
        assert_eq!(
            policy_in_list(&policy_row, false),
            "web:\n   ID:           p\n   Description:  d\n   Datacenters:  a, b\n"
        );
        let method = json!({"Name": "ci", "Type": "jwt", "Description": "", "Config": {"a": 1}});
        assert_eq!(
            auth_method(&method, false),
            "Name:             ci\nType:             jwt\nDescription:\nConfig:\n{\n    \"a\": 1\n}\n"
        );
        let rule = json!({"ID": "r", "AuthMethod": "ci", "BindType": "service", "BindName": "web", "Selector": "a==b"});
        let text = "AuthMethod:   ci\nDescription:\nBindType:     service\nBindName:     web\nSelector:     a==b\n";
        assert_eq!(binding_rule(&rule, false), format!("ID:           r\n{text}"));
        assert!(binding_rule_in_list(&rule, false).starts_with("r:\n   AuthMethod:   ci\n   Description:\n"));
    }
}
