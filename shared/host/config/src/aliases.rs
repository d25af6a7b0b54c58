//! Refuses a file that gives a setting two values in different places: under its present and its older key, or in repeated stanzas.
//! The parser finds only the repetitions within one object.

use std::{collections::HashMap, sync::LazyLock};

use lictor_base::hcl::{Document, Member, Node, SyntaxError, fold};
use serde_json::Value;

use crate::{layer::Partial, sections::tls};

/// They are separate settings in Consul, and the lowest applies.
const LIFETIMES: [&str; 2] = ["acl.token_ttl", "acl.role_ttl"];
/// No stanza with settings has a longer path. The limit keeps the work linear, whatever the keys are.
const MAX_PATH_BYTES: usize = 64;

/// The first key of the setting that each key stands for. Both are folded paths.
static SETTINGS: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    let mut settings = HashMap::new();
    for keys in Partial::KEYS.iter().map(ToString::to_string).chain(tls::aliases()) {
        let keys = Vec::from_iter(keys.split_whitespace().filter(|key| !LIFETIMES.contains(key)).map(fold));
        settings.extend(keys.iter().map(|key| (key.clone(), keys[0].clone())));
    }
    settings
});

pub fn check(document: &Document<'_>) -> Result<(), SyntaxError> {
    check_stanza(document, &document.root, "", &mut HashMap::new())
}

/// `seen` has the first value of each setting.
fn check_stanza<'a>(
    document: &Document<'_>,
    stanza: &'a Node,
    prefix: &str,
    seen: &mut HashMap<String, (&'a Member, String)>,
) -> Result<(), SyntaxError> {
    for member in stanza.items().iter().flat_map(Node::members) {
        let path = format!("{prefix}{}", fold(&member.key));
        let value = match &member.value {
            Node::Scalar(Value::Null) => continue,
            // A file may have numbers and booleans in quotes.
            Node::Scalar(Value::String(text)) => text.clone(),
            Node::Scalar(other) => other.to_string(),
            inner if path.len() < MAX_PATH_BYTES => {
                check_stanza(document, inner, &format!("{path}."), seen)?;
                continue;
            }
            _ => continue,
        };

        // The table does not have the keys of `connect`, whose stanzas add up.
        let Some(setting) = SETTINGS.get(&path).or(path.starts_with("connect.").then_some(&path)) else { continue };
        let (first, first_value) = seen.entry(setting.clone()).or_insert_with(|| (member, value.clone()));
        if *first_value != value {
            return Err(document.conflict(first, member));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::file::read_text;

    #[test]
    fn a_setting_has_one_value_in_a_file() {
        for (first, second, is_accepted) in [
            (r#"acl { default_policy = "deny""#, r#"default_policy = "allow" }"#, false),
            (r#"acl { default_policy = "deny" }"#, r#"acl { default_policy = "allow" }"#, false),
            (r#"acl { default_policy = "allow" }"#, r#"acl_default_policy = "deny""#, false),
            (r#"acl { tokens { master = "a""#, r#"InitialManagement = "b" } }"#, false),
            (r#"{"acl": [{"down_policy": "allow"}],"#, r#""acl_down_policy": "deny"}"#, false),
            ("verify_incoming = true", "tls { defaults { verify_incoming = false } }", false),
            ("verify_incoming_rpc = true", "tls { internal_rpc { verify_incoming = false } }", false),
            (r#"allowed_cidrs = ["10.0.0.0/8"]"#, r#"allowed_cidrs = ["0.0.0.0/0"]"#, false),
            ("connect { enabled = true }", "connect { enabled = false }", false),
            (r#"acl { default_policy = "deny" }"#, r#"acl_default_policy = "deny""#, true),
            (r#"ui = "true""#, "ui_config { enabled = true }", true),
            ("verify_incoming = true", "tls { https { verify_incoming = false } }", true),
            (r#"acl { policy_ttl = "1s""#, r#"token_ttl = "2s" }"#, true),
            (r#"service { name = "a" }"#, r#"Service { name = "b" }"#, true),
            (r#"node_meta { rack = "a""#, r#"Rack = "b" }"#, true),
        ] {
            let read = read_text("-hcl", &format!("{first}\n{second}")).map_err(|error| error.to_string());
            match read {
                Ok(_) => assert!(is_accepted, "{second}"),
                Err(error) => {
                    let names_lines = error.starts_with("-hcl:2:") && error.contains("of line 1 with another value");
                    assert!(!is_accepted && names_lines, "{second}: {error}");
                }
            }
        }
    }
}
