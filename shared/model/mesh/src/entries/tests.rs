//! What an entry may have.

use proptest::{collection, prelude::*, sample::select};
use serde_json::json;

use super::*;

fn intentions(sources: &Value) -> Value {
    json!({"Kind": "service-intentions", "Name": "db", "Sources": sources})
}

#[test]
fn an_entry_is_stored_in_one_spelling_without_empty_members() {
    for (entry, content) in [
        (
            json!({"kind": "service-intentions", "name": "*", "sources": {"name": "a", "action": "deny"}}),
            json!({"Sources": [{"Name": "a", "Action": "deny"}]}),
        ),
        (
            intentions(&json!([
                {"Name": "*", "Action": "deny", "Permissions": null, "Precedence": 8, "Type": "consul"},
                {"Name": "a", "Action": "allow", "LegacyID": "5ca1ab1e-0000-4000-8000-00000000dead"},
            ])),
            json!({"Sources": [{"Name": "a", "Action": "allow"}, {"Name": "*", "Action": "deny"}]}),
        ),
        (
            json!({"Kind": "service-defaults", "Name": "db", "protocol": "http", "Expose": {}, "MeshGateway": {}, "ModifyIndex": 7}),
            json!({"Protocol": "http"}),
        ),
        (
            json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"Mode": -1}, "AccessLogs": {"Enabled": false}}),
            json!({"Config": {"Mode": -1}}),
        ),
        (json!({"Kind": "mesh", "Meta": {"Mode": "x"}}), json!({"Meta": {"Mode": "x"}})),
    ] {
        let decoded = decode(&entry, Strictness::Body).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&decoded.content).unwrap(), content);
        assert_eq!(check(&decoded.id, &decoded.content, None), Ok(()));
    }
}

#[test]
fn what_is_not_enforced_is_refused() {
    let defaults = |name: &str, value: Value| json!({"Kind": "service-defaults", "Name": "db", name: value});
    for (entry, reason) in [
        (intentions(&json!([])), "Sources is empty"),
        (intentions(&json!([{"Name": "default/a", "Action": "deny"}])), "namespace"),
        (intentions(&json!([{"Name": "a"}])), "Action is \"\""),
        (intentions(&json!([{"Name": "a", "Acton": "deny"}])), "Acton"),
        (intentions(&json!([{"Name": "a*", "Action": "deny"}])), "wildcard"),
        (intentions(&json!([{"Name": "a", "Action": "deny"}, {"Name": "A", "Action": "allow"}])), "twice"),
        (intentions(&json!([{"Name": "a", "Permissions": [{"Action": "deny"}]}])), "layer 4"),
        (intentions(&json!([{"Name": "a", "Action": "allow", "Peer": "east"}])), "peering"),
        (intentions(&json!([{"Name": "a", "Action": "allow", "Namespace": "team"}])), "only \"default\""),
        (intentions(&json!([{"Name": "a", "Action": "allow", "Description": "x".repeat(MAX_ENTRY_BYTES)}])), "at most"),
        (json!({"Kind": "service-intentions", "Name": "db", "JWT": {"Providers": [{"Name": "okta"}]}}), "layer 4"),
        (json!({"Kind": "service-router", "Name": "db"}), "not supported"),
        (json!({"Kind": "service-defaults", "Name": "*"}), "wildcard"),
        (json!({"Kind": "proxy-defaults", "Name": "db"}), "\"global\""),
        (json!({"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3"}}}), "supports only"),
        (defaults("MutualTLSMode", json!("permissive")), "supports only strict"),
        (defaults("MeshGateway", json!({"Mode": "local"})), "supports only"),
        (defaults("MaxInboundConnections", json!(-1)), "positive"),
        (defaults("EnvoyExtensions", json!([{"Name": "builtin/ext-authz"}])), "cannot enforce"),
    ] {
        let error = decode(&entry, Strictness::Body).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_server_refuses_content_that_it_would_not_have_written() {
    for (kind, content) in [
        (EntryKind::ServiceIntentions, r#"{"Sources":[{"Name":"a","Action":"allow","Permissions":[{}]}]}"#),
        (EntryKind::ServiceIntentions, r#"{"Sources":[]}"#),
        (EntryKind::ServiceDefaults, r#"{"MutualTLSMode":"permissive"}"#),
        (EntryKind::ServiceDefaults, "null"),
    ] {
        assert!(check(&EntryId::new(kind, "db"), content, None).is_err(), "{content}");
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    const WORDS: [&str; 14] = [
        "Sources",
        "Name",
        "Action",
        "allow",
        "*",
        "",
        "Meta",
        "Config",
        "Mode",
        "UpstreamConfig",
        "Overrides",
        "TLS",
        "Expose",
        "db",
    ];
    let leaf =
        prop_oneof![Just(Value::Null), any::<i64>().prop_map(Value::from), select(&WORDS[..]).prop_map(Value::from)];
    leaf.prop_recursive(4, 24, 3, |inner| {
        prop_oneof![
            collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            collection::btree_map(select(&WORDS[..]), inner, 0..3).prop_map(|members| json!(members)),
        ]
    })
}

proptest! {
    #[test]
    fn a_server_accepts_whatever_an_agent_has_decoded(kind in select(&EntryKind::ALL[..]), mut entry in any_value()) {
        if let Some(members) = entry.as_object_mut() {
            members.insert("Kind".into(), kind.as_str().into());
            members.insert("Name".into(), if kind == EntryKind::Mesh { "mesh" } else { "global" }.into());
        }
        if let Ok(decoded) = decode(&entry, Strictness::Body) {
            prop_assert_eq!(check(&decoded.id, &decoded.content, None), Ok(()));
        }
    }
}
