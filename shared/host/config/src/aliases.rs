//! Refuses a file that gives a setting two values in different places: under its present and its older key, or in repeated stanzas.
//! The parser finds only the repetitions within one object.

use std::{collections::HashMap, sync::LazyLock};

use lictor_base::{
    boolean, duration,
    hcl::{Document, Member, Node, SyntaxError, fold},
};
use serde_json::Value;

use crate::{layer::Partial, sections::tls};

/// In Consul, they are other settings than `acl.policy_ttl`.
const LIFETIMES: [&str; 3] = ["acl.token_ttl", "acl.role_ttl", "acl_ttl"];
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
            // Templates write an empty text for a setting that is not set.
            Node::Scalar(Value::String(text)) if text.is_empty() && SETTINGS.contains_key(&path) => continue,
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
        if !mean_the_same(setting, first_value, &value) {
            return Err(document.conflict(first, member));
        }
    }
    Ok(())
}

/// Whether two texts are one value of the setting with this folded path.
fn mean_the_same(setting: &str, first: &str, second: &str) -> bool {
    fn agree<T: PartialEq>(texts: [&str; 2], parse: impl Fn(&str) -> Option<T>) -> bool {
        let [first, second] = texts.map(parse);
        first.is_some() && first == second
    }

    let texts = [first, second];
    first == second
        || match setting {
            "primarydatacenter" => first.eq_ignore_ascii_case(second),
            "uiconfig.contentpath" => first.trim_matches('/') == second.trim_matches('/'),
            "tls.defaults.tlsminversion" => agree(texts, tls::min_version),
            "tls.defaults.tlsciphersuites" => tls::suite_names(first).eq(tls::suite_names(second)),
            _ => agree(texts, boolean::parse) || agree(texts, |text| duration::parse(text).ok()),
        }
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
            (r#"tls_min_version = "tls13""#, r#"tls { defaults { tls_min_version = "TLSv1_2" } }"#, false),
            (r#"tls_min_version = "tls12""#, r#"tls { defaults { tls_min_version = "TLSv1_2" } }"#, true),
            (
                r#"tls_cipher_suites = "TLS_A, TLS_B""#,
                r#"tls { defaults { tls_cipher_suites = "TLS_A,TLS_B" } }"#,
                true,
            ),
            (r#"acl_datacenter = "dc2""#, r#"primary_datacenter = "dc1""#, false),
            (r#"acl_datacenter = "DC1""#, r#"primary_datacenter = "dc1""#, true),
            (r#"acl_token = "A""#, r#"acl { tokens { default = "a" } }"#, false),
            (r#"acl_ttl = "30s""#, r#"acl { policy_ttl = "60s" }"#, true),
            (r#"ui_content_path = "/a""#, r#"ui_config { content_path = "/a/" }"#, true),
            (
                r#"connect { ca_config { leaf_cert_ttl = "2h" } }"#,
                r#"connect { ca_config { leaf_cert_ttl = "120m" } }"#,
                true,
            ),
            (r#"ui = "1""#, "ui_config { enabled = true }", true),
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

    #[test]
    fn an_empty_text_yields_to_the_other_key() {
        for (old, new) in [("", "x"), ("x", "")] {
            let text = format!(
                r#"acl_token = "{old}" acl {{ tokens {{ default = "{new}" master = "{old}" initial_management = "{new}" }} }}
                ca_file = "{old}" tls {{ defaults {{ ca_file = "{new}" }} }}"#
            );
            let read = read_text("-hcl", &text).unwrap();
            assert_eq!([read.acl_default_token.unwrap(), read.acl_initial_management.unwrap()], ["x", "x"]);
            assert_eq!(Vec::from_iter(read.tls.into_values()), ["x"]);
        }
    }
}
